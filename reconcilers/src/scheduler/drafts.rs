//! Turns the outcome of a scheduling cycle into a decision: the writes, their expectations, and the Events.

use super::framework::{Placement, Preemption, Request, Unschedulable};
use super::indexes::unschedulable_message;
use crate::runtime::budget::{self, Budget};
use crate::runtime::change::{self, Write, absent, expect, unchanged, update_status};
use crate::runtime::events::record_event;
use crate::runtime::{Decision, Draft, Waiting};
use crate::world::{CachedObject, World};
use eventstore::{Expectation, Expected, Intent, Text};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use types::conditions::{self, Condition};
use types::events::{EventSpec, Severity};
use types::json::ensure_map;

/// Binds one pod, or all pods of a group. If a plugin must wait for any of them, they are all nominated instead.
pub fn place(request: &Request<'_>, placements: Vec<Placement>, group: Option<&Text>) -> Decision {
    let Some(first) = placements.first() else {
        return Decision::nothing();
    };
    let node = first.node.object.key.name.clone();
    let reason = match group {
        None => first.why.clone(),
        Some(group) => format!(
            "pod group \"{group}\": {} pods are bound together, each to its own choice of node",
            placements.len()
        ),
    };
    let mut waits = placements.iter().map(|each| each.pre_bind.wait.clone());
    let wait = waits.find_map(|wait| wait);
    let intent = match &wait {
        None => Intent::Bind {
            node,
            reason: reason.into(),
        },
        Some(wait) => Intent::Reconcile {
            what: format!("reserve {node}: {wait}").into(),
        },
    };
    let deadlines = placements.iter().filter_map(|each| each.pre_bind.deadline);
    let requeue_at = deadlines.min();

    let (mut writes, mut expectations) = (Vec::new(), Vec::new());
    let mut nodes = BTreeSet::new();
    for placement in placements {
        let (pod, node) = (&placement.pod, &placement.node.object.key.name);
        expectations.push(unchanged(pod));
        if nodes.insert(node.clone()) {
            expectations.extend([unchanged(&placement.node), no_binds(request.world, node)]);
        }
        match wait {
            None => writes.extend(bind(request, &placement)),
            Some(_) => writes.extend(hold(request, &placement)),
        }
        writes.extend(placement.pre_bind.writes);
        expectations.extend(placement.pre_bind.expectations);
    }
    let draft = (!writes.is_empty()).then_some(Draft {
        intent,
        expectations,
        writes,
    });
    Decision {
        drafts: Vec::from_iter(draft),
        waiting: wait,
        requeue_at,
    }
}

/// Deletes the victims and nominates the preemptor, atomically.
pub fn preempt(request: &Request<'_>, preemption: Preemption) -> Decision {
    let Preemption {
        node,
        victims,
        leaving,
        displaced,
        message,
    } = preemption;
    let (preemptor, key) = (request.cached, &request.cached.object.key);
    let mut writes = report(request, message, Some(&node));
    let mut expectations = vec![unchanged(preemptor)];
    // The victims that do not fit are chosen again when these are gone.
    let mut budget = Budget(budget::DRAFT);
    for victim in victims.iter().take_while(|it| budget.admits(it.weight())) {
        let message = format!(
            "{}: preempting to accommodate a higher priority pod",
            request.pod.scheduler
        );
        let target = Condition::new("DisruptionTarget", "True", "PreemptionByScheduler", message);
        let object = with_condition(request, victim, &target);
        writes.extend([update_status(victim, object), change::delete(victim)]);
        let message = format!("Preempted by pod {} on node {node}", preemptor.object.uid());
        writes.extend(event(
            request,
            victim,
            Severity::Normal,
            "Preempted",
            message,
        ));
        expectations.push(unchanged(victim));
    }
    for pod in displaced.iter().take_while(|it| budget.admits(it.weight())) {
        writes.extend(end_nomination(pod));
        expectations.push(unchanged(pod));
    }
    let intent = if leaving == 0 {
        let what = format!("nominate for {node}, in the place of pods that wait for their devices");
        Intent::Reconcile { what: what.into() }
    } else if victims.is_empty() {
        let what = format!("nominate for {node}, where pods of lower priority are terminating");
        Intent::Reconcile { what: what.into() }
    } else {
        let reason = format!(
            "preempted by pod {}/{} (priority {}) on node {node}",
            key.namespace, key.name, request.pod.priority
        );
        let reason = reason.into();
        Intent::Evict { reason }
    };
    let (node, victims) = (node.to_string(), leaving);
    Decision::propose(Draft {
        intent,
        expectations,
        writes,
    })
    .waiting(Waiting::Preemption { node, victims })
}

pub fn unschedulable(request: &Request<'_>, failed: Unschedulable) -> Decision {
    if is_reported(request, &failed) {
        return Decision::wait(failed.waiting);
    }
    Decision::propose(Draft {
        intent: Intent::Status,
        expectations: vec![unchanged(request.cached)],
        writes: report(request, failed.message, None),
    })
    .waiting(failed.waiting)
}

/// Whether the pod's status already says this.
pub fn is_reported(request: &Request<'_>, failed: &Unschedulable) -> bool {
    unschedulable_message(request.pod) == Some(failed.message.as_str())
        && request.pod.nominated.is_none()
}

/// Nobody has bound a pod to the node through the API since the round's world.
fn no_binds(world: &World, node: &str) -> Expectation {
    let key = World::binds_key(node);
    match world.binds(node) {
        Some(revision) => expect(key, Expected::Revision(revision)),
        None => absent(&key),
    }
}

/// The pod with the status that the plugins give it.
fn placed_pod(placement: &Placement) -> Value {
    let mut object = placement.pod.object.to_value();
    if let Some(claim) = &placement.pre_bind.extended_claim {
        let (status, field) = (
            ensure_map(&mut object["status"]),
            "extendedResourceClaimStatus",
        );
        match claim {
            Value::Null => status.shift_remove(field),
            claim => status.insert(field.to_owned(), claim.clone()),
        };
    }
    object
}

/// Nominates a pod that must wait before it is bound. Writes nothing if its status already says so.
fn hold(request: &Request<'_>, placement: &Placement) -> Vec<Write> {
    let (pod, node) = (&placement.pod, &placement.node.object.key.name);
    let is_nominated = (pod.pod()).is_some_and(|it| it.nominated.as_ref() == Some(node));
    if is_nominated && placement.pre_bind.extended_claim.is_none() {
        return Vec::new();
    }

    let mut object = placed_pod(placement);
    set_nominated(&mut object, Some(node));
    let mut writes = vec![update_status(pod, object)];
    if let Some(waiting @ Waiting::DeviceBinding { .. }) = &placement.pre_bind.wait {
        let (reason, message) = ("BindingConditionsPending", waiting.to_string());
        writes.extend(event(request, pod, Severity::Normal, reason, message));
    }
    writes
}

fn bind(request: &Request<'_>, placement: &Placement) -> Vec<Write> {
    let (pod, node) = (&placement.pod, placement.node.object.key.name.as_str());
    let mut object = placed_pod(placement);
    object["spec"]["nodeName"] = json!(node);
    let bound = Condition::new("PodScheduled", "True", "", "");
    let more = json!({ "lastProbeTime": Value::Null });
    conditions::set(&mut object["status"], &bound, &more, request.now);
    set_nominated(&mut object, None);
    let key = &pod.object.key;
    let message = format!(
        "Successfully assigned {}/{} to {node}",
        key.namespace, key.name
    );
    let mut writes = vec![change::bind(pod, object)];
    writes.extend(event(request, pod, Severity::Normal, "Scheduled", message));
    writes
}

/// None if the pod has no nomination.
fn end_nomination(pod: &CachedObject) -> Option<Write> {
    pod.pod()?.nominated.is_some().then(|| {
        let mut object = pod.object.to_value();
        set_nominated(&mut object, None);
        update_status(pod, object)
    })
}

/// The status and the Event of a pod that fits nowhere.
fn report(request: &Request<'_>, message: String, nominated: Option<&Text>) -> Vec<Write> {
    let (pod, reason) = (request.cached, "FailedScheduling");
    let condition = Condition::new("PodScheduled", "False", "Unschedulable", message.clone());
    let mut object = with_condition(request, pod, &condition);
    set_nominated(&mut object, nominated);
    let mut writes = vec![update_status(pod, object)];
    writes.extend(event(request, pod, Severity::Warning, reason, message));
    writes
}

fn set_nominated(pod: &mut Value, node: Option<&Text>) {
    let status = ensure_map(&mut pod["status"]);
    match node {
        Some(node) => status.insert("nominatedNodeName".to_owned(), json!(node.as_str())),
        None => status.shift_remove("nominatedNodeName"),
    };
}

fn with_condition(request: &Request<'_>, pod: &CachedObject, condition: &Condition) -> Value {
    let mut object = pod.object.to_value();
    let mut more = json!({ "lastProbeTime": Value::Null });
    if pod.meta.generation > 0 {
        more["observedGeneration"] = json!(pod.meta.generation);
    }
    conditions::set(&mut object["status"], condition, &more, request.now);
    object
}

fn event(
    request: &Request<'_>,
    about: &CachedObject,
    severity: Severity,
    reason: &str,
    message: String,
) -> Option<Write> {
    let event = EventSpec {
        component: &request.pod.scheduler,
        severity,
        reason,
        message,
    };
    record_event(request.world, about, &event, request.now)
}
