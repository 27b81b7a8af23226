//! Switches an open database to zstd and larger blocks. Files that exist keep their compression until a compaction rewrites them.

use std::sync::atomic::Ordering::Relaxed;

use seams::DiskError;

use super::RocksDb;

/// Neighbouring events repeat their writers and keys, so larger blocks compress much better. A point read decompresses a whole block.
const BLOCKS: (&str, &str) = ("block_based_table_factory", "{block_size=16384;}");
/// Ordered files move down unchanged, so they are compressed when they are flushed.
const ORDERED: (&str, &str) = ("compression_per_level", "kZSTD");
/// Files of the upper levels are soon rewritten.
const OTHERS: (&str, &str) = ("bottommost_compression", "kZSTD");

impl RocksDb {
    pub(super) fn switch_to_zstd(&self) -> Result<(), DiskError> {
        if self.uses_zstd.load(Relaxed) {
            return Ok(());
        }
        // The default family comes last.
        let families = self.families.handles(&self.db).all();
        for (number, family) in families.into_iter().rev().enumerate() {
            let compression = if number == 0 { OTHERS } else { ORDERED };
            self.db
                .set_options_cf(family, &[compression, BLOCKS])
                .map_err(|error| self.failed("setting the compression of", error))?;
        }
        self.uses_zstd.store(true, Relaxed);
        Ok(())
    }
}
