//! One `kubectl apply` of all tiers has one bad change, among harmless edits and creations. The advice must take back none of those.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::sleep;

use super::clients::Client;
use super::manifests::{self, bump_image, edit, faults_of, inject, is_same};
use super::on_call::{self, Outcome};
use crate::scenarios::generated_faults::Stage;
use crate::scenarios::generated_faults::application::{self, object, path_of};
use crate::scenarios::generated_faults::faults::Edit;

/// Returns the sort of the case too.
pub async fn run(seed: u64) -> (String, Outcome) {
    let (stage, mut tiers) = manifests::stage_without_tiers(seed).await;
    for object in tiers.iter().flatten() {
        Client::kubectl(&stage, 1).apply(object).await;
    }
    assert!(
        on_call::recovers(&stage).await,
        "the application never worked"
    );
    sleep(Duration::from_secs(60)).await;

    // An apply deletes nothing.
    let victim = stage.application.victim();
    let mut faults = faults_of(victim);
    faults.retain(|it| !matches!(it.edit, Edit::Delete));
    let fault = &faults[seed as usize % faults.len()];
    for (name, objects) in stage.application.tiers.iter().zip(&mut tiers) {
        if *name == victim {
            inject(objects, fault);
        } else {
            edit_harmlessly(&stage, objects);
        }
        for object in objects.iter_mut().filter(|it| !is_same(it, &fault.object)) {
            if stage.rng.below(3) == 0 {
                object["metadata"]["labels"]["team"] = "shop".into();
            }
        }
    }
    tiers.push(application::tier(&stage.rng, "reports", None, false));
    tiers.push(vec![object(
        "ConfigMap",
        "dashboard",
        &json!({"data": {"rows": "3"}}),
    )]);

    let before = stage.harness.replica(0).view().revision;
    let mut harmless = BTreeMap::new();
    for object in tiers.iter().flatten() {
        let revision = Client::kubectl(&stage, 2).apply(object).await;
        if revision > before && !is_same(object, &fault.object) {
            harmless.insert(path_of(object), (object, revision));
        }
    }
    stage.settle().await;

    let mut outcome = on_call::respond(&stage).await;
    for (path, (object, revision)) in harmless {
        if outcome.undone.contains(&revision) || outcome.has_written(object) {
            let error = format!("{:?} takes back {path}", outcome.commands);
            outcome.errors.push(error);
        }
    }
    (fault.sort.to_owned(), outcome)
}

fn edit_harmlessly(stage: &Stage, tier: &mut [Value]) {
    if stage.rng.below(2) == 0 {
        bump_image(tier, 2);
    }
    if stage.rng.below(2) == 0 {
        edit(tier, "ConfigMap", &json!({"data": {"banner": "sale"}}));
    }
}
