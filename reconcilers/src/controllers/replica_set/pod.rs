//! A pod from its template. Defaults, the service account and everything else are added by admission, as for a client's pod.

use crate::runtime::change::controller_reference;
use crate::world::CachedObject;
use serde_json::{Value, json};

pub fn from_template(controller: &CachedObject, template: &Value, name: &str) -> Value {
    let namespace = &*controller.object.key.namespace;
    let mut metadata =
        json!({ "name": name, "generateName": generate_name(controller), "namespace": namespace });
    for field in ["labels", "annotations", "finalizers"] {
        if let Some(value) = template["metadata"].get(field) {
            metadata[field] = value.clone();
        }
    }
    metadata["ownerReferences"] = json!([controller_reference(controller)]);
    json!({ "kind": "Pod", "apiVersion": "v1", "metadata": metadata, "spec": template["spec"] })
}

pub fn generate_name(controller: &CachedObject) -> String {
    format!("{}-", controller.object.key.name)
}
