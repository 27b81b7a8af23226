//! Finds the revisions at which a namespace's name belonged to another namespace, which was deleted since.
//!
//! Rights in a namespace do not reach those revisions. A namespace that a restore, an undo or a recovery brought back is the same one.

use eventstore::Operation;
use eventstore::{ChangeRecord, Envelope, Key};
use eventstore_disk::Store;
use seams::Order;
use std::ops::Range;
use types::error::StatusError;
use uuid::Uuid;

/// About 80,000 changes of the Namespace object. What is older counts as a predecessor's.
const MAX_SCAN_BYTES: usize = 16 << 20;

type Change<'a> = (&'a Envelope, &'a ChangeRecord);

#[derive(Default)]
pub struct Predecessors(Vec<Range<u64>>);

impl Predecessors {
    /// Complete for the revisions from `from`.
    pub fn of(store: &Store, namespace: &str, from: u64) -> Self {
        let (view, key) = (store.view(), Key::namespace_object(namespace));
        let unchanged_from = view.get(&key).map_or(view.revision, |live| live.revision());
        if namespace.is_empty() || from >= unchanged_from {
            return Self::default();
        }
        let horizon = view.retention.horizon_of(&key.resource).max(1);
        let Ok(batch) = store.scan_events(
            Some(&key),
            horizon..=view.revision,
            Order::Descending,
            MAX_SCAN_BYTES,
        ) else {
            return Self(Vec::from_iter(Some(0..unchanged_from)));
        };
        let mut changes = Vec::new();
        for event in batch.events.iter().rev() {
            let records = event
                .envelope
                .happened
                .changes()
                .iter()
                .filter(|record| record.key == key);
            changes.extend(records.map(|record| (&event.envelope, record)));
        }
        let unread_before = changes
            .first()
            .filter(|_| batch.bytes >= MAX_SCAN_BYTES)
            .map(|(_, record)| record.revision);
        let mut found = Self::among(&changes, view.cluster, unread_before.unwrap_or(horizon));
        found.0.extend(unread_before.map(|end| 0..end));
        found
    }

    /// `changes` are those of the Namespace object from the revision `known_from`, oldest first.
    fn among(changes: &[Change], cluster: Uuid, known_from: u64) -> Self {
        let mut others = Vec::new();
        // A revision at which the current namespace existed, if one is known before `end`.
        let (mut own, mut end) = (Some(u64::MAX - 1), u64::MAX);
        for (index, change) in changes.iter().enumerate().rev() {
            let start = match change.1.before {
                0 => change.1.revision,
                _ if index == 0 => 0,
                _ => continue,
            };
            if own.is_some_and(|own| (start..end).contains(&own)) {
                own = source(change, &changes[..index], cluster).filter(|at| *at >= known_from)
            } else {
                others.push(start..end)
            }
            end = start;
        }
        Self(others)
    }

    pub fn held_name_at(&self, revision: u64) -> bool {
        self.0.iter().any(|range| range.contains(&revision))
    }

    pub fn held_name_after(&self, revision: u64) -> bool {
        self.0.iter().any(|range| range.end - 1 > revision)
    }
}

/// The revision whose namespace a creation brings back. None for a new namespace.
fn source((event, created): &Change, earlier: &[Change], cluster: Uuid) -> Option<u64> {
    let last = |is_meant: &dyn Fn(&Change) -> bool| {
        Some(earlier.iter().rfind(|change| is_meant(change))?.1.revision)
    };
    last(&|(_, record)| record.uid == created.uid).or_else(|| match event.operation()? {
        Operation::Restore { at }
        | Operation::Undo {
            revision: Some(at), ..
        } => Some(at),
        Operation::Undo {
            request: Some(id), ..
        } => last(&|(event, _)| event.id.uuid == id),
        // A Helm release's last operation.
        Operation::Undo { .. } => last(&|_| true),
        Operation::RestoreBackup(backup) => (backup.cluster == cluster).then_some(backup.revision),
        Operation::PartialBootstrap | Operation::Report | Operation::Unknown => None,
    })
}

pub fn forbidden(namespace: &str, revision: u64) -> StatusError {
    let why = format!(
        "at revision {revision} the name {namespace:?} belonged to another namespace, whose history needs cluster-wide rights"
    );
    StatusError::forbidden("", "", "", &why)
}
