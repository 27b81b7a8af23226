//! PodSecurity (KEP-2579): a namespace's labels choose a Pod Security Standard. Pods that violate it are refused or warned about, and so
//! are the templates of workloads, which are never refused.

mod baseline;
mod policy;
mod restricted;
mod subject;

use super::{Attributes, Effects, Origin, Overlay, Plugin, Verb};
use crate::error::StatusError;
use crate::kind::Checked;
use eventstore::Key;
use policy::{Level, Policy, Standard};
use serde_json::Value;
use std::collections::BTreeMap;
use subject::{Subject, Violation};
use types::json::items;

const PODS: &str = "pods";
const NAMESPACES: &str = "namespaces";
/// The existing pods that are checked when a namespace's level is raised.
const MAX_EXISTING_PODS: usize = 3_000;

pub(super) struct PodSecurity;

impl Plugin for PodSecurity {
    fn handles(&self, request: &Attributes) -> bool {
        let is_relevant = match &*request.key.resource {
            PODS => !matches!(request.subresource, "status" | "binding"),
            // A status write can change the labels too.
            NAMESPACES => true,
            resource => template_path(resource).is_some() && request.subresource.is_empty(),
        };
        is_relevant && request.verb != Verb::Delete
    }

    fn validate(
        &self,
        request: &Attributes,
        object: &Value,
        cluster: &Overlay,
        effects: &mut Effects,
    ) -> Checked<()> {
        enforce(request, object, cluster)?;
        if request.origin == Origin::Client {
            effects.warnings.extend(warnings(request, object, cluster));
        }
        Ok(())
    }
}

fn enforce(request: &Attributes, object: &Value, cluster: &Overlay) -> Checked<()> {
    match &*request.key.resource {
        NAMESPACES => {
            let errors = Policy::of(object).errors;
            if errors.is_empty()
                || request
                    .old
                    .is_some_and(|old| Policy::of(old).errors == errors)
            {
                return Ok(());
            }
            Err(StatusError::invalid(
                "",
                "Namespace",
                &request.key.name,
                errors,
            ))
        }
        PODS if is_significant(request, object) => {
            let standard = policy_for(request, cluster).enforce;
            match describe(standard, object) {
                Some(found) => Err(request.forbidden(&format!("violates {found}"))),
                None => Ok(()),
            }
        }
        _ => Ok(()),
    }
}

fn warnings(request: &Attributes, object: &Value, cluster: &Overlay) -> Vec<String> {
    let pod = match &*request.key.resource {
        NAMESPACES => return existing_violations(request, object, cluster),
        PODS => Some(object).filter(|pod| is_significant(request, pod)),
        resource => template_path(resource).and_then(|path| object.pointer(path)),
    };
    let found = pod.and_then(|pod| describe(policy_for(request, cluster).warn, pod));
    Vec::from_iter(found.map(|found| format!("would violate {found}")))
}

fn template_path(resource: &str) -> Option<&'static str> {
    match resource {
        "podtemplates" => Some("/template"),
        "batch/cronjobs" => Some("/spec/jobTemplate/spec/template"),
        "replicationcontrollers"
        | "apps/replicasets"
        | "apps/deployments"
        | "apps/statefulsets"
        | "apps/daemonsets"
        | "batch/jobs" => Some("/spec/template"),
        _ => None,
    }
}

fn policy_for(request: &Attributes, cluster: &Overlay) -> Policy {
    let namespace = cluster.get(&Key::namespace_object(request.key.namespace.clone()));
    Policy::of(
        &namespace
            .map(|namespace| namespace.to_value())
            .unwrap_or_default(),
    )
}

/// A create, or an update that runs new code. Other updates stay possible for a pod that is older than its namespace's policy.
fn is_significant(request: &Attributes, pod: &Value) -> bool {
    fn images<'a>(pod: &'a Value, list: &str) -> impl Iterator<Item = &'a Value> + use<'a> {
        items(&pod["spec"][list]).iter().map(|one| &one["image"])
    }
    let mut lists = subject::CONTAINER_LISTS.iter();
    request
        .old
        .is_none_or(|old| lists.any(|list| !images(pod, list).eq(images(old, list))))
}

/// In the order in which Kubernetes lists them.
fn violations(standard: Standard, pod: &Value) -> Vec<Violation> {
    if standard.level == Level::Privileged {
        return Vec::new();
    }
    let subject = Subject::new(pod, standard);
    let mut checks = baseline::CHECKS.to_vec();
    if standard.level == Level::Restricted {
        checks.extend(restricted::CHECKS);
    }
    checks.iter().filter_map(|check| check(&subject)).collect()
}

fn describe(standard: Standard, pod: &Value) -> Option<String> {
    let found = violations(standard, pod).into_iter();
    let found = Vec::from_iter(found.map(|one| format!("{} ({})", one.reason, one.detail)));
    (!found.is_empty()).then(|| format!("PodSecurity \"{standard}\": {}", found.join(", ")))
}

/// The warnings for a namespace whose enforced standard may have become stricter.
fn existing_violations(request: &Attributes, namespace: &Value, cluster: &Overlay) -> Vec<String> {
    let (standard, name) = (Policy::of(namespace).enforce, &request.key.name);
    let was_as_strict = request.old.is_none_or(|old| {
        let before = Policy::of(old).enforce;
        before.minor == standard.minor && before.level >= standard.level
    });
    if was_as_strict || standard.level == Level::Privileged {
        return Vec::new();
    }
    // For each list of reasons, the first pod and how many others.
    let mut groups: BTreeMap<String, (&str, usize)> = BTreeMap::new();
    for pod in cluster.list(PODS, name).take(MAX_EXISTING_PODS) {
        let reasons = Vec::from_iter(
            violations(standard, &pod.to_value())
                .iter()
                .map(|one| one.reason),
        );
        if !reasons.is_empty() {
            let group = groups.entry(reasons.join(", "));
            group
                .and_modify(|(_, others)| *others += 1)
                .or_insert((&pod.key.name, 0));
        }
    }
    let mut warnings = Vec::new();
    let total = cluster.list(PODS, name).count();
    if total > MAX_EXISTING_PODS {
        warnings.push(format!(
            "new PodSecurity enforce level only checked against the first {MAX_EXISTING_PODS} of {total} existing pods"
        ));
    }
    if !groups.is_empty() {
        warnings.push(format!(
            "existing pods in namespace \"{name}\" violate the new PodSecurity enforce level \"{standard}\""
        ));
    }
    let mut lines = Vec::from_iter(groups.iter().map(|(reasons, (pod, others))| match others {
        0 => format!("{pod}: {reasons}"),
        1 => format!("{pod} (and 1 other pod): {reasons}"),
        _ => format!("{pod} (and {others} other pods): {reasons}"),
    }));
    lines.sort();
    warnings.extend(lines);
    warnings
}
