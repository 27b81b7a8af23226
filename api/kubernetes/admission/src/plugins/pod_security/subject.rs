//! A pod under examination, and the parts from which a violation's message is made.

use super::policy::{Level, Standard};
use serde_json::Value;
use std::collections::BTreeSet;
use types::json::{items, text};

pub(super) const CONTAINER_LISTS: [&str; 3] =
    ["initContainers", "containers", "ephemeralContainers"];

pub(super) type Check = fn(&Subject) -> Option<Violation>;

pub(super) struct Violation {
    pub reason: &'static str,
    pub detail: String,
}

/// A pod or a pod template.
pub(super) struct Subject<'a> {
    pub annotations: &'a Value,
    pub spec: &'a Value,
    standard: Standard,
}

/// Where a check found forbidden values.
#[derive(Default)]
pub(super) struct Findings {
    /// In the pod's own security context.
    pub in_pod: bool,
    pub containers: Vec<String>,
    pub values: BTreeSet<String>,
}

impl<'a> Subject<'a> {
    pub fn new(pod: &'a Value, standard: Standard) -> Self {
        Self {
            annotations: &pod["metadata"]["annotations"],
            spec: &pod["spec"],
            standard,
        }
    }

    /// Whether the standard is that of Kubernetes 1.`minor` or later.
    pub fn since(&self, minor: u32) -> bool {
        self.standard.minor.is_none_or(|own| own >= minor)
    }

    pub fn is_restricted(&self) -> bool {
        self.standard.level == Level::Restricted
    }

    /// Windows has none of Linux's controls, which the standard allows for since 1.25.
    pub fn is_exempt_as_windows(&self) -> bool {
        self.since(25) && self.spec["os"]["name"] == "windows"
    }

    /// Root in a user namespace is not root on the host, which the standard allows for since 1.35.
    pub fn is_exempt_by_user_namespace(&self) -> bool {
        self.since(35) && self.spec["hostUsers"] == false
    }

    pub fn containers(&self) -> impl Iterator<Item = &'a Value> {
        CONTAINER_LISTS
            .iter()
            .flat_map(|list| items(&self.spec[list]))
    }

    /// `forbidden` returns the forbidden values of a container.
    pub fn find(&self, forbidden: &dyn Fn(&Value) -> Vec<String>) -> Findings {
        let mut found = Findings::default();
        for container in self.containers() {
            let values = forbidden(container);
            if !values.is_empty() {
                found.containers.push(text(&container["name"]).to_owned());
                found.values.extend(values);
            }
        }
        found
    }

    /// The containers whose security context has a forbidden value, or none, at this JSON pointer.
    pub fn find_in_containers(
        &self,
        pointer: &str,
        is_forbidden: &dyn Fn(&Value) -> bool,
    ) -> Findings {
        self.find(&|container| Vec::from_iter(setting(container, pointer, is_forbidden)))
    }

    /// The same for a setting that the pod has too.
    pub fn find_anywhere(&self, pointer: &str, is_forbidden: &dyn Fn(&Value) -> bool) -> Findings {
        let mut found = self.find_in_containers(pointer, is_forbidden);
        let own = setting(self.spec, pointer, is_forbidden);
        found.in_pod = own.is_some();
        found.values.extend(own);
        found
    }
}

fn setting(holder: &Value, pointer: &str, is_forbidden: &dyn Fn(&Value) -> bool) -> Option<String> {
    let value = holder["securityContext"]
        .pointer(pointer)
        .unwrap_or(&Value::Null);
    is_forbidden(value).then(|| text(value).to_owned())
}

impl Findings {
    pub fn is_empty(&self) -> bool {
        !self.in_pod && self.containers.is_empty()
    }

    /// `pod and containers "a", "b"`.
    pub fn places(&self) -> String {
        let containers =
            (!self.containers.is_empty()).then(|| named("container", &self.containers));
        let pod = self.in_pod.then(|| "pod".to_owned());
        Vec::from_iter(pod.into_iter().chain(containers)).join(" and ")
    }

    /// The violation, if anything was found: the places, then `complaint`.
    pub fn report(&self, reason: &'static str, complaint: &str) -> Option<Violation> {
        (!self.is_empty()).then(|| Violation {
            reason,
            detail: format!("{} {complaint}", self.places()),
        })
    }

    pub fn quoted_values(&self) -> String {
        quoted(&Vec::from_iter(self.values.iter().cloned()))
    }
}

/// `"a", "b"`.
pub(super) fn quoted(names: &[String]) -> String {
    format!("\"{}\"", names.join("\", \""))
}

/// `volumes "a", "b"`.
pub(super) fn named(noun: &str, names: &[String]) -> String {
    format!("{} {}", counted(noun, names.len()), quoted(names))
}

pub(super) fn counted(noun: &str, count: usize) -> String {
    format!("{noun}{}", if count == 1 { "" } else { "s" })
}

/// The verb for this many subjects.
pub(super) fn uses(count: usize) -> &'static str {
    if count == 1 { "uses" } else { "use" }
}

/// The violation whose detail is this list, unless it is empty.
pub(super) fn listing(reason: &'static str, list: &[String], separator: &str) -> Option<Violation> {
    (!list.is_empty()).then(|| Violation {
        reason,
        detail: list.join(separator),
    })
}
