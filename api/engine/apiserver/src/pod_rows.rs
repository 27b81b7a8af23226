//! The table rows of recently listed pods, so that a version is parsed once and not for each `kubectl get pods`.

use eventstore::{Digest, Object};
use kinds::kind::Kind;
use kinds::resources::core::pod::cells::Row;
use kinds::table;
use lru::LruCache;
use serde_json::Value;
use std::num::NonZeroUsize;
use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};

/// A usual row takes about 500 bytes.
const ROWS_MAX: NonZeroUsize = NonZeroUsize::new(20_000).expect("it is not zero");
/// A row with more text is not kept.
const TEXT_BYTES_MAX: usize = 512;

pub(crate) struct PodRow {
    pub row: Row,
    pub conditions: Option<Value>,
    /// See [`metadata_range`].
    pub metadata: Option<Range<usize>>,
}

#[derive(PartialEq, Eq, Hash)]
struct Version {
    revision: u64,
    body: Digest,
}

pub(crate) struct PodRows(Mutex<LruCache<Version, Arc<PodRow>>>);

impl Default for PodRows {
    fn default() -> Self {
        let mut rows = LruCache::unbounded();
        // Unlike `new`, this allocates nothing in advance.
        rows.resize(ROWS_MAX);
        Self(Mutex::new(rows))
    }
}

impl PodRows {
    /// `pod` is a stored version.
    pub(crate) fn get(&self, kind: &Kind, pod: &Object) -> Arc<PodRow> {
        let lock = || self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let version = Version {
            revision: pod.revision(),
            body: pod.hash,
        };
        if let Some(known) = lock().get(&version) {
            return known.clone();
        }
        let summary = pod.part(kind.strategy.summary());
        let parsed = Arc::new(PodRow {
            row: Row::of(&summary),
            conditions: table::row_conditions(kind, &summary),
            metadata: metadata_range(pod),
        });
        let text_bytes: usize = parsed.row.cells(0).iter().map(|cell| cell.len()).sum();
        if text_bytes <= TEXT_BYTES_MAX {
            lock().put(version, parsed.clone());
        }
        parsed
    }
}

/// Where the metadata is in an object's bytes. None if it cannot be copied: an earlier release may have stored managed fields beyond the
/// depth limit, at which decoding cuts them off.
pub(crate) fn metadata_range(object: &Object) -> Option<Range<usize>> {
    let metadata = encoding::scan::find(&object.bytes, &["metadata"])?;
    let start = object.bytes.element_offset(metadata.first()?)?;
    let is_shallow = encoding::scan::depth_bound(metadata) < eventstore::json::MAX_DEPTH;
    is_shallow.then_some(start..start + metadata.len())
}

#[cfg(test)]
mod tests {
    use super::*;
    use eventstore::{Body, Key, Salt, Stamps, Time};
    use serde_json::json;

    fn pod(revision: u64, reason: &str) -> Object {
        let body = json!({"metadata": {"name": "a"}, "status": {"reason": reason}});
        let stamps = Stamps {
            uid: uuid::Uuid::nil(),
            revision,
            created: Time::from_s(0),
            deletion: None,
        };
        Object::stamp(
            Key::new("pods", "", "a"),
            &Body::cut(&body).unwrap(),
            stamps,
            Salt::default(),
        )
    }

    #[test]
    fn a_version_is_parsed_once_and_still_ages() {
        let catalog = kinds::catalog::Catalog::builtin();
        let kind = catalog.by_word("pods").unwrap();
        let rows = PodRows::default();
        let long = "x".repeat(TEXT_BYTES_MAX);
        for (revision, reason, is_kept) in [(1, "Old", true), (2, "New", true), (3, &long, false)] {
            let first = rows.get(kind, &pod(revision, reason));
            let second = rows.get(kind, &pod(revision, reason));
            assert_eq!(Arc::ptr_eq(&first, &second), is_kept);
            assert_eq!(first.row.cells(5_000)[2..5], [reason, "0", "5s"]);
            assert_eq!(second.row.cells(9_000)[2..5], [reason, "0", "9s"]);
        }
    }
}
