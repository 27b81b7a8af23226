//! A resource that has no objects of its own, and shows those of a resource in another group with other field names.

use super::handle::Kind;
use serde_json::Value;

/// Both functions return a whole object, with its `apiVersion`, and change no metadata.
#[derive(Clone, Debug)]
pub struct Alias {
    /// The resource that holds the objects.
    pub of: Kind,
    pub from_stored: fn(Value) -> Value,
    pub to_stored: fn(Value) -> Value,
}

impl Kind {
    /// True if stored objects may be in another version or group than this one.
    pub fn converts(&self) -> bool {
        self.versions.len() > 1 || self.alias.is_some()
    }

    /// True if objects of this version are stored without conversion.
    pub fn is_storage(&self) -> bool {
        self.alias.is_none() && self.version() == self.storage_version
    }
}
