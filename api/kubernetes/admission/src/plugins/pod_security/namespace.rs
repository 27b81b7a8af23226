//! Validates a namespace's Pod Security labels, and warns about the existing pods that a stricter level would refuse.

use super::policy::{Level, PREFIX, Policy, Standard};
use super::{PODS, PodSecurityConfig, violations};
use crate::{Attributes, Origin, Overlay};
use kinds::kind::Checked;
use serde_json::Value;
use std::collections::BTreeMap;
use types::error::StatusError;

/// The existing pods that are checked when a namespace's level is raised.
const MAX_EXISTING_PODS: usize = 3_000;

/// Returns the warnings.
pub(super) fn check(
    config: &PodSecurityConfig,
    request: &Attributes,
    namespace: &Value,
    cluster: &Overlay,
) -> Checked<Vec<String>> {
    let (name, policy) = (&request.key.name, Policy::of(namespace, &config.defaults));
    let before = request.old.map(|old| Policy::of(old, &config.defaults));
    let had_errors = |before: &Policy| before.errors == policy.errors;
    if !policy.errors.is_empty() && !before.as_ref().is_some_and(had_errors) {
        return Err(StatusError::invalid("", "Namespace", name, policy.errors));
    }
    let standard = policy.enforce;
    let is_stricter = before.as_ref().is_some_and(|Policy { enforce, .. }| {
        standard.level != Level::Privileged
            && (enforce.minor != standard.minor || enforce.level < standard.level)
    });
    Ok(if request.origin != Origin::Client {
        Vec::new()
    } else if config.exempts_namespace(name) && (is_stricter || before.is_none()) {
        Vec::from_iter(ignored_labels(config, name, namespace, &policy))
    } else if is_stricter {
        existing_violations(config, name, standard, cluster)
    } else {
        Vec::new()
    })
}

/// The warning for an exempt namespace whose labels ask for more than the defaults.
fn ignored_labels(
    config: &PodSecurityConfig,
    name: &str,
    namespace: &Value,
    policy: &Policy,
) -> Option<String> {
    let has = |label: String| !namespace["metadata"]["labels"][label].is_null();
    let modes = policy.modes().into_iter().filter(|(mode, standard)| {
        standard.level != Level::Privileged
            && (has(format!("{PREFIX}{mode}")) || has(format!("{PREFIX}{mode}-version")))
    });
    let modes = Vec::from_iter(modes.map(|(mode, standard)| format!("{mode}={standard}")));
    (!modes.is_empty() && policy.modes() != config.defaults.modes()).then(|| {
        format!(
            "namespace \"{name}\" is exempt from Pod Security, and the policy ({}) will be ignored",
            modes.join(", ")
        )
    })
}

/// The warnings for a namespace whose enforced standard has become stricter.
fn existing_violations(
    config: &PodSecurityConfig,
    name: &str,
    standard: Standard,
    cluster: &Overlay,
) -> Vec<String> {
    // For each list of reasons, the first pod and how many others.
    let mut groups: BTreeMap<String, (&str, usize)> = BTreeMap::new();
    for pod in cluster.list(PODS, name).take(MAX_EXISTING_PODS) {
        let value = pod.to_value();
        let reasons = Vec::from_iter(violations(standard, &value).iter().map(|one| one.reason));
        if !reasons.is_empty() && !config.exempts_runtime_class(&value) {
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
