//! StorageObjectInUseProtection: new volumes, claims and volume attributes classes get a finalizer that holds them while they are in use.
//!
//! The protection controllers remove it.

use super::{Attributes, Overlay, Plugin, Verb};
use crate::kind::Checked;
use serde_json::{Value, json};
use types::json::ensure_list;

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
