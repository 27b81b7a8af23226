//! Keeps the new cluster from deleting volume data that may be newer than the moment, or from giving it to another claim.
//!
//! A volume that was about to be reclaimed may have been put to use again, even after the end of the backup. So it is always retained.

use super::{Plan, owners};
use eventstore::{Object, namespace_of};
use restore_rules::volumes::{VOLUMES, claim_of, retain};
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;
use types::error::StatusError;
use types::json::{take_from, text};
use types::local_volume::LocalVolume;
use uuid::Uuid;

/// Owner references can form a cycle.
const MAX_OWNER_DEPTH: usize = 8;

pub(super) fn protect(plan: &mut Plan) -> Result<(), StatusError> {
    keep_later_bindings(plan)?;
    let objects = plan.objects.values();
    let by_uid = BTreeMap::from_iter(objects.map(|object| (object.uid(), object.clone())));
    for volume in plan.list(VOLUMES) {
        let Some(uid) = claim_uid(&volume.to_value()) else {
            continue;
        };
        let is_held = by_uid.get(&uid).is_some_and(|claim| {
            ["", volume.key.name.as_str()].contains(&text(&claim.to_value()["spec"]["volumeName"]))
                && stays(plan, &by_uid, claim, MAX_OWNER_DEPTH)
        });
        if !is_held {
            plan.edit(&volume.key, retain)?;
            plan.notes
                .retained_volumes
                .push(volume.key.name.to_string());
        }
    }
    Ok(())
}

/// It follows `protect`, which adds the newer volumes and withdraws deletions.
pub(super) fn count(plan: &mut Plan) {
    let volumes = plan.list(VOLUMES).into_iter();
    let local = volumes.filter_map(|it| LocalVolume::read(&it.to_value()));
    let count = local.filter(LocalVolume::has_data).count();
    plan.notes.volumes_without_backup = (count > 0).then_some(count);
}

/// A volume that got its claim after the moment stays reserved for that claim.
fn keep_later_bindings(plan: &mut Plan) -> Result<(), StatusError> {
    let end = plan.end;
    for last in end.list(VOLUMES, None) {
        if plan.has(last) {
            continue;
        }
        let (key, later) = (&last.key, last.to_value());
        match plan.objects.get(key) {
            None if claim_of(&later).is_some() && !last.is_terminating() => plan.put(last),
            Some(past) if claim_uid(&later).is_some() && claim_uid(&past.to_value()).is_none() => {}
            _ => continue,
        }
        plan.edit(key, |volume| {
            take_from(&later["spec"], &mut volume["spec"], "claimRef");
            retain(volume);
        })?;
        plan.not_rolled_back(key, "volume with newer data");
    }
    Ok(())
}

/// False if the object is being deleted: by itself, with its namespace, or with its owners.
fn stays(plan: &Plan, by_uid: &BTreeMap<Uuid, Arc<Object>>, object: &Object, depth: usize) -> bool {
    let namespace = namespace_of(&object.key).and_then(|key| plan.objects.get(&key));
    if depth == 0 || object.is_terminating() || namespace.is_some_and(|it| it.is_terminating()) {
        return false;
    }
    let owners = owners(&object.to_value());
    let mut present = owners.iter().filter_map(|uid| by_uid.get(uid));
    owners.is_empty() || present.any(|owner| stays(plan, by_uid, owner, depth - 1))
}

fn claim_uid(volume: &Value) -> Option<Uuid> {
    text(&volume["spec"]["claimRef"]["uid"]).parse().ok()
}
