//! StorageObjectInUseProtection: new volumes, claims and volume attributes classes get a finalizer that holds them while they are in use.
//!
//! No controller removes these finalizers, so the write path asks [`is_idle`] instead. A volume is in use while it is bound. Claims and
//! classes never are, because the agent does not mount claims.

use super::{Attributes, Overlay, Plugin, Verb};
use crate::kind::Checked;
use serde_json::{Value, json};
use types::json::{ensure_list, items};

pub(super) struct StorageProtection;

impl Plugin for StorageProtection {
    fn handles(&self, request: &Attributes) -> bool {
        request.verb == Verb::Create && finalizer(&request.key.resource).is_some()
    }

    fn mutate(&self, request: &Attributes, object: &mut Value, _: &Overlay) -> Checked<()> {
        protect(&request.key.resource, object);
        Ok(())
    }
}

fn finalizer(resource: &str) -> Option<&'static str> {
    match resource {
        "persistentvolumes" => Some("kubernetes.io/pv-protection"),
        "persistentvolumeclaims" => Some("kubernetes.io/pvc-protection"),
        "storage.k8s.io/volumeattributesclasses" => Some("kubernetes.io/vac-protection"),
        _ => None,
    }
}

pub(crate) fn protect(resource: &str, object: &mut Value) {
    if let Some(finalizer) = finalizer(resource).map(|name| json!(name)) {
        let finalizers = ensure_list(&mut object["metadata"]["finalizers"]);
        if !finalizers.contains(&finalizer) {
            finalizers.push(finalizer);
        }
    }
}

/// Whether the object's only finalizer is its protection, and it is not in use.
pub(crate) fn is_idle(resource: &str, object: &Value) -> bool {
    finalizer(resource).is_some_and(|finalizer| {
        let is_in_use = resource == "persistentvolumes" && object["status"]["phase"] == "Bound";
        items(&object["metadata"]["finalizers"]) == [finalizer] && !is_in_use
    })
}
