//! The entries of `metrics.k8s.io` in the discovery documents.

use super::{API_VERSION, GROUP, VERSION, is_for};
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
        let (field, entry) = match document["kind"] == "APIGroupList" {
            true => ("groups", group_entry()),
            false => ("items", aggregated_entry()),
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
        [VERSION] => {
            let resources = RESOURCES.map(|(plural, kind, namespaced)| {
                json!({"name": plural, "singularName": "", "namespaced": namespaced, "kind": kind, "verbs": VERBS})
            });
            Some(
                json!({"kind": "APIResourceList", "apiVersion": "v1", "groupVersion": API_VERSION, "resources": resources}),
            )
        }
        _ => None,
    }
}

fn group_entry() -> Value {
    let version = json!({"groupVersion": API_VERSION, "version": VERSION});
    json!({"name": GROUP, "versions": [version], "preferredVersion": version})
}

fn aggregated_entry() -> Value {
    let resources = RESOURCES.map(|(plural, kind, namespaced)| {
        json!({
            "resource": plural, "responseKind": {"group": GROUP, "version": VERSION, "kind": kind},
            "scope": if namespaced { "Namespaced" } else { "Cluster" }, "singularResource": "", "verbs": VERBS,
        })
    });
    json!({"metadata": {"name": GROUP}, "versions": [{"version": VERSION, "resources": resources, "freshness": "Current"}]})
}
