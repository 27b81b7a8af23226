//! PodSecurity (KEP-2579): a namespace's labels choose a Pod Security Standard. Pods that violate it are refused, audited or warned about,
//! and so are the templates of workloads, which are never refused.

mod baseline;
mod config;
mod namespace;
mod policy;
mod restricted;
mod subject;

pub use config::PodSecurityConfig;

use crate::{Attributes, Effects, Origin, Overlay, Plugin, Verb};
use eventstore::Key;
use kinds::kind::Checked;
use kinds::resources::core::pod::workload::template_path;
use policy::{Level, PREFIX, Policy, Standard};
use serde_json::Value;
use subject::{Subject, Violation};
use types::json::items;

const PODS: &str = "pods";
const NAMESPACES: &str = "namespaces";

pub(super) struct PodSecurity(pub PodSecurityConfig);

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
        let warnings = match &*request.key.resource {
            NAMESPACES => namespace::check(&self.0, request, object, cluster)?,
            PODS if is_significant(request, object) => self.check(request, object, cluster)?,
            resource => match template_path(resource).and_then(|path| object.pointer(path)) {
                // Nobody reads the warnings or the annotations of other writers.
                Some(template) if request.origin == Origin::Client => {
                    self.check(request, template, cluster)?
                }
                _ => Vec::new(),
            },
        };
        if request.origin == Origin::Client {
            effects.warnings.extend(warnings);
        }
        Ok(())
    }
}

impl PodSecurity {
    /// `pod` is a pod or a template. Returns the warnings.
    fn check(&self, request: &Attributes, pod: &Value, cluster: &Overlay) -> Checked<Vec<String>> {
        let annotate = |key: &str, value: &dyn Fn() -> Option<String>| {
            if let Some(requester) = request.requester
                && let Some(value) = value()
            {
                requester.annotate(&format!("{PREFIX}{key}"), value);
            }
        };
        if let Some(reason) = self.0.exemption(request, pod) {
            annotate("exempt", &|| Some(reason.to_owned()));
            return Ok(Vec::new());
        }
        let namespace = cluster.get(&Key::namespace_object(request.key.namespace.clone()));
        let namespace = namespace.map(|namespace| namespace.to_value());
        let policy = Policy::of(&namespace.unwrap_or_default(), &self.0.defaults);
        let would_violate = |standard| Some(format!("would violate {}", describe(standard, pod)?));
        annotate("error", &|| {
            let errors = Vec::from_iter(policy.errors.iter().map(ToString::to_string));
            (!errors.is_empty()).then(|| format!("Failed to parse policy: {}", errors.join(", ")))
        });
        annotate("audit-violations", &|| would_violate(policy.audit));
        if request.key.resource == PODS {
            annotate("enforce-policy", &|| Some(policy.enforce.to_string()));
            if let Some(found) = describe(policy.enforce, pod) {
                return Err(request.forbidden(&format!("violates {found}")).by(
                    "namespaces",
                    "",
                    &request.key.namespace,
                ));
            }
        }
        Ok(match request.origin {
            Origin::Client => Vec::from_iter(would_violate(policy.warn)),
            _ => Vec::new(),
        })
    }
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
