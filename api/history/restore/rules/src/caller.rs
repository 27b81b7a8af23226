//! What the user who asks may see and do.

use std::sync::Arc;

use admission::write::{Refusal, Write};
use eventstore::{Key, Object};
use kinds::mask::RemovedValues;
use past::operation::Rights;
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

    /// Whether the object has values that the caller may not see.
    fn masks(&self, key: &Key) -> bool;

    /// The mask for what an answer shows of the object's past versions. It must never reach a write. None if the caller needs none.
    fn removed_values(&self, _: &Key) -> Option<RemovedValues> {
        None
    }

    /// An empty name stands for the cluster.
    fn may_restore_in(&self, namespace: &str) -> bool;

    /// For the commands that a result offers.
    fn rights(&self) -> &dyn Rights;

    fn check_write(&self, write: &Write) -> Result<(), Refusal>;

    /// In plaintext. None if it is masked, or cannot be decrypted.
    fn open(&self, object: &Arc<Object>) -> Option<Value>;
}
