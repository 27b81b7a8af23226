//! Reads a cluster through its API, with no assumption about its version or its kinds.

mod client;
mod discovery;
mod resource;
mod snapshot;

pub use client::{Source, SourceError};
pub(crate) use discovery::{Discovered, discover};
#[cfg(test)]
pub(crate) use resource::object_of;
pub(crate) use resource::{
    API_SERVICES, DEFINITIONS, Pages, Resource, is_unreadable, stub_version,
};
pub use snapshot::Snapshot;
