//! PodSecurityConfiguration: the standards of a namespace without labels, and the pods that no standard applies to.

use super::policy::Policy;
use crate::Attributes;
use crate::actors::user_of;
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;
use types::error::FieldError;
use types::json::{drop_nulls, text};
use types::names;

const GROUP: &str = "pod-security.admission.config.k8s.io";
const KIND: &str = "PodSecurityConfiguration";
const VERSIONS: [&str; 3] = ["v1", "v1beta1", "v1alpha1"];

/// The default is Kubernetes': every mode is privileged, and nothing is exempt.
#[derive(Clone, Debug, Default)]
pub struct PodSecurityConfig {
    pub(super) defaults: Policy,
    exemptions: Exemptions,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct Document {
    api_version: String,
    kind: String,
    defaults: BTreeMap<String, String>,
    exemptions: Exemptions,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct Exemptions {
    usernames: Vec<String>,
    namespaces: Vec<String>,
    runtime_classes: Vec<String>,
}

impl PodSecurityConfig {
    /// The error names the field at fault.
    pub fn read(mut document: Value) -> Result<Self, String> {
        drop_nulls(&mut document);
        let document = Document::deserialize(&document).map_err(|error| error.to_string())?;
        let version = document.api_version.strip_prefix(&format!("{GROUP}/"));
        if document.kind != KIND || !version.is_some_and(|version| VERSIONS.contains(&version)) {
            return Err(format!("expected apiVersion {GROUP}/v1 and kind {KIND}"));
        }
        let is_known = |name: &&String| {
            let mode = name.trim_suffix("-version");
            matches!(mode, "enforce" | "audit" | "warn")
        };
        if let Some(name) = document.defaults.keys().find(|name| !is_known(name)) {
            return Err(format!("unknown field `defaults.{name}`"));
        }
        let set = document.defaults.into_iter();
        let set = set.filter(|(_, value)| !value.is_empty());
        let mut defaults = Policy::of_defaults(&set.collect());
        let mut errors = std::mem::take(&mut defaults.errors);
        let exemptions = document.exemptions;
        errors.extend(exemptions.errors());
        if !errors.is_empty() {
            return Err(Vec::from_iter(errors.iter().map(ToString::to_string)).join(", "));
        }
        Ok(Self {
            defaults,
            exemptions,
        })
    }

    /// Why the pod or template is exempt, in the words of the audit annotation.
    pub(super) fn exemption(&self, request: &Attributes, pod: &Value) -> Option<&'static str> {
        let is_user = |name: &String| match request.requester {
            Some(requester) => requester.user().name == *name,
            None => user_of(request.actor).name == *name,
        };
        if self.exempts_namespace(&request.key.namespace) {
            Some("namespace")
        } else if self.exemptions.usernames.iter().any(is_user) {
            Some("user")
        } else {
            self.exempts_runtime_class(pod).then_some("runtimeClass")
        }
    }

    pub(super) fn exempts_namespace(&self, name: &str) -> bool {
        self.exemptions.namespaces.iter().any(|one| one == name)
    }

    pub(super) fn exempts_runtime_class(&self, pod: &Value) -> bool {
        let name = text(&pod["spec"]["runtimeClassName"]);
        self.exemptions
            .runtime_classes
            .iter()
            .any(|one| one == name)
    }
}

impl Exemptions {
    fn errors(&self) -> Vec<FieldError> {
        let mut errors = Vec::new();
        for (field, list) in [
            ("namespaces", &self.namespaces),
            ("runtimeClasses", &self.runtime_classes),
            ("usernames", &self.usernames),
        ] {
            for (index, name) in list.iter().enumerate() {
                let path = format!("exemptions.{field}[{index}]");
                let faults = match field {
                    "namespaces" => names::label(name),
                    "runtimeClasses" => names::subdomain(name),
                    _ if name.is_empty() => vec!["username must not be empty".to_owned()],
                    _ => Vec::new(),
                };
                if !faults.is_empty() {
                    errors.push(FieldError::invalid(path, name.as_str(), faults.join(", ")));
                } else if list[..index].contains(name) {
                    errors.push(FieldError::duplicate(path, name.as_str()));
                }
            }
        }
        errors
    }
}
