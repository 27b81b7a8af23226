//! The disk space that one event takes, for estimates of the size of history.

use crate::history::database::Recorded;
use crate::history::layout;
use crate::{Store, StoreError};
use seams::blocking;

/// An event's key, checksum, format byte and digest.
const EVENT_OVERHEAD_BYTES: usize = 9 + 4 + 1 + 32;

impl Store {
    /// For each change of the event, the bytes of its records with its share of the envelope; one entry if it has no change. A pruned
    /// version counts as nothing. The database's own compression is not taken into account.
    pub fn stored_bytes(&self, event: &Recorded) -> Result<Vec<u64>, StoreError> {
        let envelope = (EVENT_OVERHEAD_BYTES + event.encoded.len()) as u64;
        let changes = event.envelope.happened.changes();
        if changes.is_empty() {
            return Ok(vec![envelope]);
        }
        let share = envelope.div_ceil(changes.len() as u64);
        let published = self.published();
        blocking(|| {
            let sizes = changes.iter().map(|change| {
                let key = layout::version(&change.key, change.revision);
                let value = published.history.disk.get(&key)?;
                Ok(share + value.map_or(0, |value| (key.len() + value.len()) as u64))
            });
            sizes.collect()
        })
    }
}
