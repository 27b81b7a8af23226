//! Finds the objects of a resource that were deleted, without knowing their names.

use crate::history::layout;
use crate::history::past::object_of;
use crate::history::record::unseal_key_change;
use crate::{ReadError, Store, StoreError};
use eventstore::{Key, Object};
use seams::{Order, blocking};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Deletions of one resource.
#[derive(Default)]
pub struct Deletions {
    /// With their revisions, the latest first. A name that was deleted twice is there twice.
    pub keys: Vec<(Key, u64)>,
    /// Earlier ones were not read.
    pub is_partial: bool,
}

impl Store {
    /// The retained deletions of the names that `is_wanted` accepts, among the latest `limit` creations and deletions.
    pub fn deletions(
        &self,
        resource: &str,
        is_wanted: impl Fn(&str) -> bool,
        limit: usize,
    ) -> Result<Deletions, ReadError> {
        self.read_at(Some(resource), self.view().revision, |published| {
            let view = &published.view;
            let horizon = view.retention.horizon_of(resource);
            let range = layout::key_changes(resource, horizon, view.revision);
            let history = &published.history;
            let mut deletions = Deletions::default();
            blocking(|| {
                for (read, pair) in history.disk.iterate(&range, Order::Descending)?.enumerate() {
                    if read == limit {
                        deletions.is_partial = true;
                        break;
                    }
                    let (disk_key, value) = pair?;
                    let revision = layout::last_number(&disk_key).unwrap_or_default();
                    let change = unseal_key_change(&disk_key, &value).map_err(|damage| {
                        let what = format!("creation or deletion at revision {revision}");
                        history.corrupt(what, damage)
                    });
                    let ((namespace, name), exists) = change?;
                    if !exists && is_wanted(&name) {
                        let key = Key::new(resource, namespace, name);
                        deletions.keys.push((key, revision));
                    }
                }
                Ok::<_, StoreError>(())
            })?;
            Ok(deletions)
        })
    }

    /// The last versions of up to `limit` objects that were deleted within retained history and do not exist again, the latest deletion
    /// first. Its cost follows the number of creations and deletions, so it is for resources that have few.
    pub fn deleted(&self, resource: &str, limit: usize) -> Result<Vec<Arc<Object>>, ReadError> {
        self.read_at(Some(resource), self.view().revision, |published| {
            let (view, history) = (&published.view, &published.history);
            let horizon = view.retention.horizon_of(resource);
            blocking(|| {
                let key_changes = history.key_changes(resource, horizon, view.revision)?;
                let mut seen = BTreeSet::new();
                let keys = key_changes.into_iter().rev();
                let keys = keys.map(|((namespace, name), _)| Key::new(resource, namespace, name));
                let keys = keys.filter(|key| view.get(key).is_none() && seen.insert(key.clone()));
                let mut objects = Vec::new();
                for key in keys.take(limit) {
                    // The tombstone, and the version before it.
                    let mut versions = history
                        .versions(&key, view.revision, horizon, 2)?
                        .into_iter();
                    objects.extend(versions.find_map(|(_, version)| object_of(version)));
                }
                Ok(objects)
            })
        })
    }
}
