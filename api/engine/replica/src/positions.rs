//! Finds the revision that belongs to a place in the Raft log.

use eventstore_disk::Store;

/// The last revision of the entries before `index`. None if that history is pruned or unreadable.
pub(crate) fn revision_before(store: &Store, index: u64) -> Option<u64> {
    let is_before = |revision| {
        let event = store.recorded_at(revision).ok()??;
        Some(event.envelope.position.index < index)
    };
    let mut low = store.horizon();
    if low > 0 && !is_before(low)? {
        return None;
    }
    let mut high = store.view().revision;
    while low < high {
        let middle = high - (high - low) / 2;
        if is_before(middle)? {
            low = middle;
        } else {
            high = middle - 1;
        }
    }
    Some(low)
}
