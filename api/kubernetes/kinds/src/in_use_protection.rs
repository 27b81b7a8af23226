//! The finalizers that hold a volume, a claim or a volume attributes class while it is in use.

use serde_json::{Value, json};
use types::json::ensure_list;

/// The finalizer of a resource, if it has one.
pub fn finalizer(resource: &str) -> Option<&'static str> {
    match resource {
        "persistentvolumes" => Some("kubernetes.io/pv-protection"),
        "persistentvolumeclaims" => Some("kubernetes.io/pvc-protection"),
        "storage.k8s.io/volumeattributesclasses" => Some("kubernetes.io/vac-protection"),
        _ => None,
    }
}

/// Adds the finalizer of `resource` to a new object.
pub fn protect(resource: &str, object: &mut Value) {
    if let Some(finalizer) = finalizer(resource).map(|name| json!(name)) {
        let finalizers = ensure_list(&mut object["metadata"]["finalizers"]);
        if !finalizers.contains(&finalizer) {
            finalizers.push(finalizer);
        }
    }
}
