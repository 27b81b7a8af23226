//! StorageObjectInUseProtection: new volumes, claims and volume attributes classes get a finalizer that holds them while they are in use.
//!
//! The protection controllers remove it.

use crate::{Attributes, Overlay, Plugin, Verb};
use kinds::in_use_protection::{finalizer, protect};
use kinds::kind::Checked;
use serde_json::Value;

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
