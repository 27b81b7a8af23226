//! What a store of history offers. Only the [`Reader`](crate::Reader) calls it.

use std::ops::RangeInclusive;
use std::sync::Arc;

use eventstore::{ChangeRecord, Envelope, Folded, Key, Object, View};
use serde_json::Value;
use types::error::StatusError;
use uuid::Uuid;

/// A read of history that was pruned or lost fails with the code 410.
pub type Read<T> = Result<T, StatusError>;

pub trait History: Send + Sync {
    /// The newest state.
    fn view(&self) -> View;

    fn object_at(&self, key: &Key, revision: u64) -> Read<Option<Arc<Object>>>;

    /// At most `limit` objects whose names start with that of `prefix`, in the order of their keys. An empty namespace stands for all.
    fn list_at(&self, prefix: &Key, revision: u64, limit: usize) -> Read<Vec<Arc<Object>>>;

    /// The revision of a key's last change up to `revision`, which may be its removal.
    fn last_change(&self, key: &Key, revision: u64) -> Read<Option<u64>>;

    /// The event that has this revision.
    fn event_at(&self, revision: u64) -> Read<Option<Envelope>>;

    /// The oldest event of the range that changed the key.
    fn oldest_event(&self, key: &Key, range: RangeInclusive<u64>) -> Read<Option<Envelope>>;

    /// The newest events of the range that changed the key, or of all, newest first. Empty only if there are none.
    fn newest_events(
        &self,
        key: Option<&Key>,
        range: RangeInclusive<u64>,
        max_bytes: usize,
    ) -> Read<Vec<Envelope>>;

    /// The versions before and after a change.
    fn change(&self, record: &ChangeRecord) -> Read<Folded>;

    /// The events of a request. None if its outcomes are no longer kept.
    fn accepted(&self, request: Uuid) -> Read<Option<Vec<u64>>>;

    /// An object's annotations. A store that has the keys also gives those of an encrypted Secret.
    fn annotations(&self, object: &Object) -> Value {
        object.to_value()["metadata"]["annotations"].take()
    }
}

/// None if that history is gone.
pub fn retained<T>(read: Read<T>) -> Read<Option<T>> {
    match read {
        Err(error) if error.code == 410 => Ok(None),
        read => read.map(Some),
    }
}
