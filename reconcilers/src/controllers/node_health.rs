//! Node health: derives a node's `node.kubernetes.io/` taints, and its pods' readiness, from its conditions and its agent's session.
//!
//! When a session is lost, the node's conditions become Unknown and its pods not ready, until the agent reports again. A node that never had
//! a session is judged by its status alone. During an outage (`NodeReadiness::outage`) no health taint has the effect NoExecute, so
//! `taint_eviction` evicts nothing.

use crate::runtime::change::{unchanged, update, update_status};
use crate::runtime::events::record_event;
use crate::runtime::{Decision, Draft, Reconciler, RoundState, Triggers};
use crate::world::{CachedObject, Delta, Node, Taint, TypedView, World, resource};
use eventstore::{Intent, Key, Time};
use serde_json::{Value, json};
use std::sync::Arc;
use types::conditions::{self, Condition};
use types::events::{EventSpec, Severity};
use types::json::ensure_map;

pub const NAME: &str = "node-controller";

/// How many pods one decision marks unready; more follow in the next.
const MAX_PODS: usize = 500;

pub const NO_SCHEDULE: &str = "NoSchedule";
pub const NO_EXECUTE: &str = "NoExecute";
const NOT_READY: &str = "node.kubernetes.io/not-ready";
const UNREACHABLE: &str = "node.kubernetes.io/unreachable";

/// What a kubelet reports of itself, and nobody knows once it is silent.
const REPORTED: [&str; 4] = ["Ready", "MemoryPressure", "DiskPressure", "PIDPressure"];

#[derive(Debug)]
pub struct NodeHealth;

/// Whether the taint follows from the node's condition Ready.
pub fn is_health_taint(taint: &Taint) -> bool {
    matches!(&*taint.key, NOT_READY | UNREACHABLE)
}

/// Stands for the nodes whose taints have to change because an outage began or ended.
fn all_affected() -> Key {
    Key::new(resource::NODES, "", "*")
}

fn affected(node: &Node, outage: bool) -> bool {
    let unready = node.ready.as_ref().is_some_and(|ready| ready != "True");
    let mut taints = node.taints.iter();
    let evicts = taints.any(|taint| is_health_taint(taint) && &*taint.effect == NO_EXECUTE);
    unready && evicts == outage
}

/// An outage depends on which nodes exist, on their condition Ready, and on the label that excludes a node from the count.
fn may_change_outage(delta: &Delta) -> bool {
    delta.labels_changed()
        || delta.update().is_none_or(|(before, after)| {
            before.node().map(|node| &node.ready) != after.node().map(|node| &node.ready)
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
            .when(|delta, _| may_change_outage(delta))
            .watches_sessions(|node, _| {
                vec![Key::new(resource::NODES, "", node.clone()), all_affected()]
            })
    }

    fn expand(&self, world: &World, key: &Key) -> Option<Vec<Key>> {
        (*key == all_affected()).then(|| {
            let outage = world.readiness().outage();
            let nodes = world.nodes().filter(|(_, node)| affected(node, outage));
            nodes.map(|(cached, _)| cached.object.key.clone()).collect()
        })
    }

    fn decide(&self, world: &World, key: &Key, _: &mut RoundState, now: Time) -> Decision {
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
        let unready = unready(&object);
        let outage = world.readiness().outage();
        follow(&mut object, node.unschedulable, outage, now);
        let mut decision = Decision::nothing();
        if object != before {
            decision
                .drafts
                .push(write(world, cached, &before, &object, now));
        }
        if unready == Some("Unknown") {
            decision = mark_pods(world, key, decision, now);
        }
        decision
    }
}

/// The status of the condition Ready, if it is not True.
fn unready(object: &Value) -> Option<&'static str> {
    match conditions::find(&object["status"], "Ready")?["status"].as_str() {
        Some("True") => None,
        Some("False") => Some("False"),
        _ => Some("Unknown"),
    }
}

/// The agent is silent: nobody knows how its node is.
fn forget_reports(object: &mut Value, now: Time) {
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

/// The taints that follow from a node's state: (key, effect, whether it is there). Source: KEP-166 (taint nodes by condition).
fn follows(
    object: &Value,
    unschedulable: bool,
    outage: bool,
) -> Vec<(&'static str, &'static str, bool)> {
    let is = |name: &str, status: &str| {
        conditions::find(&object["status"], name)
            .is_some_and(|condition| condition["status"] == status)
    };
    let mut taints = vec![
        (
            "node.kubernetes.io/unschedulable",
            NO_SCHEDULE,
            unschedulable,
        ),
        (
            "node.kubernetes.io/memory-pressure",
            NO_SCHEDULE,
            is("MemoryPressure", "True"),
        ),
        (
            "node.kubernetes.io/disk-pressure",
            NO_SCHEDULE,
            is("DiskPressure", "True"),
        ),
        (
            "node.kubernetes.io/pid-pressure",
            NO_SCHEDULE,
            is("PIDPressure", "True"),
        ),
        (
            "node.kubernetes.io/network-unavailable",
            NO_SCHEDULE,
            is("NetworkUnavailable", "True"),
        ),
    ];
    // Before it reports at all, its taints stay as it registered with them.
    if conditions::find(&object["status"], "Ready").is_some() {
        let (not_ready, unreachable) = match unready(object) {
            None => (false, false),
            Some("False") => (true, false),
            Some(_) => (false, true),
        };
        for (effect, allowed) in [(NO_SCHEDULE, true), (NO_EXECUTE, !outage)] {
            taints.push((NOT_READY, effect, not_ready && allowed));
            taints.push((UNREACHABLE, effect, unreachable && allowed));
        }
    }
    taints
}

/// Adds and removes taints, and gives every NoExecute taint the time that its tolerations count from.
fn follow(object: &mut Value, unschedulable: bool, outage: bool, now: Time) {
    let wanted = follows(object, unschedulable, outage);
    let mut taints: Vec<Value> = object["spec"]["taints"]
        .as_array()
        .cloned()
        .unwrap_or_default();
    let before = taints.clone();
    for (key, effect, there) in wanted {
        let is = |taint: &Value| taint["key"] == key && taint["effect"] == effect;
        match (taints.iter().any(is), there) {
            (false, true) => {
                taints.push(json!({ "key": key, "effect": effect, "timeAdded": now.to_string() }))
            }
            (true, false) => taints.retain(|taint| !is(taint)),
            (true, true) | (false, false) => {}
        }
    }
    for taint in taints
        .iter_mut()
        .filter(|taint| taint["effect"] == NO_EXECUTE && !taint["timeAdded"].is_string())
    {
        taint["timeAdded"] = json!(now.to_string());
    }
    if taints == before {
        return;
    }
    let spec = ensure_map(&mut object["spec"]);
    if taints.is_empty() {
        spec.shift_remove("taints");
    } else {
        spec.insert("taints".into(), Value::Array(taints));
    }
}

fn write(
    world: &World,
    cached: &Arc<CachedObject>,
    before: &Value,
    object: &Value,
    now: Time,
) -> Draft {
    let taints = |object: &Value| {
        let taints = object["spec"]["taints"]
            .as_array()
            .cloned()
            .unwrap_or_default();
        taints
            .iter()
            .map(|taint| {
                format!(
                    "{}:{}",
                    taint["key"].as_str().unwrap_or(""),
                    taint["effect"].as_str().unwrap_or("")
                )
            })
            .collect::<Vec<_>>()
    };
    let (had, has) = (taints(before), taints(object));
    let added = has
        .iter()
        .filter(|taint| !had.contains(taint))
        .map(|taint| format!("+{taint}"));
    let removed = had
        .iter()
        .filter(|taint| !has.contains(taint))
        .map(|taint| format!("-{taint}"));
    let said: Vec<String> = added.chain(removed).collect();
    let mut writes = Vec::new();
    if object["spec"] != before["spec"] {
        writes.push(update(cached, object.clone()));
    }
    if object["status"] != before["status"] {
        writes.push(update_status(cached, object.clone()));
    }
    let (was_ready, is_ready) = (unready(before).is_none(), unready(object).is_none());
    if was_ready && !is_ready {
        let message = format!(
            "Node {} status is now: NodeNotReady",
            cached.object.key.name
        );
        let event = EventSpec {
            component: NAME,
            severity: Severity::Normal,
            reason: "NodeNotReady",
            message,
        };
        writes.extend(record_event(world, cached, &event, now));
    }
    let lost_no_execute = said
        .iter()
        .any(|taint| taint.starts_with('-') && taint.ends_with(NO_EXECUTE));
    if !is_ready && world.readiness().outage() && (was_ready || lost_no_execute) {
        let event = EventSpec {
            component: NAME,
            severity: Severity::Warning,
            reason: "EvictionsPaused",
            message: "Too many nodes are not ready. Pods are not evicted until enough nodes are back or the lost Nodes are deleted.".to_owned(),
        };
        writes.extend(record_event(world, cached, &event, now));
    }
    let reason = if said.is_empty() {
        "the session is lost".to_owned()
    } else {
        said.join(", ")
    };
    Draft {
        intent: Intent::Taint {
            reason: reason.into(),
        },
        expectations: vec![unchanged(cached)],
        writes,
    }
}

/// Pods of a node that nobody hears from can't be said to be ready.
fn mark_pods(world: &World, node: &Key, mut decision: Decision, now: Time) -> Decision {
    let ready = world.pods_on(&node.name).filter(|(_, pod)| pod.ready);
    for (cached, _) in ready.take(MAX_PODS + 1) {
        if decision.drafts.len() > MAX_PODS {
            return decision.requeue(now);
        }
        debug_assert!(matches!(cached.view, TypedView::Pod(_)));
        let mut object = cached.object.to_value();
        let more = json!({ "lastProbeTime": Value::Null });
        conditions::set(
            &mut object["status"],
            &Condition::new("Ready", "False", "NodeNotReady", ""),
            &more,
            now,
        );
        let mut writes = vec![update_status(cached, object)];
        let event = EventSpec {
            component: NAME,
            severity: Severity::Warning,
            reason: "NodeNotReady",
            message: "Node is not ready".to_owned(),
        };
        writes.extend(record_event(world, cached, &event, now));
        decision.drafts.push(Draft {
            intent: Intent::Status,
            expectations: vec![unchanged(cached)],
            writes,
        });
    }
    decision
}
