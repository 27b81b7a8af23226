//! Decides from the status of a pod's disruption budget, and from the budget's other pods, whether the pod may be evicted.

use crate::kind::Checked;
use crate::resources::core::pod::workload::count;
use eventstore::{Expectation, Expected, Object};
use serde::Deserialize;
use serde_json::{Value, json};
use types::conditions::{self, Condition};
use types::error::StatusError;
use types::json::{entries, items, text};
use types::selector::LabelSelector;

/// Evictions that a budget may record before its controller has seen their pods go.
const DISRUPTED_PODS_MAX: usize = 2000;
/// Healthy pods beyond this many are counted, but not expected unchanged, to bound the proposal.
const EXPECTED_PODS_MAX: usize = 1_000;
const RETRY_AFTER_S: u32 = 10;
const ALLOWED: &str = "DisruptionAllowed";

/// The budget with this eviction recorded in its status, or None if the eviction is free. `budgets` are those of the pod's namespace.
pub fn charge(
    pod: &Value,
    budgets: impl Iterator<Item = Value>,
    now: &str,
) -> Checked<Option<Value>> {
    let is_exempt = matches!(
        text(&pod["status"]["phase"]),
        "Pending" | "Succeeded" | "Failed"
    );
    if is_exempt || !pod["metadata"]["deletionTimestamp"].is_null() {
        return Ok(None);
    }
    let mut matching = budgets.filter(|budget| {
        let selector = LabelSelector::from_object(Some(&budget["spec"]["selector"]));
        selector.is_ok_and(|selector| selector.matches(&pod["metadata"]["labels"]))
    });
    let Some(mut budget) = matching.next() else {
        return Ok(None);
    };
    if matching.next().is_some() {
        return Err(StatusError::unknown(
            "This pod has more than one PodDisruptionBudget, which the eviction subresource does not support.",
        ));
    }
    if !is_ready(&pod["status"]["conditions"]) && allows_unhealthy(&budget) {
        return Ok(None);
    }
    check(&budget)?;
    let status = &mut budget["status"];
    let left = count(&status["disruptionsAllowed"]) - 1;
    status["disruptionsAllowed"] = json!(left);
    status["disruptedPods"][text(&pod["metadata"]["name"])] = json!(now);
    if left == 0 {
        let exhausted = Condition::new(ALLOWED, "False", "InsufficientPods", "");
        let extra = json!({"observedGeneration": status["observedGeneration"], "message": ""});
        conditions::set(status, &exhausted, &extra, now);
    }
    Ok(Some(budget))
}

/// A budget's status can be a moment behind its pods. So this finds the healthy pods that the budget needs among `others`, the
/// namespace's pods without the evicted one, and returns the expectations that they stay as they are.
pub fn remaining_pods<'a>(
    budget: &Value,
    evicted: &Value,
    others: impl Iterator<Item = &'a Object>,
) -> Checked<Vec<Expectation>> {
    #[derive(Default, Deserialize)]
    #[serde(default)]
    struct Pod {
        metadata: Part,
        status: Part,
    }
    #[derive(Default, Deserialize)]
    #[serde(default)]
    struct Part {
        labels: Value,
        conditions: Value,
    }
    let selector = LabelSelector::from_object(Some(&budget["spec"]["selector"]));
    let selector = selector.map_err(|error| StatusError::internal(&error.to_string()))?;
    let is_healthy = |pod: &&Object| {
        !pod.is_terminating()
            && serde_json::from_slice(&pod.bytes).is_ok_and(|pod: Pod| {
                selector.matches(&pod.metadata.labels) && is_ready(&pod.status.conditions)
            })
    };
    let [_, desired] = health(budget);
    let needed = usize::try_from(desired).unwrap_or(0);
    let healthy = Vec::from_iter(others.filter(is_healthy).take(needed));
    if healthy.len() < needed {
        let current = healthy.len() + usize::from(is_ready(&evicted["status"]["conditions"]));
        let why = format!("needs {desired} healthy pods and has {current} currently");
        return Err(violation(text(&budget["metadata"]["name"]), &why, 0));
    }
    let unchanged = healthy.iter().map(|pod| Expectation {
        key: pod.key.clone(),
        is: Expected::Revision(pod.revision()),
    });
    Ok(unchanged.take(EXPECTED_PODS_MAX).collect())
}

fn is_ready(conditions: &Value) -> bool {
    let mut conditions = items(conditions).iter();
    conditions.any(|condition| condition["type"] == "Ready" && condition["status"] == "True")
}

/// The pod with the condition that tells its owner why it is deleted. None if it has the condition already.
pub fn with_disruption_target(mut pod: Value, now: &str) -> Option<Value> {
    let target = Condition::new(
        "DisruptionTarget",
        "True",
        "EvictionByEvictionAPI",
        "Eviction API: evicting",
    );
    conditions::set(
        &mut pod["status"],
        &target,
        &json!({"lastProbeTime": null}),
        now,
    )
    .then_some(pod)
}

fn health(budget: &Value) -> [i64; 2] {
    ["currentHealthy", "desiredHealthy"].map(|field| count(&budget["status"][field]))
}

fn allows_unhealthy(budget: &Value) -> bool {
    let [current, desired] = health(budget);
    budget["spec"]["unhealthyPodEvictionPolicy"] == "AlwaysAllow"
        || (current >= desired && desired > 0)
}

fn check(budget: &Value) -> Checked<()> {
    let (name, status) = (text(&budget["metadata"]["name"]), &budget["status"]);
    if count(&status["observedGeneration"]) < count(&budget["metadata"]["generation"]) {
        return Err(violation(
            name,
            "is still being processed by the server.",
            RETRY_AFTER_S,
        ));
    }
    if entries(&status["disruptedPods"]).count() > DISRUPTED_PODS_MAX {
        let why = "DisruptedPods map too big - too many evictions not confirmed by PDB controller";
        return Err(StatusError::forbidden(
            "policy",
            "poddisruptionbudget",
            name,
            why,
        ));
    }
    if count(&status["disruptionsAllowed"]) > 0 {
        return Ok(());
    }
    let [current, desired] = health(budget);
    let condition =
        conditions::find(status, ALLOWED).filter(|condition| condition["status"] == "False");
    let explanation =
        condition.map(|condition| (text(&condition["reason"]), text(&condition["message"])));
    let refusal = "does not allow evicting pods currently";
    let why = match explanation.filter(|(_, message)| !message.is_empty()) {
        Some(("SyncFailed", message)) => format!("{refusal} because it failed sync: {message}"),
        _ if current <= desired => {
            format!("needs {desired} healthy pods and has {current} currently")
        }
        Some((reason, message)) => format!("{refusal} ({reason}): {message}"),
        None => refusal.to_owned(),
    };
    Err(violation(name, &why, 0))
}

fn violation(budget: &str, why: &str, retry_after_s: u32) -> StatusError {
    let mut error = StatusError::too_many_requests(
        "Cannot evict pod as it would violate the pod's disruption budget.",
        retry_after_s,
    );
    error.details["causes"] = json!([{"reason": "DisruptionBudget", "message": format!("The disruption budget {budget} {why}")}]);
    error
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resources::cases::patched;

    #[test]
    fn budgets_allow_charge_or_refuse() {
        let pod = json!({"metadata": {"name": "p", "labels": {"app": "a"}}, "status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}});
        let budget = json!({"metadata": {"name": "b", "generation": 1}, "spec": {"selector": {}}, "status": {"observedGeneration": 1, "currentHealthy": 1, "desiredHealthy": 1}});
        let unready = r#"{"status": {"conditions": null}}"#;
        // A patch of the pod, a patch for each budget, and the outcome.
        let rows: &[(&str, &[&str], &str)] = &[
            ("{}", &[], "free"),
            (
                "{}",
                &["{}"],
                "429 The disruption budget b needs 1 healthy pods and has 1 currently",
            ),
            ("{}", &[r#"{"spec": {"selector": null}}"#], "free"),
            (
                "{}",
                &[r#"{"status": {"disruptionsAllowed": 2}}"#],
                r#"1 {"p":"now"} null"#,
            ),
            (
                "{}",
                &[r#"{"status": {"disruptionsAllowed": 1}}"#],
                r#"0 {"p":"now"} "InsufficientPods""#,
            ),
            (
                "{}",
                &[r#"{"metadata": {"generation": 2}, "status": {"disruptionsAllowed": 1}}"#],
                "429 The disruption budget b is still being processed by the server.",
            ),
            ("{}", &["{}", "{}"], "500 "),
            (r#"{"status": {"phase": "Pending"}}"#, &["{}"], "free"),
            (
                r#"{"metadata": {"deletionTimestamp": "t"}}"#,
                &["{}"],
                "free",
            ),
            (unready, &["{}"], "free"),
            (
                unready,
                &[r#"{"status": {"currentHealthy": 0}}"#],
                "429 The disruption budget b needs 1 healthy pods and has 0 currently",
            ),
            (
                unready,
                &[
                    r#"{"spec": {"unhealthyPodEvictionPolicy": "AlwaysAllow"}, "status": {"currentHealthy": 0}}"#,
                ],
                "free",
            ),
        ];
        for (pod_patch, budgets, expected) in rows {
            let all = budgets.iter().map(|patch| patched(&budget, patch));
            let found = match charge(&patched(&pod, pod_patch), all, "now") {
                Ok(None) => "free".to_owned(),
                Ok(Some(budget)) => {
                    let status = &budget["status"];
                    format!(
                        "{} {} {}",
                        status["disruptionsAllowed"],
                        status["disruptedPods"],
                        status["conditions"][0]["reason"]
                    )
                }
                Err(error) => format!(
                    "{} {}",
                    error.code,
                    text(&error.details["causes"][0]["message"])
                ),
            };
            assert_eq!(found, *expected, "{pod_patch} {budgets:?}");
        }
    }
}
