//! The state of one version of an object, by its status alone. A symptom that may pass by itself counts as progress.

use protocol::HealthState::{self, AsAsked, AtRisk, Failed, InProgress, Unknown};
use serde_json::Value;
use types::conditions;
use types::json::text;
use types::simulated_pod::is_stuck;

use super::{container_statuses, failing_condition, holds, is_at_rest, is_behind, number, symptom};
use crate::resources::{
    AUTOSCALERS, BUDGETS, CLAIMS, CRON_JOBS, DAEMON_SETS, DEPLOYMENTS, JOBS, NODES, PODS,
    STATEFUL_SETS, WORKLOADS,
};

/// The conditions and phases with which operators say that they are at work.
const BUSY: [&str; 8] = [
    "Creating",
    "Initializing",
    "Issuing",
    "Pending",
    "Progressing",
    "Provisioning",
    "Reconciling",
    "Updating",
];

pub fn state(resource: &str, object: &Value) -> HealthState {
    let status = &object["status"];
    let has_symptom = symptom(resource, object).is_some();
    match resource {
        _ if object["metadata"]["deletionTimestamp"].is_string() => InProgress,
        JOBS if holds(status, "Failed").is_some() => Failed,
        JOBS if is_at_rest(object) => AsAsked,
        JOBS => InProgress,
        CRON_JOBS if has_symptom => Failed,
        AUTOSCALERS | BUDGETS if has_symptom => AtRisk,
        PODS if status["phase"] == "Failed" || container_statuses(object).any(is_stuck) => Failed,
        CLAIMS if status["phase"] == "Lost" => Failed,
        PODS | CLAIMS if has_symptom => InProgress,
        CRON_JOBS | AUTOSCALERS | BUDGETS | PODS | CLAIMS => AsAsked,
        NODES => node(object),
        _ if WORKLOADS.contains(&resource) => match () {
            () if is_behind(resource, object) => InProgress,
            () if has_symptom && has_missed_deadline(resource, status) => Failed,
            () if has_symptom || is_rolling_out(resource, object) => InProgress,
            () => AsAsked,
        },
        _ => any_kind(resource, object, has_symptom),
    }
}

/// Only a Deployment has a deadline. A StatefulSet's condition Progressing is false after a successful Recreate.
fn has_missed_deadline(resource: &str, status: &Value) -> bool {
    let progressing = conditions::find(status, "Progressing");
    resource == DEPLOYMENTS && progressing.is_some_and(|it| it["status"] == "False")
}

/// A cordon is what somebody asked for.
fn node(node: &Value) -> HealthState {
    match failing_condition(node) {
        None if holds(&node["status"], "Ready").is_some() => AsAsked,
        Some((_, condition)) if condition["type"] != "Ready" => AtRisk,
        _ => Failed,
    }
}

/// By Kubernetes' API conventions, and by Argo CD's `status.health`.
fn any_kind(resource: &str, object: &Value, has_symptom: bool) -> HealthState {
    let status = &object["status"];
    let health = text(&status["health"]["status"]);
    let is_busy_phase = BUSY.contains(&text(&status["phase"])) || BUSY.contains(&health);
    let is_busy = is_busy_phase || BUSY.iter().any(|name| holds(status, name).is_some());
    let works = ["Ready", "Available"]
        .iter()
        .any(|name| holds(status, name).is_some());
    let is_undecided = failing_condition(object).is_some_and(|(_, it)| it["status"] == "Unknown");
    match () {
        () if is_behind(resource, object) => InProgress,
        () if holds(status, "Stalled").is_some() => Failed,
        // `Progressing` often stays true on a finished object, as on a Deployment.
        () if (is_busy && !works) || is_undecided => InProgress,
        () if has_symptom && works => AtRisk,
        () if has_symptom => Failed,
        () if health == "Unknown" => Unknown,
        () => AsAsked,
    }
}

pub(super) fn is_rolling_out(resource: &str, object: &Value) -> bool {
    let spec = &object["spec"];
    let status = &object["status"];
    let partition = number(&spec["updateStrategy"]["rollingUpdate"]["partition"]);
    let updated = number(&status["updatedReplicas"]);
    let is_unfinished = match resource {
        _ if spec["paused"] == true || spec["updateStrategy"]["type"] == "OnDelete" => {
            return false;
        }
        DEPLOYMENTS => updated < number(&status["replicas"]),
        STATEFUL_SETS => updated < number(&spec["replicas"]) - partition,
        DAEMON_SETS => {
            number(&status["updatedNumberScheduled"]) < number(&status["desiredNumberScheduled"])
        }
        _ => return false,
    };
    is_unfinished
        || number(&status["observedGeneration"]) < number(&object["metadata"]["generation"])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[rustfmt::skip]
    fn states() {
        for (resource, object, expected) in [
            (DEPLOYMENTS, "{spec: {replicas: 0}}", AsAsked),
            (DEPLOYMENTS, "{spec: {replicas: 1}}", InProgress),
            (DEPLOYMENTS, "{spec: {replicas: 1}, status: {replicas: 2, updatedReplicas: 1, availableReplicas: 2}}", InProgress),
            (DEPLOYMENTS, "{spec: {replicas: 1}, status: {conditions: [{type: Progressing, status: 'False'}]}}", Failed),
            (STATEFUL_SETS, "{spec: {replicas: 1, updateStrategy: {type: OnDelete}}, status: {availableReplicas: 1}}", AsAsked),
            (STATEFUL_SETS, "{spec: {replicas: 1, updateStrategy: {type: Recreate}}, status: {availableReplicas: 1, conditions: [{type: Progressing, status: 'True'}]}}", InProgress),
            (STATEFUL_SETS, "{spec: {replicas: 1, updateStrategy: {type: Recreate}}, status: {availableReplicas: 1, updatedReplicas: 1, conditions: [{type: Progressing, status: 'False'}]}}", AsAsked),
            (STATEFUL_SETS, "{spec: {replicas: 2, updateStrategy: {type: Recreate}}, status: {availableReplicas: 1, updatedReplicas: 2, conditions: [{type: Progressing, status: 'False'}]}}", InProgress),
            (JOBS, "{status: {active: 1}}", InProgress),
            (JOBS, "{status: {failed: 1}}", InProgress),
            (JOBS, "{spec: {suspend: true}}", AsAsked),
            (JOBS, "{status: {conditions: [{type: Complete, status: 'True'}]}}", AsAsked),
            (JOBS, "{status: {conditions: [{type: Failed, status: 'True'}]}}", Failed),
            (AUTOSCALERS, "{status: {conditions: [{type: ScalingActive, status: 'False'}]}}", AtRisk),
            (AUTOSCALERS, "{metadata: {generation: 2}, status: {observedGeneration: 1}}", AsAsked),
            (types::definition::DEFINITIONS, "{metadata: {generation: 2}, status: {conditions: [{type: StorageMigrating, status: 'False', observedGeneration: 1}]}}", AsAsked),
            (CLAIMS, "{status: {phase: Pending}}", InProgress),
            (CLAIMS, "{status: {phase: Bound, conditions: [{type: Unused, status: 'True'}]}}", AsAsked),
            (NODES, "{spec: {unschedulable: true}, status: {conditions: [{type: Ready, status: 'True'}]}}", AsAsked),
            (NODES, "{status: {conditions: [{type: Ready, status: 'True'}, {type: DiskPressure, status: 'True'}]}}", AtRisk),
            (NODES, "{status: {conditions: [{type: Ready, status: Unknown}]}}", Failed),
            ("configmaps", "{}", AsAsked),
            ("caches", "{status: {conditions: [{type: Ready, status: 'False'}]}}", Failed),
            ("caches", "{status: {conditions: [{type: Ready, status: Unknown}]}}", InProgress),
            ("caches", "{status: {conditions: [{type: Ready, status: 'False'}, {type: Issuing, status: 'True'}]}}", InProgress),
            ("caches", "{status: {conditions: [{type: Ready, status: 'True'}, {type: Progressing, status: 'True'}]}}", AsAsked),
            ("caches", "{status: {conditions: [{type: Ready, status: 'True'}, {type: Degraded, status: 'True'}]}}", AtRisk),
            ("caches", "{metadata: {generation: 2}, status: {observedGeneration: 1, phase: Failed}}", InProgress),
            ("caches", "{status: {phase: Provisioning}}", InProgress),
            ("applications", "{status: {health: {status: Degraded}}}", Failed),
            ("applications", "{status: {health: {status: Progressing}}}", InProgress),
            ("applications", "{status: {health: {status: Unknown}}}", Unknown),
        ] {
            let value = encoding::yaml::parse(object.as_bytes()).unwrap().0;
            assert_eq!(state(resource, &value), expected, "{resource}: {object}");
        }
    }
}
