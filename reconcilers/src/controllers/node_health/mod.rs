//! Node health: derives a node's `node.kubernetes.io/` taints, and its pods' readiness, from its conditions and its agent's session.
//!
//! When a session is lost, the node's conditions become Unknown and its pods not ready, until the agent reports again. `node_lease` does
//! the same for a node without a session. `rate` decides when a health taint gets the effect NoExecute, on which `taint_eviction` acts.

mod pods;
mod rate;
mod taints;

pub(super) use rate::was_paused;
pub use taints::{NO_EXECUTE, is_health_taint};

use crate::runtime::change::{Write, unchanged, update, update_status};
use crate::runtime::events::record_event;
use crate::runtime::{Decision, Draft, Reconciler, RoundState, Triggers};
use crate::world::{CachedObject, Delta, World, resource};
use eventstore::{Intent, Key, Time};
use rate::Turn;
use serde_json::{Value, json};
use types::conditions::{self, Condition};
use types::events::{EventSpec, Severity};

pub const NAME: &str = "node-controller";

/// The conditions that a kubelet reports, and that are unknown once it is silent.
pub(super) const REPORTED: [&str; 4] = ["Ready", "MemoryPressure", "DiskPressure", "PIDPressure"];

#[derive(Debug)]
pub struct NodeHealth;

/// The group key for the nodes whose turn to be evicted may have changed because of another node.
fn all_affected() -> Key {
    Key::new(resource::NODES, "", "*")
}

/// A node's turn depends on which nodes exist, and on their labels, condition Ready and taints.
fn may_change_turns(delta: &Delta) -> bool {
    delta.labels_changed()
        || delta.update().is_none_or(|(before, after)| {
            before.node().map(|node| (&node.ready, &node.taints))
                != after.node().map(|node| (&node.ready, &node.taints))
        })
}

impl Reconciler for NodeHealth {
    fn name(&self) -> &'static str {
        NAME
    }

    fn high_priority(&self) -> bool {
        true
    }

    fn triggers(&self) -> Triggers {
        Triggers::for_resource(resource::NODES)
            .watches(resource::NODES, |_, _| vec![all_affected()])
            .when(|delta, _| may_change_turns(delta))
            .watches(resource::PODS, pods::node_to_mark)
            .watches_sessions(|node, _| {
                vec![Key::new(resource::NODES, "", node.clone()), all_affected()]
            })
    }

    fn expand(&self, world: &World, key: &Key) -> Option<Vec<Key>> {
        (*key == all_affected()).then(|| rate::affected(world))
    }

    fn decide(&self, world: &World, key: &Key, round: &mut RoundState, now: Time) -> Decision {
        let Some((cached, node)) = world.node(&key.name) else {
            return Decision::nothing();
        };
        let lost = world
            .session(&key.name)
            .is_some_and(|session| session.lost.is_some());
        let before = cached.object.to_value();
        let mut object = before.clone();
        if lost {
            forget_reports(&mut object, now);
        }
        let unready = taints::unready(&object);
        let turn = unready.map(|_| rate::turn(world, round, &key.name, now));
        taints::follow(
            &mut object,
            node.unschedulable,
            turn == Some(Turn::Now),
            now,
        );
        rate::remember_pause(&mut object, turn);
        let mut decision = turn.map_or_default(Turn::decision);
        if object != before {
            let draft = write(world, cached, &before, &object, now);
            decision.drafts.push(draft);
        }
        pods::follow(world, &key.name, unready, decision, now)
    }
}

/// Sets the conditions that the silent node had reported, and Ready in any case, to Unknown.
pub(super) fn forget_reports(object: &mut Value, now: Time) {
    for name in REPORTED {
        let before = conditions::find(&object["status"], name);
        if (before.is_none() && name != "Ready")
            || before.is_some_and(|before| before["status"] == "Unknown")
        {
            continue;
        }
        let heartbeat = before
            .and_then(|before| before.get("lastHeartbeatTime"))
            .cloned();
        let more = heartbeat.map_or(
            json!({}),
            |heartbeat| json!({ "lastHeartbeatTime": heartbeat }),
        );
        let unknown = Condition::new(
            name,
            "Unknown",
            "NodeStatusUnknown",
            "Kubelet stopped posting node status.",
        );
        conditions::set(&mut object["status"], &unknown, &more, now);
    }
}

pub(super) fn not_ready_event(world: &World, node: &CachedObject, now: Time) -> Option<Write> {
    let event = EventSpec {
        component: NAME,
        severity: Severity::Normal,
        reason: "NodeNotReady",
        message: format!("Node {} status is now: NodeNotReady", node.object.key.name),
    };
    record_event(world, node, &event, now)
}

fn write(world: &World, cached: &CachedObject, before: &Value, object: &Value, now: Time) -> Draft {
    let mut writes = Vec::new();
    if object["spec"] != before["spec"] || object["metadata"] != before["metadata"] {
        writes.push(update(cached, object.clone()));
    }
    if object["status"] != before["status"] {
        writes.push(update_status(cached, object.clone()));
    }
    if taints::unready(before).is_none() && taints::unready(object).is_some() {
        writes.extend(not_ready_event(world, cached, now));
    }
    let paused = rate::is_marked_paused(object) && !rate::is_marked_paused(before);
    // A new cluster's first node starts as not ready, and has nothing to evict.
    if paused && !world.pod_keys_on(&cached.object.key.name).is_empty() {
        let event = EventSpec {
            component: NAME,
            severity: Severity::Warning,
            reason: "EvictionsPaused",
            message: "Too many nodes are not ready. Pods are not evicted until enough nodes are back or the lost Nodes are deleted.".to_owned(),
        };
        writes.extend(record_event(world, cached, &event, now));
    }
    let changes = taints::changes(before, object);
    let reason = match changes.as_slice() {
        [] if object["status"] != before["status"] => "the session is lost".to_owned(),
        [] if paused => "evictions are paused".to_owned(),
        [] if object["spec"] == before["spec"] => "the node is ready again".to_owned(),
        [] => "record when a NoExecute taint was added".to_owned(),
        changes => changes.join(", "),
    };
    Draft {
        intent: Intent::Taint {
            reason: reason.into(),
        },
        expectations: vec![unchanged(cached)],
        writes,
    }
}
