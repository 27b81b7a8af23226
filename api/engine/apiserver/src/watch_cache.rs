//! The protobuf encodings of the newest objects, so that a watch event is encoded once and not for each watcher.

use admission::write::SECRETS;
use bytes::Bytes;
use eventstore::{Digest, Object};
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

/// The oldest revisions are dropped beyond this. A watcher that is further behind encodes for itself.
const MAX_BYTES: usize = 4 << 20;
/// What an entry costs besides its encoding.
const ENTRY_BYTES: usize = 128;

/// The revision, the hash of the body, and whether only metadata is encoded. A revision alone is not enough, because an object differs
/// between versions, and a watcher with a selector may see the body from before the change.
type Key = (u64, Digest, bool);

#[derive(Default)]
pub(crate) struct WatchCache(Mutex<Entries>);

#[derive(Default)]
struct Entries {
    by_key: BTreeMap<Key, Bytes>,
    bytes: usize,
}

impl WatchCache {
    /// Encodes outside the lock, so threads that miss at the same moment each encode.
    pub fn get(&self, object: &Object, only_metadata: bool, encode: &dyn Fn() -> Vec<u8>) -> Bytes {
        // The plaintext, which includes the annotations, would outlive a shred.
        if object.key.resource == SECRETS {
            return encode().into();
        }
        let lock = || self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let key = (object.stamps.revision, object.hash, only_metadata);
        if let Some(encoded) = lock().by_key.get(&key) {
            return encoded.clone();
        }
        let encoded = Bytes::from(encode().into_boxed_slice());
        let mut entries = lock();
        if entries.by_key.insert(key, encoded.clone()).is_none() {
            entries.bytes += encoded.len() + ENTRY_BYTES;
        }
        while entries.bytes > MAX_BYTES
            && let Some((_, oldest)) = entries.by_key.pop_first()
        {
            entries.bytes -= oldest.len() + ENTRY_BYTES;
        }
        encoded
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use eventstore::{Body, Salt, Stamps, Time};
    use serde_json::json;
    use std::cell::Cell;

    fn object(revision: u64, label: &str) -> Object {
        let body = json!({"kind": "Pod", "apiVersion": "v1", "metadata": {"name": "a", "labels": {"l": label}}});
        let stamps = Stamps {
            uid: uuid::Uuid::nil(),
            revision,
            created: Time::from_s(0),
            deletion: None,
        };
        let key = eventstore::Key::new("pods", "", "a");
        Object::stamp(key, &Body::cut(&body).unwrap(), stamps, Salt([0; 16]))
    }

    #[test]
    fn a_secret_is_not_kept() {
        let cache = WatchCache::default();
        let mut secret = object(1, "a");
        secret.key = eventstore::Key::new(SECRETS, "", "a");
        for only_metadata in [false, true] {
            assert_eq!(
                cache.get(&secret, only_metadata, &|| b"value".to_vec()),
                "value"
            );
        }
        assert!(cache.0.lock().unwrap().by_key.is_empty());
    }

    #[test]
    fn an_object_is_encoded_once_until_newer_ones_displace_it() {
        let cache = WatchCache::default();
        // revision, label, only metadata, whether it is encoded
        let rows = [
            (1, "a", false, true),
            (1, "a", false, false),
            (1, "a", true, true),
            (2, "a", false, true),
            (2, "b", false, true),
            (3, "b", false, true),
            (2, "a", false, false),
            (1, "a", false, true),
            (3, "b", false, false),
        ];
        for (row, (revision, label, only_metadata, expected)) in rows.into_iter().enumerate() {
            let was_encoded = Cell::new(false);
            cache.get(&object(revision, label), only_metadata, &|| {
                was_encoded.set(true);
                vec![0; MAX_BYTES / 4]
            });
            assert_eq!(was_encoded.get(), expected, "row {row}");
        }
    }
}
