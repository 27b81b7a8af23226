//! Taint-based eviction: deletes a pod that does not tolerate a NoExecute taint of its node, or whose `tolerationSeconds` have passed.
//!
//! The time counts from the taint's `timeAdded`, or from the pod's binding if that is later, so a new leader computes the same deadline.
//! Follows Kubernetes' documentation, "Taint based Evictions".

use crate::controllers::node_health::{NO_EXECUTE, is_health_taint, was_paused};
use crate::controllers::node_lease;
use crate::runtime::change::{delete, unchanged, update_status};
use crate::runtime::events::record_event;
use crate::runtime::{Decision, Draft, Reconciler, RoundState, Triggers, Waiting};
use crate::world::{CachedObject, Pod, Taint, Toleration, World, resource};
use eventstore::{Intent, Key, Time};
use serde_json::{Value, json};
use std::sync::Arc;
use types::conditions::{self, Condition};
use types::events::{EventSpec, Severity};

pub const NAME: &str = "taint-eviction-controller";

/// Nothing is evicted this soon after a node failed. Nodes that are cut off together are noticed up to a session timeout apart, and
/// the first of them must not be taken for a single failure.
const CONFIRM_MS: i64 = 20_000;
/// How long returning nodes can postpone evictions after an outage. The bound keeps a flapping node from postponing them for ever.
const MAX_RECOVERY_MS: i64 = 60 * 60 * 1000;
/// During an outage the taints are about to be removed. If the outage ends first, no change of theirs wakes the pod.
const OUTAGE_RECHECK_MS: i64 = 1_000;

#[derive(Debug)]
pub struct TaintEviction {
    pub node_grace_ms: i64,
}

impl Reconciler for TaintEviction {
    fn name(&self) -> &'static str {
        NAME
    }

    fn triggers(&self) -> Triggers {
        Triggers::for_resource(resource::PODS)
            .only(on_evicting_node)
            .when(|delta, _| binding(delta.before.as_deref()) != binding(delta.after.as_deref()))
            .watches(resource::NODES, |delta, world| {
                world.pod_keys_on(&delta.key.name)
            })
            .when(|delta, _| taints(delta.before.as_deref()) != taints(delta.after.as_deref()))
    }

    fn decide(&self, world: &World, key: &Key, round: &mut RoundState, now: Time) -> Decision {
        let Some((cached, pod)) = world.pod(key) else {
            return Decision::nothing();
        };
        let Some((cached_node, node)) = pod.node.as_ref().and_then(|node| world.node(node)) else {
            return Decision::nothing();
        };
        if cached.object.is_terminating() {
            return Decision::nothing();
        }
        let bound = bound_at(world, cached, pod, now);
        let taints = node
            .taints
            .iter()
            .filter(|taint| &*taint.effect == NO_EXECUTE);
        let deadlines = taints.filter_map(|taint| {
            let tolerated_ms = match pod.first_toleration(taint) {
                Some(toleration) => toleration.toleration_seconds?.saturating_mul(1000),
                None => 0,
            };
            let after = |start: Time| match tolerated_ms {
                ..=0 => start,
                _ => start.max(bound).plus_ms(tolerated_ms),
            };
            if !is_health_taint(taint) && tolerated_ms <= 0 {
                return Some(Time::default());
            }
            // Without its time the taint was added only now: `node_health` writes it, which wakes this again.
            let added = world.rebase(taint.time_added?, cached_node, now);
            if !is_health_taint(taint) {
                return Some(after(added));
            }
            let start = self.health_start(world, round, cached_node, added, now);
            let until = after(start).max(added.plus_ms(CONFIRM_MS));
            Some(
                if world
                    .readiness()
                    .evictions_paused(&cached_node.object.key.name)
                {
                    until.max(now.plus_ms(OUTAGE_RECHECK_MS))
                } else {
                    until
                },
            )
        });
        match deadlines.min() {
            None => Decision::nothing(),
            Some(until) if until > now => Decision::wait(Waiting::Grace { until }).requeue(until),
            Some(_) => evict(world, cached, cached_node, now),
        }
    }
}

fn on_evicting_node(cached: &CachedObject, world: &World) -> bool {
    let node = cached.pod().and_then(|pod| world.node(pod.node.as_ref()?));
    node.is_some_and(|(_, node)| node.taints.iter().any(|taint| &*taint.effect == NO_EXECUTE))
}

/// The fields of a bound pod that its deadline depends on: its node and its tolerations.
fn binding(cached: Option<&CachedObject>) -> Option<(&str, &[Toleration])> {
    let pod = cached?.pod()?;
    Some((pod.node.as_deref()?, &pod.tolerations))
}

fn taints(cached: Option<&CachedObject>) -> &[Taint] {
    cached
        .and_then(CachedObject::node)
        .map_or(&[], |node| &node.taints)
}

/// When a ready node last opened a session or resumed its heartbeats. Computed once a round.
#[derive(Clone, Copy)]
struct LastNodeReturn(Time);

impl TaintEviction {
    /// When tolerations of a health taint start to run. After an outage each node that returns gives the others a fresh grace period.
    fn health_start(
        &self,
        world: &World,
        round: &mut RoundState,
        node: &CachedObject,
        added: Time,
        now: Time,
    ) -> Time {
        if !was_paused(node) {
            return added;
        }
        let LastNodeReturn(last_return) = *round.get_or_insert_with(|| {
            let sessions = world
                .readiness()
                .ready()
                .filter_map(|name| world.session(name));
            let opened = sessions.map(|session| session.opened.plus_ms(world.calendar.offset_ms()));
            LastNodeReturn(opened.fold(node_lease::last_return(world, now), Time::max))
        });
        let recovering_until = last_return.clamp(added, added.plus_ms(MAX_RECOVERY_MS));
        recovering_until.plus_ms(self.node_grace_ms.max(CONFIRM_MS))
    }
}

/// A pod that was created with its node name may have no condition PodScheduled.
fn bound_at(world: &World, cached: &CachedObject, pod: &Pod, now: Time) -> Time {
    let created = world.created(cached, now);
    pod.scheduled_since.map_or(created, |since| {
        world.rebase(since, cached, now).max(created)
    })
}

fn evict(world: &World, cached: &Arc<CachedObject>, node: &CachedObject, now: Time) -> Decision {
    let mut object = cached.object.to_value();
    let message = "Taint manager: deleting due to NoExecute taint";
    let condition = Condition::new(
        "DisruptionTarget",
        "True",
        "DeletionByTaintManager",
        message,
    );
    let mut more = json!({ "lastProbeTime": Value::Null });
    if cached.meta.generation > 0 {
        more["observedGeneration"] = json!(cached.meta.generation);
    }
    conditions::set(&mut object["status"], &condition, &more, now);
    let mut writes = vec![update_status(cached, object), delete(cached)];
    let key = &cached.object.key;
    let told = format!("Marking for deletion Pod {}/{}", key.namespace, key.name);
    let event = EventSpec {
        component: NAME,
        severity: Severity::Normal,
        reason: "TaintManagerEviction",
        message: told,
    };
    writes.extend(record_event(world, cached, &event, now));
    Decision::propose(Draft {
        intent: Intent::Evict {
            reason: message.into(),
        },
        expectations: vec![unchanged(cached), unchanged(node)],
        writes,
    })
}
