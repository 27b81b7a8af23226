//! How many versions to read at once. Large batches are faster, but their size in memory is known only after the read,
//! so the batch size starts small and adapts to the size of the objects.

use crate::history::database::FETCH_KEYS;

const FIRST: usize = 8;
/// The largest factor by which the size grows from one batch to the next.
const GROWTH: usize = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ReadBatchSize {
    pub versions: usize,
}

impl Default for ReadBatchSize {
    fn default() -> Self {
        Self { versions: FIRST }
    }
}

impl ReadBatchSize {
    /// The next batch size, given that the last batch had `versions` versions totalling `bytes`. It aims at `max_bytes`, and is at least 1.
    pub fn after(self, versions: usize, bytes: usize, max_bytes: usize) -> Self {
        // An empty batch gives no size estimate.
        let Some(each) = bytes.checked_div(versions) else {
            return self;
        };
        let limit = FETCH_KEYS.min(GROWTH * self.versions);
        Self {
            versions: (max_bytes / each.max(1)).clamp(1, limit),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batch_size_adapts_to_object_size() {
        // (previous batch size, versions read, bytes read, byte limit of the next batch, next batch size)
        for (before, versions, bytes, max_bytes, expected) in [
            (8, 8, 8_000, 1_000_000, 64),
            (64, 64, 64_000, 1_000_000, 512),
            (512, 512, 512_000, 1_000_000, 512),
            (512, 1_500, 1_500_000, 100_000, 100),
            (512, 512, 512_000_000, 8_000_000, 8),
            (8, 8, 80_000_000, 8_000_000, 1),
            (1, 1, 1_000, 1_000_000, 8),
            (64, 64, 64_000, 0, 1),
            // A batch of only deletions, and an empty batch.
            (64, 64, 0, 1_000_000, 512),
            (64, 0, 0, 1_000_000, 64),
        ] {
            let batch_size = ReadBatchSize { versions: before };
            let next = batch_size.after(versions, bytes, max_bytes);
            assert_eq!(next.versions, expected, "after {versions} of {bytes}");
        }
    }
}
