//! Carries out the reclaim policy of a built-in volume: orders the agent to delete the directory of a Released volume whose policy is
//! Delete, and removes the PersistentVolume once the agent has confirmed that. Every other way for the object to go leaves the data.
//!
//! The order waits for the class's period, in which a restore can bind the volume again. No new claim can, because `claimRef` keeps the
//! old claim's uid. Disk pressure ends the period, and so does a deletion of the PersistentVolume during it.

use super::{wait, warn};
use crate::runtime::change::{Write, delete, unchanged, update};
use crate::runtime::events::record_event;
use crate::runtime::{Decision, Draft, Reconciler, RoundState, Triggers};
use crate::storage::volumes_reserved_for;
use crate::world::{CachedObject, Index, World, resource};
use eventstore::{Intent, Key, Text, Time, VERSION_RECOVERY};
use serde_json::{Value, json};
use types::events::{EventSpec, Severity};
use types::json::{ensure_list, text};
use types::local_volume::DELETED_WHILE_BOUND_ANNOTATION;
use types::local_volume::{
    self, DEFAULT_KEEP_MS, DISK_PRESSURE_ANNOTATION, FINALIZER, KEEP_ANNOTATION,
    KEPT_OFFSET_ANNOTATION, KEPT_UNTIL_ANNOTATION, LocalVolume, NAME_PREFIX, PROVISIONER, State,
};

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
            // A restored claim may be deleted again before the volume's phase has changed.
            .watches(resource::PERSISTENT_VOLUME_CLAIMS, |delta, world| {
                let volumes = volumes_reserved_for(world, &delta.key);
                volumes.map(|volume| volume.key().clone()).collect()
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
        let has_deadline = cached.meta.annotation(KEPT_UNTIL_ANNOTATION).is_some();
        if has_deadline || matches!(local.state, State::Deleting | State::Deleted) {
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
    volume: Value,
    local: &LocalVolume,
    now: Time,
) -> Decision {
    let node = &local.node;
    if let Some(why) = unreadable_period(cached, local) {
        return wait(why);
    }

    let until = kept_until(world, cached, local, now);
    if let Some(until) = until
        && cached.meta.annotation(DISK_PRESSURE_ANNOTATION).is_none()
    {
        return keep(world, cached, volume, until);
    }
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
                let order = order_deletion(world, cached, volume, node, until, now);
                decision.drafts.extend(order.drafts);
            }
            decision
        }
    }
}

/// Why the volume stays until a user corrects an annotation. Disk pressure ends that as it ends any period.
fn unreadable_period(cached: &CachedObject, local: &LocalVolume) -> Option<String> {
    let has = |name| cached.meta.annotation(name).is_some();
    let is_waiting = matches!(local.state, State::Present | State::Missing);
    if !is_waiting || is_given_up(cached) || has(DISK_PRESSURE_ANNOTATION) {
        return None;
    }

    // A recorded deadline replaces the period.
    let (name, expected) = match cached.meta.annotation(KEPT_UNTIL_ANNOTATION) {
        Some(deadline) if Time::parse(deadline).is_some() => return None,
        Some(_) => (KEPT_UNTIL_ANNOTATION, "must be an RFC 3339 time"),
        None => {
            let period = cached.meta.annotation(KEEP_ANNOTATION)?;
            (KEEP_ANNOTATION, local_volume::parse_keep_ms(period).err()?)
        }
    };
    Some(format!(
        "its data is kept until you correct its annotation {name}, which {expected}"
    ))
}

/// Whether the PersistentVolume was deleted during its period.
fn is_given_up(cached: &CachedObject) -> bool {
    let has = |name| cached.meta.annotation(name).is_some();
    cached.object.is_terminating()
        && has(KEPT_UNTIL_ANNOTATION)
        && !has(DELETED_WHILE_BOUND_ANNOTATION)
}

/// The end of a released volume's period, which begins now unless one is recorded. None: the volume is to be deleted.
fn kept_until(
    world: &World,
    cached: &CachedObject,
    local: &LocalVolume,
    now: Time,
) -> Option<Time> {
    if world.level < VERSION_RECOVERY || is_given_up(cached) {
        return None;
    }
    let until = match (local.state, recorded_deadline(world, cached)) {
        // A directory that went missing during the period may return with its disk.
        (State::Present | State::Missing, Some(until)) => until,
        (State::Present, None) => {
            let period = cached.meta.annotation(KEEP_ANNOTATION);
            let ms = period.and_then(|period| local_volume::parse_keep_ms(period).ok());
            Time::from_s(now.plus_ms(ms.unwrap_or(DEFAULT_KEEP_MS)).s())
        }
        _ => return None,
    };
    (until > now).then_some(until)
}

/// The deadline, moved by the steps of the clock since it was written.
fn recorded_deadline(world: &World, cached: &CachedObject) -> Option<Time> {
    let until = Time::parse(cached.meta.annotation(KEPT_UNTIL_ANNOTATION)?)?;
    let stepped_ms = world
        .calendar
        .offset_ms()
        .saturating_sub(recorded_offset_ms(cached));
    Some(until.plus_ms(stepped_ms))
}

fn recorded_offset_ms(cached: &CachedObject) -> i64 {
    let offset = cached.meta.annotation(KEPT_OFFSET_ANNOTATION);
    offset.and_then(|offset| offset.parse().ok()).unwrap_or(0)
}

fn keep(world: &World, cached: &CachedObject, mut volume: Value, until: Time) -> Decision {
    let mut remedy = "delete the PersistentVolume".to_owned();
    if cached.object.is_terminating() {
        volume["metadata"]["annotations"][DELETED_WHILE_BOUND_ANNOTATION] = json!("true");
        remedy = format!("remove its annotation {DELETED_WHILE_BOUND_ANNOTATION}");
    }
    let why = format!(
        "its data is kept until {until}, so that a restore can bind it again; {remedy} to free the space now"
    );
    let mut decision = wait(why).requeue(until);
    let offset_ms = world.calendar.offset_ms();
    let is_stepped = recorded_offset_ms(cached) != offset_ms;
    if is_stepped {
        volume["metadata"]["annotations"][KEPT_OFFSET_ANNOTATION] = json!(offset_ms.to_string());
    }
    if is_stepped || recorded_deadline(world, cached).is_none() {
        volume["metadata"]["annotations"][KEPT_UNTIL_ANNOTATION] = json!(until.to_string());
        let why = format!("keep the released volume until {until}");
        decision.drafts = propose(cached, &why, vec![update(cached, volume)]).drafts;
    }
    decision
}

/// `cut_short` is the end of a period that disk pressure ends early.
fn order_deletion(
    world: &World,
    cached: &CachedObject,
    mut volume: Value,
    node: &str,
    cut_short: Option<Time>,
    now: Time,
) -> Decision {
    let claim = &volume["spec"]["claimRef"];
    let (namespace, name) = (text(&claim["namespace"]), text(&claim["name"]));
    let event = cut_short.map(|until| EventSpec {
        component: PROVISIONER,
        severity: Severity::Warning,
        reason: "VolumeDeletedEarly",
        message: format!(
            "Deleting the data of the former claim {namespace}/{name} before {until}, because node {node} has disk pressure"
        ),
    });
    let cause = match cut_short {
        Some(_) => "the node has disk pressure",
        None => "the claim is gone",
    };
    local_volume::start_deletion(&mut volume);
    let mut writes = vec![update(cached, volume)];
    writes.extend(event.and_then(|event| record_event(world, cached, &event, now)));
    let why = format!("delete the directory on {node}, because {cause}");
    propose(cached, &why, writes)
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
    if writes.is_empty() {
        Decision::nothing()
    } else {
        propose(cached, why, writes)
    }
}

fn propose(cached: &CachedObject, why: &str, writes: Vec<Write>) -> Decision {
    Decision::propose(Draft {
        intent: Intent::Reconcile { what: why.into() },
        expectations: vec![unchanged(cached)],
        writes,
    })
}
