//! A pod from its template. Defaults, the service account and everything else are added by admission, as for a client's pod.

use crate::controllers::generated_name::suffix;
use crate::runtime::change::controller_reference;
use crate::world::{CachedObject, World, resource};
use eventstore::Key;
use serde_json::{Value, json};

/// What a generated name keeps of its prefix, so that it is a valid host name of at most 63 characters.
const MAX_PREFIX: usize = 57;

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

/// An unused key `BASE-xxxxx`. The suffix derives from the controller, the world's revision and the pod's `number` in this decision.
pub fn free_name(world: &World, controller: &CachedObject, base: &str, number: usize) -> Key {
    let namespace = &controller.object.key.namespace;
    let base: String = base.chars().take(MAX_PREFIX).collect();
    let mut attempt = 0_u64;
    loop {
        let seed: [&[u8]; 4] = [
            controller.object.stamps.uid.as_bytes(),
            &world.revision.to_be_bytes(),
            &(number as u64).to_be_bytes(),
            &attempt.to_be_bytes(),
        ];
        let name = format!("{base}-{}", suffix(&seed));
        let pod = Key::new(resource::PODS, namespace.clone(), name);
        if world.get(&pod).is_none() {
            return pod;
        }
        attempt += 1;
    }
}
