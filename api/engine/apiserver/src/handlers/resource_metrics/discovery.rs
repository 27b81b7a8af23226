//! The entries of `metrics.k8s.io` in the discovery documents.

use super::{GROUP, VERSIONS, is_for};
use kinds::catalog::Catalog;
use serde_json::{Value, json};
use types::json::{ensure_list, items};

/// The plural, the kind, and whether it is namespaced.
const RESOURCES: [(&str, &str, bool); 2] = [
    ("nodes", "NodeMetrics", false),
    ("pods", "PodMetrics", true),
];
const VERBS: [&str; 2] = ["get", "list"];

/// `/apis` in either form, with the group between the built-in and the custom ones.
pub(crate) fn with_group(catalog: &Catalog, document: &Value) -> Value {
    let mut document = document.clone();
    if is_for(catalog, GROUP) {
        let (field, entry) = if document["kind"] == "APIGroupList" {
            ("groups", group_entry())
        } else {
            ("items", aggregated_entry())
        };
        let builtin = items(&Catalog::builtin().discovery().groups()["groups"]).len();
        let groups = ensure_list(&mut document[field]);
        groups.insert(builtin.min(groups.len()), entry);
    }
    document
}

/// The document at `/apis/metrics.k8s.io/` followed by `path`.
pub(crate) fn document(path: &[&str]) -> Option<Value> {
    match path {
        [] => {
            let mut group = group_entry();
            (group["kind"], group["apiVersion"]) = (json!("APIGroup"), json!("v1"));
            Some(group)
        }
        [version] if VERSIONS.contains(version) => {
            let resources = RESOURCES.map(|(plural, kind, namespaced)| {
                json!({"name": plural, "singularName": "", "namespaced": namespaced, "kind": kind, "verbs": VERBS})
            });
            Some(
                json!({"kind": "APIResourceList", "apiVersion": "v1", "groupVersion": format!("{GROUP}/{version}"), "resources": resources}),
            )
        }
        _ => None,
    }
}

fn group_entry() -> Value {
    let versions =
        VERSIONS.map(|it| json!({"groupVersion": format!("{GROUP}/{it}"), "version": it}));
    json!({"name": GROUP, "versions": versions, "preferredVersion": versions[0]})
}

fn aggregated_entry() -> Value {
    json!({"metadata": {"name": GROUP}, "versions": VERSIONS.map(aggregated_version)})
}

fn aggregated_version(version: &str) -> Value {
    let resources = RESOURCES.map(|(plural, kind, namespaced)| {
        json!({
            "resource": plural, "responseKind": {"group": GROUP, "version": version, "kind": kind},
            "scope": if namespaced { "Namespaced" } else { "Cluster" }, "singularResource": "", "verbs": VERBS,
        })
    });
    json!({"version": version, "resources": resources, "freshness": "Current"})
}
