//! What a writer asks for one object. Clients, controllers, agents and restore all use these operations.

use crate::deletion::DeleteOptions;
use serde_json::Value;

/// Every variant that holds an object holds the whole object, as it should become.
#[derive(Clone, Debug, PartialEq)]
pub enum Operation {
    Create(Value),
    /// Changes everything but the status.
    Update(Value),
    /// Changes the status and the metadata.
    Status(Value),
    /// An update that came through the `scale` subresource.
    Scale(Value),
    /// Assigns a pod to a node.
    Bind(Value),
    /// Changes a namespace's `spec.finalizers`.
    Finalize(Value),
    /// Stores a custom resource again, in its storage version.
    Migrate,
    Delete(DeleteOptions),
    /// Creates or updates an Event. It has no preconditions and is dropped if it is refused, so it never blocks the writes beside it.
    Record(Value),
}

impl Operation {
    /// The subresource that a client would use; `""` for the object itself.
    pub const fn subresource(&self) -> &'static str {
        match self {
            Self::Create(_)
            | Self::Update(_)
            | Self::Delete(_)
            | Self::Migrate
            | Self::Record(_) => "",
            Self::Status(_) => "status",
            Self::Scale(_) => "scale",
            Self::Bind(_) => "binding",
            Self::Finalize(_) => "finalize",
        }
    }

    /// None for a deletion and a migration.
    pub fn object(&self) -> Option<&Value> {
        match self {
            Self::Create(object)
            | Self::Update(object)
            | Self::Status(object)
            | Self::Scale(object)
            | Self::Bind(object)
            | Self::Finalize(object)
            | Self::Record(object) => Some(object),
            Self::Delete(_) | Self::Migrate => None,
        }
    }
}

/// Marks a Secret that was recorded without its values. It holds the source's version, so that every change shows in a diff.
pub const STUB_ANNOTATION: &str = "reckon.dev/values-not-recorded";
