//! The names, paths and bodies of the objects that the workloads write.

use eventstore::{Key, Object};
use serde_json::{Value, json};

pub const NAMESPACE: &str = "default";
/// The resource name of ConfigMaps.
pub const CONFIG_MAPS: &str = "configmaps";
pub const DEFINITIONS: &str = "apiextensions.k8s.io/customresourcedefinitions";
/// The custom resource.
pub const WIDGETS: &str = "example.com/widgets";
/// The Deployment whose replicas an autoscaler sets.
pub const AUTOSCALED: &str = "scaled";
/// The name of the restore workload's hold on history.
pub const HOLD: &str = "audit";

/// The `resourceVersion` of an object or list; 0 if it has none.
pub fn revision(object: &Value) -> u64 {
    let revision = object["metadata"]["resourceVersion"].as_str();
    revision
        .and_then(|revision| revision.parse().ok())
        .unwrap_or(0)
}

/// The key of a ConfigMap.
pub fn key(name: &str) -> Key {
    Key::new(CONFIG_MAPS, NAMESPACE, name)
}

/// The path of a ConfigMap, or of the collection if `name` is empty.
pub fn config_map_path(name: &str) -> String {
    let slash = if name.is_empty() { "" } else { "/" };
    format!("/api/v1/namespaces/{NAMESPACE}/{CONFIG_MAPS}{slash}{name}")
}

/// Its label follows its value, so that updates move it into and out of [`SELECTOR`].
pub fn config_map(name: &str, value: &str) -> Value {
    let is_odd = value.bytes().last().is_some_and(|byte| byte % 2 == 1);
    let labels = json!({"odd": is_odd.to_string()});
    json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name, "namespace": NAMESPACE, "labels": labels}, "data": {"value": value}})
}

/// A label selector for about half of the ConfigMaps, encoded for a URL.
pub const SELECTOR: &str = "odd%3Dtrue";

pub fn is_selected(object: &Object) -> bool {
    object.key.resource == CONFIG_MAPS && object.to_value()["metadata"]["labels"]["odd"] == "true"
}

const COUNTER: &str = "counter-";

/// The name of a ConfigMap that all clients increment.
pub fn counter_name(index: u64) -> String {
    format!("{COUNTER}{index}")
}

pub fn is_counter(key: &Key) -> bool {
    key.resource == CONFIG_MAPS && key.name.starts_with(COUNTER)
}

/// A minimal object of a resource in the core group.
pub fn minimal_object(kind: &str, name: &str) -> Value {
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
