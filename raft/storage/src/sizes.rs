//! The sizes of buffers, compactions and spare files. They shrink with the disk, so that the storage engines' working space stays a small
//! part of it.

use seams::DiskOptions;

const WRITE_BUFFER_DIVISOR: u64 = 128;
const WRITE_BUFFER_BYTES_MIN: u64 = 1 << 20;
const COMPACTION_DIVISOR: u64 = 32;
const COMPACTION_BYTES_MIN: u64 = 4 << 20;
/// On a large disk, a compaction takes up to this many write buffers.
const COMPACTION_WRITE_BUFFERS: u64 = 16;
const SPARE_SEGMENTS_DIVISOR: u64 = 32;

/// The sizes for one RocksDB, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Sizes {
    /// All column families' active memtables together.
    pub write_buffer: u64,
    /// About the most that one compaction reads, and so the free space that it needs.
    pub compaction: u64,
}

impl Sizes {
    /// For a disk of `total` bytes.
    pub fn new(total: u64, options: &DiskOptions) -> Self {
        let requested = options.write_buffer_bytes as u64;
        let write_buffer = (total / WRITE_BUFFER_DIVISOR).max(WRITE_BUFFER_BYTES_MIN);
        let compaction = (total / COMPACTION_DIVISOR).max(COMPACTION_BYTES_MIN);
        Self {
            write_buffer: write_buffer.min(requested),
            compaction: compaction.min(COMPACTION_WRITE_BUFFERS * requested),
        }
    }
}

/// The most bytes of the Raft log's spare segments on a disk of `total` bytes.
pub(crate) fn spare_segment_bytes(total: u64) -> u64 {
    total / SPARE_SEGMENTS_DIVISOR
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_follow_the_disk_within_bounds() {
        // In MiB: the disk, the write buffer, a compaction.
        for (total, write_buffer, compaction) in [
            (16, 1, 4),
            (512, 4, 16),
            (2 << 10, 16, 64),
            (100 << 10, 16, 256),
        ] {
            let sizes = Sizes::new(total << 20, &DiskOptions::without_wal());
            let found = (sizes.write_buffer >> 20, sizes.compaction >> 20);
            assert_eq!(found, (write_buffer, compaction), "{total} MiB");
        }
    }
}
