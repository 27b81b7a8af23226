//! Diagnoses a PersistentVolumeClaim that has no volume.

use super::case::{Case, Rank, existence};
use super::scene::{Checked, Decoded};
use crate::health::rules::report;
use eventstore::Key;
use types::json::text;

pub(super) fn diagnose(case: &mut Case, claim: &Decoded) -> Checked<()> {
    if case.open(claim)?.is_none() {
        return Ok(());
    }
    case.diagnosis.reason = case
        .scene
        .events(claim)?
        .first()
        .map(|event| report(&event.value));
    examine(case, claim.key())
}

/// The claim may be gone.
pub(super) fn examine(case: &mut Case, key: &Key) -> Checked<()> {
    let at = case.scene.at;
    let Some(claim) = case
        .scene
        .get(key, at)?
        .filter(|claim| !claim.stored.is_terminating())
    else {
        return case
            .follow(key, &existence, Rank::Named, "it deleted the claim")
            .map(drop);
    };
    let spec = &claim.value["spec"];
    let (needed, noun) = match text(&spec["volumeName"]) {
        "" => (
            Key::new(
                "storage.k8s.io/storageclasses",
                "",
                text(&spec["storageClassName"]),
            ),
            "StorageClass",
        ),
        volume => (Key::new("persistentvolumes", "", volume), "volume"),
    };
    let is_missing = needed.well_formed()
        && case.scene.sees(&needed, at)
        && case.scene.get(&needed, at)?.is_none();
    if is_missing
        && !case.follow(
            &needed,
            &existence,
            Rank::Named,
            &format!("it deleted the claim's {noun}"),
        )?
    {
        case.follow(
            key,
            &existence,
            Rank::Named,
            &format!(
                "the claim names the {noun} {}, which does not exist",
                needed.name
            ),
        )?;
    }
    Ok(())
}
