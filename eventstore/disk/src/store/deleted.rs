//! Finds the objects of a resource that were deleted, without knowing their names.

use crate::history::past::object_of;
use crate::{ReadError, Store};
use eventstore::{Key, Object};
use seams::blocking;
use std::collections::BTreeSet;
use std::sync::Arc;

impl Store {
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
