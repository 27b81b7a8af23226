//! The PersistentVolumes of a new cluster. Each is bound to its restored claim or else retained, so that none is reclaimed.

use crate::restore::volumes::{self, VOLUMES, claim_of};
use eventstore::{Object, View};
use serde_json::Value;
use types::json::take_from;

/// Corrects `new`, the restored version of `was`. The claims in `view` may change in this plan, and the next one follows them.
pub(super) fn settle(view: &View, was: &Value, new: &mut Value) {
    if new["spec"]["claimRef"].is_null() {
        return;
    }
    // A volume that was released must not be open to the next claim of that name.
    if new["spec"]["claimRef"]["uid"].is_null() && claim_of(new) == claim_of(was) {
        take_from(&was["spec"], &mut new["spec"], "claimRef");
    }
    match volumes::holder(view, new) {
        Some(claim) => volumes::follow(new, Some(claim)),
        None if new["spec"]["claimRef"]["uid"].is_null() => {}
        None => volumes::retain(new),
    }
}

/// What stays of a volume that the restored moment lacks. None: it holds no claim's data, and goes like any other object.
pub(super) fn newer(view: &View, object: &Object) -> Option<Value> {
    if object.key.resource != VOLUMES || object.is_terminating() {
        return None;
    }
    let mut volume = object.to_value();
    claim_of(&volume)?;
    if let Some(claim) = volumes::holder(view, &volume) {
        volumes::follow(&mut volume, Some(claim));
    }
    volumes::retain(&mut volume);
    Some(volume)
}

/// The names of the volumes that are retained without a claim.
pub(super) fn unclaimed(view: &View) -> Vec<String> {
    let is_unclaimed = |volume: &Value| {
        !volume["spec"]["claimRef"]["uid"].is_null() && volumes::holder(view, volume).is_none()
    };
    let all = view.list(VOLUMES, None);
    all.filter(|volume| is_unclaimed(&volume.to_value()))
        .map(|volume| volume.key.name.to_string())
        .collect()
}
