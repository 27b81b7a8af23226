//! Wakes the parked pods that a change can help.
//!
//! A trigger enqueues a group key. Expanding it is a trial round over the group's pods that proposes nothing, and only the pods that get
//! a node or victims in it are woken. The group then pauses in proportion to the work, so a stream of changes costs a fixed share of
//! the leader's time. A second group, with longer pauses, also wakes the pods whose status gives an outdated reason.

use super::framework::{Framework, Membership, Outcome, Request};
use super::plugin::Helped;
use super::{Scheduler, drafts, indexes, is_pending, pod_group};
use crate::runtime::{Expansion, Triggers};
use crate::world::{CachedObject, Delta, Placements, World, resource};
use eventstore::{Key, Time};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use types::definition::DEFINITIONS;
use types::scheduler_config;

/// The groups, besides one for each plugin: all parked pods; the same with outdated reasons; every unbound pod, without a trial.
const PARKED: &str = "parked";
const OUTDATED: &str = "outdated";
const UNBOUND: &str = "unbound";

/// A trial ends after this many successes or filtered nodes, and the pods that remain are all woken.
const MAX_TRIAL_SUCCESSES: usize = 256;
const MAX_TRIAL_VISITS: usize = 2_000_000;

/// Estimates of work in nanoseconds. Time itself is not read, so that the simulation stays deterministic.
const NODE_NS: usize = 1_000;
const VISIT_NS: usize = 50;
const TRIAL_NS: usize = 3_000;
const DECISION_NS: usize = 20_000;
const WRITE_NS: usize = 100_000;
/// Less work than this needs no pause.
const MIN_PAUSED_WORK_MS: usize = 5;
/// (pause per unit of work, longest pause in milliseconds).
const PAUSE: (usize, usize) = (10, 10_000);
const OUTDATED_PAUSE: (usize, usize) = (50, 60_000);

/// No pod's name starts with an asterisk.
fn group(name: &str) -> Key {
    Key::new(resource::PODS, "", format!("*{name}"))
}

impl Scheduler {
    pub(super) fn wake_triggers(&self) -> Triggers {
        let mut triggers = Triggers::for_resource(resource::PODS)
            .only(is_pending)
            .watches(resource::PODS, woken_by_pod)
            .watches(resource::NODES, |_, world| keys(Helped::All, "", world))
            .when(|delta, _| node_changed(delta))
            .watches(pod_group::POD_GROUPS, |_, world| {
                keys(Helped::All, "", world)
            })
            .watches(DEFINITIONS, |_, world| keys(Helped::All, "", world))
            .when(|delta, _| delta.key.name == pod_group::POD_GROUP_DEFINITION)
            .watches(scheduler_config::RESOURCE, |_, _| vec![group(UNBOUND)]);
        for plugin in self.profile.instantiate() {
            for wake in plugin.wakes() {
                let name = plugin.name();
                triggers = triggers.watches(wake.resource, move |delta, world| {
                    keys((wake.helps)(delta, world), name, world)
                });
            }
        }
        triggers
    }

    pub(super) fn wake(&self, world: &World, key: &Key) -> Option<Expansion> {
        let name = key.name.strip_prefix('*')?;
        let is_ours = |cached: &&Arc<CachedObject>| is_pending(cached, world);
        if name == UNBOUND {
            let members = keys_of(world.list(resource::PODS, None).filter(is_ours));
            let pause_ms = 0;
            return Some(Expansion { members, pause_ms });
        }
        let plugin = self.profile.instantiate().find(|each| each.name() == name);
        let mut pods = Vec::from_iter(indexes::parked(world).filter(is_ours).filter(|cached| {
            let concerned = plugin.as_ref().zip(cached.pod());
            concerned.is_none_or(|(plugin, pod)| plugin.concerns(pod))
        }));
        pods.sort_by_cached_key(|cached| indexes::queue_order(cached));
        // After a panic, each pod's own decision shows which one causes it.
        let trial = AssertUnwindSafe(|| self.trial(world, &pods, name == OUTDATED));
        let (members, work_ns) = catch_unwind(trial)
            .unwrap_or_else(|_| (keys_of(pods.iter().copied()), pods.len() * DECISION_NS));
        let (factor, max_ms) = if name == OUTDATED {
            OUTDATED_PAUSE
        } else {
            PAUSE
        };
        let pause_ms = match work_ns / 1_000_000 {
            ..MIN_PAUSED_WORK_MS => 0,
            work_ms => (work_ms * factor).min(max_ms) as i64,
        };
        Some(Expansion { members, pause_ms })
    }

    /// The pods to wake, and the work that this takes.
    fn trial(
        &self,
        world: &World,
        pods: &[&Arc<CachedObject>],
        with_outdated: bool,
    ) -> (Vec<Key>, usize) {
        if pods.is_empty() {
            return (Vec::new(), 0);
        }
        let mut framework = Framework::new(world, &self.profile);
        let (mut woken, mut successes) = (Vec::new(), 0);
        let mut work_ns = framework.node_count() * NODE_NS + pods.len() * TRIAL_NS;
        let mut tried = None;
        for (position, cached) in pods.iter().enumerate() {
            let Some(request) = framework.request(world, cached, Time::default()) else {
                continue;
            };
            if successes >= MAX_TRIAL_SUCCESSES || framework.visits() >= MAX_TRIAL_VISITS {
                let tried = *tried.get_or_insert(position.max(1));
                work_ns += DECISION_NS + framework.visits() / tried * VISIT_NS;
            } else {
                match try_pod(&mut framework, &request) {
                    Trial::Succeeds => successes += 1,
                    Trial::Outdated if with_outdated => work_ns += WRITE_NS,
                    Trial::Outdated | Trial::Unchanged => continue,
                }
            }
            woken.push(cached.object.key.clone());
        }
        (woken, work_ns + framework.visits() * VISIT_NS)
    }
}

enum Trial {
    Succeeds,
    Outdated,
    Unchanged,
}

fn try_pod(framework: &mut Framework, request: &Request<'_>) -> Trial {
    let failed = match framework.schedule_group(request) {
        Some(outcome) if !outcome.placements.is_empty() => return Trial::Succeeds,
        Some(outcome) => match outcome.membership {
            Membership::Placed => return Trial::Unchanged,
            Membership::Unschedulable(failed) => failed,
        },
        None => match framework.schedule(request, true) {
            Outcome::Placed(_) | Outcome::Preempts(_) => return Trial::Succeeds,
            Outcome::Awaits(_) => return Trial::Unchanged,
            Outcome::Unschedulable(failed) => failed,
        },
    };
    if drafts::is_reported(request, &failed) {
        Trial::Unchanged
    } else if request.pod.nominated.is_some() {
        // A nomination that has become useless keeps other pods from the node.
        Trial::Succeeds
    } else {
        Trial::Outdated
    }
}

fn keys_of<'a>(pods: impl Iterator<Item = &'a Arc<CachedObject>>) -> Vec<Key> {
    pods.map(|cached| cached.object.key.clone()).collect()
}

fn has_parked(world: &World) -> bool {
    indexes::parked(world).next().is_some()
}

fn keys(helped: Helped, plugin: &str, world: &World) -> Vec<Key> {
    let (mut keys, name) = match helped {
        Helped::Nobody => return Vec::new(),
        Helped::Pods(pods) => return pods,
        _ if !has_parked(world) => return Vec::new(),
        Helped::All => (Vec::new(), PARKED),
        Helped::Node(node) => (indexes::nominated_for(world, &node), PARKED),
        Helped::Concerned => (Vec::new(), plugin),
    };
    keys.extend([group(name), group(OUTDATED)]);
    keys
}

/// A node's status is reported far more often than it changes.
fn node_changed(delta: &Delta) -> bool {
    let Some((before, after)) = delta.update() else {
        return true;
    };
    delta.labels_changed()
        || before.object.is_terminating() != after.object.is_terminating()
        || before.node().zip(after.node()).is_none_or(|(old, new)| {
            old.allocatable != new.allocatable
                || old.unschedulable != new.unschedulable
                || old.taints != new.taints
                || old.features != new.features
        })
}

fn woken_by_pod(delta: &Delta, world: &World) -> Vec<Key> {
    if !has_parked(world) {
        return Vec::new();
    }
    let (before, after) = (delta.before.as_deref(), delta.after.as_deref());
    let [had, has] = [before, after].map(|cached| {
        let pod = cached?.pod().filter(|pod| !pod.finished())?;
        Some((pod.node.as_ref()?, &pod.requests, &pod.host_ports))
    });
    if let Some((node, _, _)) = had.filter(|_| had != has) {
        return keys(Helped::Node(node.clone()), "", world);
    }
    // A trial may have given this pod the room that another pod can now have.
    let unparked = before.is_some_and(indexes::is_parked) && !after.is_some_and(indexes::is_parked);
    let nomination = before.and_then(indexes::nomination);
    if unparked || nomination.is_some() && nomination != after.and_then(indexes::nomination) {
        return keys(Helped::All, "", world);
    }
    let is_member = delta
        .versions()
        .any(|pod| pod_group::group_of(pod).is_some());
    let is_outdating = is_member
        || !Placements::alike(before, after)
        || nomination != after.and_then(indexes::nomination);
    Vec::from_iter(is_outdating.then(|| group(OUTDATED)))
}
