//! The names, paths and bodies of the objects that the workloads write.

use eventstore::Key;
use serde_json::{Value, json};

pub const NAMESPACE: &str = "default";
/// Of the ConfigMaps.
pub const MAPS: &str = "configmaps";
/// The Deployment whose replicas an autoscaler sets.
pub const AUTOSCALED: &str = "scaled";
/// The name of the restore workload's hold on history.
pub const HOLD: &str = "audit";

/// The version that an object's or a list's bytes name; 0: none.
pub fn revision(object: &Value) -> u64 {
    let revision = object["metadata"]["resourceVersion"].as_str();
    revision
        .and_then(|revision| revision.parse().ok())
        .unwrap_or(0)
}

/// Of a ConfigMap.
pub fn key(name: &str) -> Key {
    Key::new(MAPS, NAMESPACE, name)
}

/// The path of a ConfigMap; `""`: of all.
pub fn maps(name: &str) -> String {
    let slash = if name.is_empty() { "" } else { "/" };
    format!("/api/v1/namespaces/{NAMESPACE}/{MAPS}{slash}{name}")
}

pub fn config_map(name: &str, value: &str) -> Value {
    json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name, "namespace": NAMESPACE}, "data": {"value": value}})
}

const COUNTER: &str = "counter-";

/// Of a ConfigMap that all clients count up.
pub fn counter_name(index: u64) -> String {
    format!("{COUNTER}{index}")
}

pub fn is_counter(key: &Key) -> bool {
    key.resource == MAPS && key.name.starts_with(COUNTER)
}

/// Of a kind of the core group that little is asked of.
pub fn other(kind: &str, name: &str) -> Value {
    let mut object = json!({"metadata": {"name": name, "namespace": NAMESPACE}});
    match kind {
        "secrets" => object["stringData"] = json!({"key": name}),
        "services" => {
            object["spec"] = json!({"selector": {"app": name}, "ports": [{"port": 80}]});
        }
        "pods" => object["spec"] = json!({"containers": [{"name": "one", "image": "one:1"}]}),
        _ => {}
    }
    object
}

pub fn deployment_name(index: u64) -> String {
    format!("web-{index}")
}

pub fn deployment(name: &str) -> Value {
    json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name, "namespace": NAMESPACE},
        "spec": {
            "replicas": 2, "selector": {"matchLabels": {"app": name}},
            "template": {
                "metadata": {"labels": {"app": name}},
                "spec": {"containers": [{"name": "web", "image": "web:1", "resources": {"requests": {"cpu": "500m"}}}]},
            },
        },
    })
}
