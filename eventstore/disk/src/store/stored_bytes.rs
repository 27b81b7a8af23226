//! The disk space that one event takes, for estimates of the size of history.

use crate::history::database::Recorded;
use crate::history::layout;
use crate::history::published::Published;
use crate::{Store, StoreError};
use eventstore::{ChangeRecord, Key};
use seams::{Order, blocking};

/// An event's key, checksum, format byte and digest.
const EVENT_OVERHEAD_BYTES: usize = 9 + 4 + 1 + 32;

impl Store {
    /// For each change of the event, the bytes of its records with its share of the envelope; one entry if it has no change. A pruned
    /// version counts as nothing, even before it is removed. The database's own compression is not taken into account.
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
                Ok(share + retained_bytes(&published, &change.key, change.revision)?)
            });
            sizes.collect()
        })
    }

    /// The bytes of the version that a change replaced or deleted, which are freed when its resource's horizon passes the change.
    pub fn replaced_bytes(&self, change: &ChangeRecord) -> Result<u64, StoreError> {
        if change.before == 0 {
            return Ok(0);
        }
        blocking(|| version_bytes(&self.published(), &change.key, change.before))
    }
}

fn version_bytes(published: &Published, key: &Key, revision: u64) -> Result<u64, StoreError> {
    let key = layout::version(key, revision);
    let value = published.history.disk.get(&key)?;
    Ok(value.map_or(0, |value| (key.len() + value.len()) as u64))
}

/// Nothing for a version that was replaced before its resource's horizon.
fn retained_bytes(published: &Published, key: &Key, revision: u64) -> Result<u64, StoreError> {
    let bytes = version_bytes(published, key, revision)?;
    let horizon = published.view.retention.horizon_of(&key.resource);
    if bytes == 0 || revision >= horizon {
        return Ok(bytes);
    }

    let earlier = layout::versions_to(key, horizon - 1);
    let last = published
        .history
        .disk
        .scan(&earlier, Order::Descending, 1)?
        .pop();
    let last = last.and_then(|(disk_key, _)| layout::last_number(&disk_key));
    Ok(if last == Some(revision) { bytes } else { 0 })
}
