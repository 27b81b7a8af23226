//! `spec.podFailurePolicy`: the first rule that matches a failed pod's exit codes or conditions decides what its failure means.

use super::pod::{Details, Failure, JobPod};
use types::k8s_openapi::api::batch::v1::{JobSpec, PodFailurePolicyRule};

pub fn action(spec: &JobSpec, pod: &JobPod) -> Failure {
    let Some(policy) = &spec.pod_failure_policy else {
        return Failure::Count;
    };
    let (details, key) = (pod.details(), &pod.cached.object.key);
    let name = format!("{}/{}", key.namespace, key.name);
    for (number, rule) in policy.rules.iter().enumerate() {
        let Some(cause) = matching_exit_code(rule, &details, &name)
            .or_else(|| matching_condition(rule, &details, &name))
        else {
            continue;
        };
        return match rule.action.as_str() {
            "Ignore" => Failure::Ignore,
            "FailIndex" => Failure::FailIndex,
            "FailJob" => Failure::FailJob {
                message: format!("{cause} matching FailJob rule at index {number}"),
            },
            _ => Failure::Count,
        };
    }
    Failure::Count
}

/// The exit code 0 never matches, not even with `NotIn`.
fn matching_exit_code(rule: &PodFailurePolicyRule, details: &Details, pod: &str) -> Option<String> {
    let wanted = rule.on_exit_codes.as_ref()?;
    details.containers().find_map(|container| {
        let (name, code) = (
            &container.name,
            container.state.terminated.as_ref()?.exit_code,
        );
        let matches = code != 0
            && wanted.container_name.iter().all(|wanted| wanted == name)
            && wanted.values.contains(&code) == (wanted.operator == "In");
        matches.then(|| format!("Container {name} for pod {pod} failed with exit code {code}"))
    })
}

fn matching_condition(rule: &PodFailurePolicyRule, details: &Details, pod: &str) -> Option<String> {
    let patterns = rule.on_pod_conditions.as_ref()?;
    let condition = details.conditions.iter().find(|condition| {
        patterns.iter().any(|pattern| {
            condition.name == pattern.type_
                && condition.status == pattern.status.as_deref().unwrap_or("True")
        })
    })?;
    Some(format!("Pod {pod} has condition {}", condition.name))
}
