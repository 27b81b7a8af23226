//! The tools that have an adapter, and which of them reads a resource.

use eventstore::Object;

use crate::adapter::Adapter;
use crate::argo::ArgoCd;
use crate::flux::Flux;
use crate::manager::Manager;

pub(crate) const ADAPTERS: [&dyn Adapter; 2] = [&ArgoCd, &Flux];

/// Whether the objects of this resource are managers.
pub fn is_manager(resource: &str) -> bool {
    adapter_of(resource).is_some()
}

/// With the resource's kind.
pub(crate) fn adapter_of(resource: &str) -> Option<(&'static dyn Adapter, &'static str)> {
    let mut adapters = ADAPTERS.into_iter();
    adapters.find_map(|adapter| Some((adapter, adapter.kind(resource)?)))
}

impl Manager {
    /// None if the object is no manager.
    pub fn new(object: &Object) -> Option<Self> {
        let (adapter, kind) = adapter_of(&object.key.resource)?;
        Some(Self {
            key: object.key.clone(),
            revision: object.revision(),
            is_terminating: object.is_terminating(),
            kind,
            value: object.to_value(),
            adapter,
        })
    }
}
