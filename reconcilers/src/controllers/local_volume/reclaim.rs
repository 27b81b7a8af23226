//! Carries out the reclaim policy of a built-in volume: orders the agent to delete the directory of a Released volume whose policy is
//! Delete, and removes the PersistentVolume once the agent has confirmed that. Every other way for the object to go leaves the data.

use super::{wait, warn};
use crate::runtime::change::{Write, delete, unchanged, update};
use crate::runtime::{Decision, Draft, Reconciler, RoundState, Triggers};
use crate::world::{CachedObject, Index, World, resource};
use eventstore::{Intent, Key, Text, Time};
use serde_json::Value;
use types::json::{ensure_list, text};
use types::local_volume::{self, FINALIZER, LocalVolume, NAME_PREFIX, State};

const BY_NODE: Index = Index {
    resource: resource::PERSISTENT_VOLUMES,
    name: "local-by-node",
    keys: |cached| {
        if !cached.object.key.name.starts_with(NAME_PREFIX) {
            return Vec::new();
        }
        let volume = LocalVolume::read(&cached.object.to_value());
        Vec::from_iter(volume.map(|volume| Text::from(volume.node)))
    },
};

#[derive(Debug)]
pub struct LocalReclaimer;

impl Reconciler for LocalReclaimer {
    fn name(&self) -> &'static str {
        "local-volume-reclaimer"
    }

    fn triggers(&self) -> Triggers {
        Triggers::for_resource(resource::PERSISTENT_VOLUMES)
            .watches(resource::NODES, |delta, world| {
                let volumes = world.lookup(&BY_NODE, &delta.key.name);
                volumes.map(|volume| volume.object.key.clone()).collect()
            })
            .when(|delta, _| delta.update().is_none())
    }

    fn indexes(&self) -> Vec<Index> {
        vec![BY_NODE]
    }

    fn decide(&self, world: &World, key: &Key, _: &mut RoundState, now: Time) -> Decision {
        let Some(cached) = world.get(key) else {
            return Decision::nothing();
        };
        let mut volume = cached.object.to_value();
        let Some(local) = LocalVolume::read(&volume) else {
            return Decision::nothing();
        };
        // After a restore the phase may be older than the claim.
        if local.is_reclaimable && !has_claim(world, &volume) {
            return reclaim(world, cached, volume, &local, now);
        }
        let spec = &volume["spec"];
        let awaits_release = spec["persistentVolumeReclaimPolicy"] == "Delete"
            && !text(&spec["claimRef"]["uid"]).is_empty();
        let node = &local.node;
        if cached.object.is_terminating() && !awaits_release {
            let why = format!("keep the directory on {node}");
            return remove(cached, volume, &why);
        }
        if matches!(local.state, State::Deleting | State::Deleted) {
            local_volume::cancel_deletion(&mut volume);
            let why = "keep the directory, because the volume is no longer to be deleted";
            return propose(cached, why, vec![update(cached, volume)]);
        }
        match world.node(node) {
            Some(_) => Decision::nothing(),
            None => wait(format!(
                "its directory is on node {node}, which does not exist"
            )),
        }
    }
}

fn has_claim(world: &World, volume: &Value) -> bool {
    let uid = text(&volume["spec"]["claimRef"]["uid"]).parse();
    uid.is_ok_and(|uid| world.of_uid(uid).is_some())
}

fn reclaim(
    world: &World,
    cached: &CachedObject,
    mut volume: Value,
    local: &LocalVolume,
    now: Time,
) -> Decision {
    let node = &local.node;
    let has_node = world.node(node).is_some();
    match local.state {
        // No pod has mounted it, and its agent may be one that never answers.
        State::Requested => remove(cached, volume, "remove a volume that was never used"),
        State::Deleted => {
            let why = format!("remove the volume, whose directory is gone from {node}");
            remove(cached, volume, &why)
        }
        _ if !has_node && cached.object.is_terminating() => {
            let why = format!("give up the directory, because node {node} does not exist");
            remove(cached, volume, &why)
        }
        State::Present | State::Missing | State::Deleting => {
            let mut decision = if has_node {
                wait(format!(
                    "the agent of node {node} has not confirmed that it deleted the directory"
                ))
            } else {
                let why = format!(
                    "node {node} does not exist, and the directory is deleted only if it returns; delete the PersistentVolume to give it up"
                );
                warn(world, cached, "VolumeFailedDelete", why, now)
            };
            if local.state != State::Deleting {
                State::Deleting.write_to(&mut volume);
                let why = format!("delete the directory on {node}, because the claim is gone");
                let order = propose(cached, &why, vec![update(cached, volume)]);
                decision.drafts.extend(order.drafts);
            }
            decision
        }
    }
}

/// Drops the finalizer, and deletes the object if nobody has yet.
fn remove(cached: &CachedObject, mut volume: Value, why: &str) -> Decision {
    let mut writes = Vec::new();
    if cached.meta.has_finalizer(FINALIZER) {
        ensure_list(&mut volume["metadata"]["finalizers"]).retain(|name| name != FINALIZER);
        writes.push(update(cached, volume));
    }
    if !cached.object.is_terminating() {
        writes.push(delete(cached));
    }
    match writes.is_empty() {
        true => Decision::nothing(),
        false => propose(cached, why, writes),
    }
}

fn propose(cached: &CachedObject, why: &str, writes: Vec<Write>) -> Decision {
    Decision::propose(Draft {
        intent: Intent::Reconcile { what: why.into() },
        expectations: vec![unchanged(cached)],
        writes,
    })
}
