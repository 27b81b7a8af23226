//! Turns the store's changes into the events that one watcher sees.
//!
//! With a selector, an object that starts to match is ADDED, and one that stops is DELETED as it was last seen, at the change's revision.

use crate::conversion;
use crate::request::selection::Selection;
use eventstore::Object;
use eventstore_disk::Change;
use kinds::kind::Kind;
use std::sync::Arc;
use types::error::StatusError;

/// A watch event: its type and its object.
pub(super) type Event = (&'static str, Arc<Object>);

/// The event that a watcher with this selection sees. `before` and `after` are the change's own, or their conversions.
pub(super) fn seen(
    selection: &Selection,
    change: &Change,
    before: &Option<Arc<Object>>,
    after: &Option<Arc<Object>>,
) -> Option<Event> {
    let matches = |version: &Option<Arc<Object>>| {
        version
            .as_ref()
            .filter(|object| selection.is_empty() || selection.matches(object))
            .cloned()
    };
    let is_stored = |object| {
        change
            .before
            .as_ref()
            .is_some_and(|stored| Arc::ptr_eq(stored, object))
    };
    match (matches(before), matches(after)) {
        (None, Some(after)) => Some(("ADDED", after)),
        (Some(_), Some(after)) => Some(("MODIFIED", after)),
        // All watchers of the stored version share one copy of a deleted object.
        (Some(before), None) if after.is_none() && is_stored(&before) => {
            Some(("DELETED", change.object().clone()))
        }
        (Some(before), None) => Some(("DELETED", Arc::new(before.at_revision(change.revision)))),
        (None, None) => None,
    }
}

/// The events of a batch in `kind`'s version, with one conversion call.
pub(super) async fn converted_events(
    kind: &Kind,
    selection: &Selection,
    changes: &[Arc<Change>],
) -> Result<Vec<Event>, StatusError> {
    // The old version of an updated object is only read by selectors.
    let reads_before = |change: &Change| change.after.is_none() || selection.depends_on_version();
    let stored = changes.iter().flat_map(|change| {
        let before = change.before.iter().filter(|_| reads_before(change));
        before.chain(&change.after).cloned()
    });
    let stored = Vec::from_iter(stored);
    let mut served = conversion::to_served(kind, stored).await?.into_iter();
    let event = |change: &Arc<Change>| {
        let before = match &change.before {
            Some(_) if reads_before(change) => served.next(),
            before => before.clone(),
        };
        let after = change.after.as_ref().and_then(|_| served.next());
        seen(selection, change, &before, &after)
    };
    Ok(changes.iter().filter_map(event).collect())
}
