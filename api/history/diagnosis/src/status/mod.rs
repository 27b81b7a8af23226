//! The health of one version of an object, by its status.

mod spans;
mod state;

pub use spans::Spans;
pub use state::state;

use protocol::Health;
use serde_json::Value;
use types::conditions;
use types::definition::DEFINITIONS;
use types::json::{items, text, values_at};

use crate::resources::{
    AUTOSCALERS, BUDGETS, CLAIMS, CRON_JOBS, DAEMON_SETS, ENDPOINTS, JOBS, NODES, PODS, WORKLOADS,
};

/// The conditions that should be true, and the health without them.
const GOOD: [(&str, Health); 12] = [
    ("Ready", Health::Down),
    ("Available", Health::Down),
    ("Established", Health::Down),
    ("Accepted", Health::Down),
    ("Programmed", Health::Down),
    ("Healthy", Health::Degraded),
    ("Synced", Health::Degraded),
    ("Reconciled", Health::Degraded),
    ("Succeeded", Health::Degraded),
    ("ResolvedRefs", Health::Degraded),
    ("AbleToScale", Health::Degraded),
    ("ScalingActive", Health::Degraded),
];
/// The ends of the names of those that should not be.
const BAD: [&str; 8] = [
    "Degraded",
    "Stalled",
    "Failed",
    "Failure",
    "Error",
    "Pressure",
    "Unavailable",
    "NotReady",
];

/// Never `Health::Healthy`, and a text for people.
pub type Symptom = (Health, String);

/// None if it is healthy.
pub fn symptom(resource: &str, object: &Value) -> Option<Symptom> {
    let status = &object["status"];
    match resource {
        PODS => pod(status),
        NODES => node(object),
        CLAIMS => (status["phase"] != "Bound").then(|| {
            (
                Health::Down,
                format!("the claim is {}", text(&status["phase"])),
            )
        }),
        ENDPOINTS => match ["addresses", "notReadyAddresses"]
            .map(|list| addresses(object, list).count())
        {
            [0, 0] => Some((Health::Down, "the Service has no endpoints".to_owned())),
            [ready, others] => share(ready as i64, (ready + others) as i64, "endpoints are ready"),
        },
        JOBS => match (holds(status, "Failed"), number(&status["failed"])) {
            (Some(failed), _) => Some((
                Health::Down,
                format!("the Job has failed: {}", report(failed)),
            )),
            (_, failed @ 1..) if holds(status, "Complete").is_none() => {
                Some((Health::Degraded, format!("{failed} of its pods failed")))
            }
            _ => None,
        },
        CRON_JOBS => {
            let has_failed = items(&status["active"]).is_empty()
                && text(&status["lastSuccessfulTime"]) < text(&status["lastScheduleTime"]);
            has_failed.then(|| (Health::Down, "its last Job has not succeeded".to_owned()))
        }
        DAEMON_SETS => share(
            number(&status["numberAvailable"]),
            number(&status["desiredNumberScheduled"]),
            "pods are available",
        ),
        BUDGETS => (number(&status["expectedPods"]) > 0
            && number(&status["disruptionsAllowed"]) == 0)
            .then(|| {
                let [healthy, needed] =
                    ["currentHealthy", "desiredHealthy"].map(|field| number(&status[field]));
                (
                    Health::Degraded,
                    format!(
                        "it allows no disruption: it needs {needed} healthy pods, and has {healthy}"
                    ),
                )
            }),
        _ if !WORKLOADS.contains(&resource) => any_kind(resource, object),
        _ => {
            let (available, wanted) = (
                number(&status["availableReplicas"]),
                number(&object["spec"]["replicas"]),
            );
            let unavailable = number(&status["unavailableReplicas"]);
            let rollout = || {
                (
                    Health::Degraded,
                    format!(
                        "the rollout waits for new pods; {available} of {wanted} pods are available"
                    ),
                )
            };
            share(available, wanted, "pods are available")
                .or_else(|| (unavailable > 0).then(rollout))
        }
    }
}

/// By Kubernetes' API conventions.
fn any_kind(resource: &str, object: &Value) -> Option<Symptom> {
    let status = &object["status"];
    if let Some((health, condition)) = failing_condition(object) {
        return Some((
            health,
            format!(
                "its condition {} is {}",
                text(&condition["type"]),
                text(&condition["status"])
            ),
        ));
    }
    if let health @ ("Degraded" | "Missing") = text(&status["health"]["status"]) {
        return Some((Health::Degraded, format!("its health is {health}")));
    }
    if status["phase"] == "Failed" || status["error"].is_object() {
        return Some((
            Health::Down,
            format!(
                "its status reports a failure. {}",
                report(status.get("error").unwrap_or(status))
            )
            .trim_end_matches(['.', ' '])
            .to_owned(),
        ));
    }
    let observed = observed_generation(resource, object)?;
    let generation = number(&object["metadata"]["generation"]);
    (observed < generation).then(|| {
        (
            Health::Degraded,
            format!("its controller has seen generation {observed}, and not {generation}"),
        )
    })
}

/// None also where an older generation is no fault: an autoscaler's follows with its next reading of the metrics, and a definition's
/// is that of its last storage migration.
fn observed_generation(resource: &str, object: &Value) -> Option<i64> {
    if [AUTOSCALERS, DEFINITIONS].contains(&resource) {
        return None;
    }

    let status = &object["status"];
    let reports = items(&status["conditions"]).iter().chain([status]);
    reports
        .filter_map(|it| it["observedGeneration"].as_i64())
        .max()
}

/// Whether its controller has not yet seen its last change.
fn is_behind(resource: &str, object: &Value) -> bool {
    let observed = observed_generation(resource, object);
    observed.is_some_and(|it| it < number(&object["metadata"]["generation"]))
}

pub fn failing_condition(object: &Value) -> Option<(Health, &Value)> {
    let all = ["status.conditions", "status.parents.conditions"]
        .map(|path| values_at(object, path))
        .concat();
    // An autoscaler whose target was scaled to zero is switched off.
    let fails = |it: &Value| {
        it["status"] != "True"
            && it["reason"] != "ScalingDisabled"
            && (it["status"] == "False" || it["type"] == "Ready")
    };
    let good = GOOD.into_iter().find_map(|(name, health)| {
        Some((
            health,
            *all.iter().find(|it| it["type"] == name && fails(it))?,
        ))
    });
    let is_bad = |it: &&Value| {
        it["status"] == "True" && BAD.iter().any(|end| text(&it["type"]).ends_with(end))
    };
    good.or_else(|| Some((Health::Degraded, all.into_iter().find(is_bad)?)))
}

/// Whether a workload or a pod is to run nothing more as it stands.
pub fn is_at_rest(object: &Value) -> bool {
    let (spec, status) = (&object["spec"], &object["status"]);
    spec["replicas"] == 0
        || spec["suspend"] == true
        || matches!(text(&status["phase"]), "Succeeded" | "Failed")
        || ["Complete", "Failed"]
            .iter()
            .any(|it| holds(status, it).is_some())
}

/// By a workload's status, a pod's, or a Service's Endpoints.
pub fn ready_pods(resource: &str, object: &Value) -> i64 {
    let status = &object["status"];
    match resource {
        PODS => i64::from(holds(status, "Ready").is_some()),
        ENDPOINTS => addresses(object, "addresses").count() as i64,
        DAEMON_SETS => number(&status["numberReady"]),
        JOBS => number(&status["ready"]),
        _ => number(&status["readyReplicas"]),
    }
}

fn share(good: i64, wanted: i64, what: &str) -> Option<Symptom> {
    let health = if good == 0 {
        Health::Down
    } else {
        Health::Degraded
    };
    (good < wanted).then(|| (health, format!("{good} of {wanted} {what}")))
}

fn pod(status: &Value) -> Option<Symptom> {
    let symptom = match text(&status["phase"]) {
        "Succeeded" => return None,
        "Failed" => "the pod has failed",
        _ if holds(status, "Ready").is_some() => return None,
        "Running" => "the pod is not ready",
        _ => "the pod has not started",
    };
    Some((Health::Down, symptom.to_owned()))
}

fn node(node: &Value) -> Option<Symptom> {
    let status = &node["status"];
    if holds(status, "Ready").is_none() {
        return Some((Health::Down, "the node is not ready".to_owned()));
    }
    let mut faults = [
        "MemoryPressure",
        "DiskPressure",
        "PIDPressure",
        "NetworkUnavailable",
    ]
    .into_iter();
    match faults.find(|name| holds(status, name).is_some()) {
        Some(name) => Some((Health::Degraded, format!("the node has {name}"))),
        None => (node["spec"]["unschedulable"] == true)
            .then(|| (Health::Degraded, "the node is cordoned".to_owned())),
    }
}

/// The condition, if it is true.
pub fn holds<'a>(status: &'a Value, name: &str) -> Option<&'a Value> {
    conditions::find(status, name).filter(|condition| condition["status"] == "True")
}

/// `reason: message` of a condition, an Event or a container's state.
pub fn report(part: &Value) -> String {
    let parts = ["reason", "message"]
        .into_iter()
        .map(|field| text(&part[field]).trim());
    Vec::from_iter(parts.filter(|part| !part.is_empty())).join(": ")
}

pub fn addresses<'a>(endpoints: &'a Value, list: &'a str) -> impl Iterator<Item = &'a Value> {
    items(&endpoints["subsets"])
        .iter()
        .flat_map(move |subset| items(&subset[list]))
}

/// Init containers first.
pub fn container_statuses(pod: &Value) -> impl Iterator<Item = &Value> {
    ["initContainerStatuses", "containerStatuses"]
        .into_iter()
        .flat_map(|list| items(&pod["status"][list]))
}

pub fn number(value: &Value) -> i64 {
    value.as_i64().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resources::DEPLOYMENTS;

    #[test]
    fn symptoms() {
        for (resource, object, expected) in [
            (DEPLOYMENTS, "{spec: {replicas: 0}}", ""),
            (
                DEPLOYMENTS,
                "{spec: {replicas: 2}}",
                "down: 0 of 2 pods are available",
            ),
            (
                DAEMON_SETS,
                "{status: {desiredNumberScheduled: 3, numberAvailable: 2}}",
                "degraded: 2 of 3 pods are available",
            ),
            (
                JOBS,
                "{status: {failed: 1, conditions: [{type: Complete, status: 'True'}]}}",
                "",
            ),
            (
                JOBS,
                "{status: {conditions: [{type: Failed, status: 'True', reason: DeadlineExceeded}]}}",
                "down: the Job has failed: DeadlineExceeded",
            ),
            (
                CRON_JOBS,
                "{status: {lastScheduleTime: '2026-01-02T00:00:00Z', lastSuccessfulTime: '2026-01-01T00:00:09Z'}}",
                "down: its last Job has not succeeded",
            ),
            (CRON_JOBS, "{status: {}}", ""),
            (
                "caches",
                "{status: {conditions: [{type: Ready, status: 'False'}]}}",
                "down: its condition Ready is False",
            ),
            (
                "caches",
                "{status: {conditions: [{type: Stalled, status: 'False'}, {type: Paused, status: 'False'}]}}",
                "",
            ),
            (
                "caches",
                "{metadata: {generation: 3}, status: {observedGeneration: 2}}",
                "degraded: its controller has seen generation 2, and not 3",
            ),
            (
                "namespaces",
                "{status: {conditions: [{type: DiscoveryFailure, status: 'True'}]}}",
                "degraded: its condition DiscoveryFailure is True",
            ),
            (
                ENDPOINTS,
                "{subsets: [{addresses: [{}], notReadyAddresses: [{}]}]}",
                "degraded: 1 of 2 endpoints are ready",
            ),
            (CLAIMS, "{status: {phase: Lost}}", "down: the claim is Lost"),
            (PODS, "{status: {phase: Succeeded}}", ""),
            (
                NODES,
                "{status: {conditions: [{type: Ready, status: Unknown}]}}",
                "down: the node is not ready",
            ),
        ] {
            let value = encoding::yaml::parse(object.as_bytes()).unwrap().0;
            let found = symptom(resource, &value).map(|(health, text)| format!("{health}: {text}"));
            assert_eq!(found.unwrap_or_default(), expected, "{object}");
        }
    }
}
