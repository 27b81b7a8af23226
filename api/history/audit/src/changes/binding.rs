//! The role and the subjects of a binding, for the rows of its changes.

use admission::rbac::{CLUSTER_ROLE_BINDINGS, ROLE_BINDINGS};
use eventstore::Key;
use protocol::BindingSummary;
use serde_json::Value;
use types::json::{items, text};

pub(super) fn is_binding(resource: &str) -> bool {
    resource == ROLE_BINDINGS || resource == CLUSTER_ROLE_BINDINGS
}

pub(super) fn summary(key: &Key, binding: &Value) -> BindingSummary {
    let subjects = items(&binding["subjects"]).iter().map(|subject| {
        let (kind, name) = (text(&subject["kind"]), text(&subject["name"]));
        match (kind, text(&subject["namespace"])) {
            ("ServiceAccount", "") => format!("{kind}/{}/{name}", key.namespace),
            ("ServiceAccount", namespace) => format!("{kind}/{namespace}/{name}"),
            _ => format!("{kind}/{name}"),
        }
    });
    let role = &binding["roleRef"];
    BindingSummary {
        role: format!("{}/{}", text(&role["kind"]), text(&role["name"])),
        subjects: subjects.collect(),
    }
}
