//! The health of one version of an object, by its status.

use protocol::Health;
use serde_json::Value;
use types::conditions;
use types::json::{items, text};

pub(crate) const PODS: &str = "pods";
pub(crate) const NODES: &str = "nodes";
pub(crate) const CLAIMS: &str = "persistentvolumeclaims";
/// They stand for the health of the Service of the same name.
pub(crate) const ENDPOINTS: &str = "endpoints";
pub(crate) const DEPLOYMENTS: &str = "apps/deployments";
pub(crate) const REPLICA_SETS: &str = "apps/replicasets";
pub(crate) const DAEMON_SETS: &str = "apps/daemonsets";
pub(crate) const JOBS: &str = "batch/jobs";
pub(crate) const CRON_JOBS: &str = "batch/cronjobs";
pub(crate) const WORKLOADS: [&str; 7] = [
    DAEMON_SETS,
    DEPLOYMENTS,
    REPLICA_SETS,
    "apps/statefulsets",
    CRON_JOBS,
    JOBS,
    "replicationcontrollers",
];

/// Never `Health::Healthy`, and a text for people.
pub(crate) type Symptom = (Health, String);

/// None if it is healthy.
pub(crate) fn symptom(resource: &str, object: &Value) -> Option<Symptom> {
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
pub(crate) fn holds<'a>(status: &'a Value, name: &str) -> Option<&'a Value> {
    conditions::find(status, name).filter(|condition| condition["status"] == "True")
}

/// `reason: message` of a condition, an Event or a container's state.
pub(crate) fn report(part: &Value) -> String {
    let parts = ["reason", "message"]
        .into_iter()
        .map(|field| text(&part[field]).trim());
    Vec::from_iter(parts.filter(|part| !part.is_empty())).join(": ")
}

pub(crate) fn addresses<'a>(
    endpoints: &'a Value,
    list: &'a str,
) -> impl Iterator<Item = &'a Value> {
    items(&endpoints["subsets"])
        .iter()
        .flat_map(move |subset| items(&subset[list]))
}

/// Init containers first.
pub(crate) fn container_statuses(pod: &Value) -> impl Iterator<Item = &Value> {
    ["initContainerStatuses", "containerStatuses"]
        .into_iter()
        .flat_map(|list| items(&pod["status"][list]))
}

pub(crate) fn number(value: &Value) -> i64 {
    value.as_i64().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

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
