//! What the user who asks may see and do.

use std::sync::Arc;

use admission::write::{Refusal, Write};
use eventstore::{ChangeRecord, Key, Object};
use serde_json::Value;

pub const SECRET_NEEDS_RIGHT: &str =
    "restoring a Secret needs the right to get history/secrets in the API group reckon.dev";

pub trait Caller {
    fn is_administrator(&self) -> bool;
    /// False for an object that a mirror leaves out.
    fn is_recorded(&self, _: &Key) -> bool {
        true
    }

    fn sees(&self, key: &Key) -> bool;

    /// For the object that had this key at a revision.
    fn sees_at(&self, key: &Key, revision: u64) -> bool;

    /// Whether the object has values that the caller may not see.
    fn masks(&self, key: &Key) -> bool;

    /// An empty name stands for the cluster.
    fn may_restore_in(&self, namespace: &str) -> bool;

    fn check_write(&self, write: &Write) -> Result<(), Refusal>;

    /// In plaintext. None if it is masked, or cannot be decrypted.
    fn open(&self, object: &Arc<Object>) -> Option<Value>;

    fn sees_change(&self, record: &ChangeRecord) -> bool {
        self.sees_at(&record.key, record.revision)
    }
}

/// As in the Kubernetes API, a Namespace counts as being in itself.
pub fn namespace_of(key: &Key) -> &str {
    if key.resource == "namespaces" {
        &key.name
    } else {
        &key.namespace
    }
}
