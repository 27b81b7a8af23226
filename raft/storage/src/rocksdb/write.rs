//! Writes a [`Batch`] atomically, each operation to the column families that may hold its keys.

use bytes::Bytes;
use rocksdb::{WriteBatch, WriteOptions};
use seams::{Batch, DiskError, Operation, Range};

use super::RocksDb;

/// The most overhead that RocksDB adds per operation, and for the batch's header.
const OPERATION_BYTES: usize = 16;

impl RocksDb {
    pub(super) fn write_batch(&self, batch: &Batch) -> Result<(), DiskError> {
        let bytes = batch.bytes() + OPERATION_BYTES * (1 + batch.operations().len());
        let families = self.families.handles(&self.db);
        let mut writes = WriteBatch::with_capacity_bytes(bytes);
        let mut deletable = Vec::new();
        for operation in sorted_operations(batch) {
            match operation {
                Operation::Put { key, value } => writes.put_cf(families.for_write(key), key, value),
                Operation::Delete { key } => {
                    for family in families.for_key(key) {
                        writes.delete_cf(family, key);
                    }
                }
                Operation::DeleteRange { from, to } => {
                    let range = Range::new(from.clone(), to.clone());
                    for family in families.for_range(&range) {
                        writes.delete_range_cf(family, from, to);
                    }
                }
                Operation::DeleteRangeLazily { from, to } => {
                    let range = Range::new(from.clone(), to.clone());
                    let (ordered, in_default) = families.for_lazy_delete(&range);
                    deletable.extend(ordered.map(|prefix| (prefix, from, to)));
                    // Starts at the first existing key, so that no tombstone covers the same keys again.
                    if let Some(family) = in_default
                        && let Some((first, _)) = self.reader().first(family, &range)?
                    {
                        writes.delete_range_cf(family, &*first, &**to);
                    }
                }
            }
        }
        let mut options = WriteOptions::default();
        options.disable_wal(true);
        self.db
            .write_opt(writes, &options)
            .map_err(|error| self.failed("writing to", error))?;
        for (prefix, from, to) in deletable {
            self.deletable.put(prefix, from.clone(), to.clone());
        }
        Ok(())
    }
}

/// Sorts the operations by key, because RocksDB inserts ascending keys without a search. The sort is stable. A batch with a range deletion
/// is left unsorted, because that must affect only the operations before it.
fn sorted_operations(batch: &Batch) -> Vec<&Operation> {
    fn key(operation: &Operation) -> Option<&Bytes> {
        match operation {
            Operation::Put { key, .. } | Operation::Delete { key } => Some(key),
            Operation::DeleteRange { .. } | Operation::DeleteRangeLazily { .. } => None,
        }
    }
    let mut operations: Vec<_> = batch.operations().iter().collect();
    if operations.iter().all(|operation| key(operation).is_some()) {
        operations.sort_by(|one, other| key(one).cmp(&key(other)));
    }
    operations
}
