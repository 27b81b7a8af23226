//! A server's storage: a directory of small files and databases.
//!
//! A database is one ordered map, because RocksDB and an in-memory map can both provide that, and its behaviour in a crash is easy to
//! state. Every call blocks, so async code makes slow calls on a [`crate::Runtime`] worker.
//!
//! # The contract after a crash
//!
//! Each database recovers a prefix of the batches written to it, each atomically. The prefix reaches at least to the last successful
//! `flush` or `write` with [`Synced::Yes`]. A small file recovers one of its written versions, no older than the last `write_file` that
//! returned. There is no ordering between databases. After an error from `write`, `flush` or `write_file` the outcome is unknown: the
//! caller must stop writing to that database and reopen it.

use std::fmt;
use std::io;
use std::sync::Arc;

use bytes::Bytes;

/// A server's data directory, held by one process at a time.
///
/// Names are single path components of `[a-z0-9._-]`. Small files and databases share one namespace.
pub trait Directory: Send + Sync + 'static {
    /// Opens a database, creating an empty one where there is none. A name is open at most once at a time.
    fn open(&self, name: &str, options: &DiskOptions) -> Result<Arc<dyn Disk>, DiskError>;

    /// Whether there is a database or checkpoint of this name.
    fn exists(&self, name: &str) -> Result<bool, DiskError>;

    /// Removes a database or checkpoint that is not open. Succeeds if it does not exist.
    fn remove(&self, name: &str) -> Result<(), DiskError>;

    /// Names of all databases and checkpoints, in order.
    fn list(&self) -> Result<Vec<String>, DiskError>;

    /// A small file's content.
    fn read_file(&self, name: &str) -> Result<Option<Vec<u8>>, DiskError>;

    /// Replaces a small file atomically and durably.
    fn write_file(&self, name: &str, content: &[u8]) -> Result<(), DiskError>;

    /// The total and free space of the directory's file system.
    fn capacity(&self) -> Result<DiskCapacity, DiskError>;

    /// Sets the free bytes that [`Disk::reclaim`] leaves alone. With less than that free, it frees even small amounts of garbage.
    fn set_reserve(&self, _bytes: u64) {}

    /// The size of the ballast: disk space that is allocated and unused, for release on a full disk. `None` if this directory keeps none.
    fn ballast(&self) -> Option<u64> {
        None
    }

    /// Allocates the ballast, or releases it if `bytes` is zero.
    fn set_ballast(&self, _bytes: u64) -> Result<(), DiskError> {
        Ok(())
    }

    /// The files of a checkpoint, or of a database that is not open, by name.
    fn files(&self, name: &str) -> Result<Vec<FileInfo>, DiskError>;

    /// The size of the files that this checkpoint once shared with its database, and that only it still references.
    fn exclusive_bytes(&self, _name: &str) -> Result<u64, DiskError> {
        Ok(0)
    }

    /// Up to `len` bytes of one of those files from `offset`; fewer only at its end.
    fn read_at(&self, name: &str, file: &str, offset: u64, len: usize) -> Result<Bytes, DiskError>;

    /// Verifies all of a checkpoint, or of a closed database without a write-ahead log. An error says where the corruption is.
    fn verify(&self, name: &str) -> Result<(), DiskError>;

    /// Appends to a file of a database that is being assembled, creating both if necessary. An `offset` of zero truncates the file; any
    /// other must equal its length.
    fn append_at(
        &self,
        name: &str,
        file: &str,
        offset: u64,
        content: &[u8],
    ) -> Result<(), DiskError>;

    /// Makes all that was appended to this database durable.
    fn sync(&self, name: &str) -> Result<(), DiskError>;
}

/// A file system's capacity, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskCapacity {
    pub total: u64,
    /// The space available to this process.
    pub free: u64,
}

/// High enough that a flush that a caller waits for, as before a checkpoint, takes about 50 ms.
const BACKGROUND_BYTES_PER_S: u64 = 256 << 20;

/// How a database is opened.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DiskOptions {
    /// With a write-ahead log a write can be synced by itself. Without one, writes are durable only after `flush`,
    /// which costs far less when whatever is lost can be replayed from elsewhere.
    pub wal: bool,
    /// The size of the block cache.
    pub cache_bytes: usize,
    /// The bytes of writes buffered in memory before they are flushed to a file.
    pub write_buffer_bytes: usize,
    /// The rate limit for flushes and compactions, with priority for flushes. It should be far above the sustained write rate, but keep a
    /// full compaction from saturating the disk.
    pub background_bytes_per_s: u64,
    /// One-byte prefixes of keys that are written once, in ascending order. Such keys can be stored separately and never rewritten.
    pub in_order: Vec<u8>,
    /// Opens the database without migrating it, so that the release that wrote it can still read it. Writes may fail.
    pub read_only: bool,
}

impl DiskOptions {
    /// A database whose writes can be synced one by one.
    pub fn with_wal() -> Self {
        Self {
            wal: true,
            cache_bytes: 8 << 20,
            write_buffer_bytes: 16 << 20,
            background_bytes_per_s: BACKGROUND_BYTES_PER_S,
            in_order: Vec::new(),
            read_only: false,
        }
    }

    /// A database that is durable up to its last flush. The write buffer is small, because a start replays what was not flushed, and each
    /// insert searches the buffer.
    pub fn without_wal() -> Self {
        Self {
            wal: false,
            cache_bytes: 64 << 20,
            write_buffer_bytes: 16 << 20,
            background_bytes_per_s: BACKGROUND_BYTES_PER_S,
            in_order: Vec::new(),
            read_only: false,
        }
    }

    /// Sets `read_only`.
    #[must_use]
    pub fn read_only(self) -> Self {
        Self {
            read_only: true,
            ..self
        }
    }

    /// Sets the prefixes of the keys that are written in ascending order.
    #[must_use]
    pub fn in_order(self, first_bytes: &[u8]) -> Self {
        Self {
            in_order: first_bytes.to_vec(),
            ..self
        }
    }
}

/// A key and its value.
pub type Pair = (Bytes, Bytes);

/// A lazy iterator over pairs in key order.
pub type Pairs<'a> = Box<dyn Iterator<Item = Result<Pair, DiskError>> + 'a>;

/// Read access to a live database, or to a point-in-time view of it.
pub trait Reader: Send + Sync {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, DiskError>;

    /// One result per key, in the order given. Only a view guarantees that they are from one point in time.
    fn multi_get(&self, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>, DiskError>;

    /// The pairs of a range. From a database (not a view) it reads as of the moment it was called.
    fn iterate(&self, range: &Range, order: Order) -> Result<Pairs<'_>, DiskError>;

    /// The first `limit` pairs of a range in this order.
    fn scan(&self, range: &Range, order: Order, limit: usize) -> Result<Vec<Pair>, DiskError> {
        self.iterate(range, order)?.take(limit).collect()
    }

    /// The last pair of each range, in the order asked. Fastest when the ranges ascend.
    fn last_of_each(&self, ranges: &[Range]) -> Result<Vec<Option<Pair>>, DiskError> {
        let last = |range| self.iterate(range, Order::Descending)?.next().transpose();
        ranges.iter().map(last).collect()
    }
}

/// An open database.
pub trait Disk: Reader + Send + Sync + 'static {
    /// A consistent point-in-time view. It pins the disk space of overwritten data, so keep it no longer than a request.
    fn view(&self) -> Result<Box<dyn Reader>, DiskError>;

    /// Writes all of a batch, or nothing. Visible to readers when it returns; durable too with [`Synced::Yes`] (which
    /// in a database without a WAL is a `flush` after the write).
    fn write(&self, batch: Batch, synced: Synced) -> Result<(), DiskError>;

    /// Whether an unsynced write of a few KiB would now go only to memory, without waiting for the disk.
    fn can_write_without_blocking(&self) -> bool;

    /// Makes everything written so far durable.
    fn flush(&self) -> Result<(), DiskError>;

    /// Creates a durable point-in-time copy named `into`, which must not exist, in the same directory. It can be opened, or read file by
    /// file. It is cheap, because it shares the immutable files.
    fn checkpoint(&self, into: &str) -> Result<(), DiskError>;

    /// Frees the space of deleted keys if there are enough of them, even if that rewrites live data. Call it periodically when deleting
    /// or overwriting much. It waits for a flush at most; the rest runs in the background.
    fn reclaim(&self) -> Result<(), DiskError> {
        Ok(())
    }

    /// Compresses new files with zstd and in larger blocks, until the database is closed. Earlier releases cannot read such files.
    fn use_zstd(&self) -> Result<(), DiskError> {
        Ok(())
    }

    /// A hint that about this many of the newest bytes will be read soon. Reading whole files ahead is faster than random reads. Errors are
    /// left for the reads to report.
    fn prefetch(&self, _newest_bytes: u64) {}

    /// Empties the block cache, so that every block is next read from its file and verified.
    fn drop_cache(&self) {}

    fn statistics(&self) -> Statistics;

    /// Roughly how many bytes it takes on disk.
    fn size(&self) -> Result<u64, DiskError>;
}

/// Whether a write waits until it is durable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Synced {
    Yes,
    No,
}

/// Which way a range is read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Order {
    Ascending,
    Descending,
}

/// Keys from `from` up to but without `to`; no `to` means to the end.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Range {
    pub from: Vec<u8>,
    pub to: Option<Vec<u8>>,
}

impl Range {
    pub fn all() -> Self {
        Self {
            from: Vec::new(),
            to: None,
        }
    }

    /// `from` inclusive, `to` exclusive.
    pub fn new(from: impl Into<Vec<u8>>, to: impl Into<Vec<u8>>) -> Self {
        Self {
            from: from.into(),
            to: Some(to.into()),
        }
    }

    /// All keys that begin with `prefix`.
    pub fn prefix(prefix: impl Into<Vec<u8>>) -> Self {
        let from = prefix.into();
        let mut to = from.clone();
        // The end is the prefix with its last byte below 0xff incremented. A prefix of only 0xff bytes has no end.
        while let Some(last) = to.pop() {
            if last < u8::MAX {
                to.push(last + 1);
                return Self { from, to: Some(to) };
            }
        }
        Self { from, to: None }
    }

    pub fn contains(&self, key: &[u8]) -> bool {
        key >= self.from.as_slice() && self.to.as_deref().is_none_or(|to| key < to)
    }
}

/// One step of a batch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Operation {
    Put {
        key: Bytes,
        value: Bytes,
    },
    Delete {
        key: Bytes,
    },
    /// From inclusive, to exclusive.
    DeleteRange {
        from: Bytes,
        to: Bytes,
    },
    /// A range deletion that may be deferred ([`Batch::delete_range_lazily`]).
    DeleteRangeLazily {
        from: Bytes,
        to: Bytes,
    },
}

/// Writes that happen together, in the order they were added: a later one on the same key wins.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Batch {
    operations: Vec<Operation>,
    bytes: usize,
}

impl Batch {
    pub fn new() -> Self {
        Self::default()
    }

    pub fn put(&mut self, key: impl Into<Bytes>, value: impl Into<Bytes>) {
        let (key, value) = (key.into(), value.into());
        self.bytes += key.len() + value.len();
        self.operations.push(Operation::Put { key, value });
    }

    pub fn delete(&mut self, key: impl Into<Bytes>) {
        let key = key.into();
        self.bytes += key.len();
        self.operations.push(Operation::Delete { key });
    }

    /// `from` inclusive, `to` exclusive.
    pub fn delete_range(&mut self, from: impl Into<Bytes>, to: impl Into<Bytes>) {
        let (from, to) = (from.into(), to.into());
        self.bytes += from.len() + to.len();
        self.operations.push(Operation::DeleteRange { from, to });
    }

    /// Deletes a range lazily: its keys disappear now, later, or in part never. They must not be read or written again, except through
    /// earlier views.
    ///
    /// It is cheapest for an ordered prefix ([`DiskOptions::in_order`]) if the range starts at the prefix's first key: [`Disk::reclaim`]
    /// then deletes whole files. Only the latest range of each prefix counts.
    pub fn delete_range_lazily(&mut self, from: impl Into<Bytes>, to: impl Into<Bytes>) {
        let (from, to) = (from.into(), to.into());
        self.bytes += from.len() + to.len();
        self.operations
            .push(Operation::DeleteRangeLazily { from, to });
    }

    /// Appends another batch's operations.
    pub fn append(&mut self, mut other: Self) {
        self.bytes += other.bytes;
        self.operations.append(&mut other.operations);
    }

    pub fn operations(&self) -> &[Operation] {
        &self.operations
    }

    pub fn into_operations(self) -> Vec<Operation> {
        self.operations
    }

    pub fn is_empty(&self) -> bool {
        self.operations.is_empty()
    }

    /// The total size of the keys and values.
    pub fn bytes(&self) -> usize {
        self.bytes
    }
}

/// A file of a database.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileInfo {
    pub name: String,
    pub len: u64,
}

/// Counters since the database was opened. On a real disk, those of flushes and compactions come from RocksDB.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Statistics {
    /// How often the write-ahead log was synced.
    pub wal_syncs: u64,
    /// Bytes written to the write-ahead log.
    pub wal_bytes: u64,
    /// Bytes of all batches.
    pub written_bytes: u64,
    pub keys_written: u64,
    /// Bytes written to files by flushes.
    pub flush_bytes: u64,
    /// Bytes written again by compactions.
    pub compaction_bytes: u64,
}

/// What went wrong with the disk. `what` says which file, database or key, and what was being done.
#[derive(Debug, thiserror::Error)]
pub enum DiskError {
    #[error("{what}: {source}")]
    Io { what: String, source: io::Error },
    /// The stored data is corrupt. It is never retried or served; the server explains how to rebuild it from its peers.
    #[error("{what}: corrupt: {detail}")]
    Corrupt { what: String, detail: String },
    #[error("{what}: no space left on the disk")]
    Full { what: String },
    #[error("{path} is in use by {}", Holder(*pid))]
    InUse { path: String, pid: Option<u32> },
    /// The database was closed, or a simulated crash invalidated the handle.
    #[error("{what}: closed")]
    Closed { what: String },
}

impl DiskError {
    /// Adds context to an I/O error. A full disk or an exceeded quota becomes [`Self::Full`].
    pub fn io(what: impl Into<String>, source: io::Error) -> Self {
        let what = what.into();
        match source.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Self::Full { what },
            _ => Self::Io { what, source },
        }
    }

    pub fn corrupt(what: impl Into<String>, detail: impl Into<String>) -> Self {
        Self::Corrupt {
            what: what.into(),
            detail: detail.into(),
        }
    }

    pub fn is_corrupt(&self) -> bool {
        matches!(self, Self::Corrupt { .. })
    }

    /// Whether an I/O error wraps a [`Self::Corrupt`], at any depth.
    pub fn wraps_corruption(error: &io::Error) -> bool {
        let Some(inner) = error.get_ref() else {
            return false;
        };
        inner.downcast_ref().is_some_and(Self::is_corrupt)
            || inner.downcast_ref().is_some_and(Self::wraps_corruption)
    }
}

struct Holder(Option<u32>);

impl fmt::Display for Holder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(pid) => write!(f, "process {pid}"),
            None => write!(f, "another process"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefix_range_ends_at_the_next_prefix() {
        let check = |prefix: &[u8], to: Option<&[u8]>| {
            assert_eq!(
                Range::prefix(prefix),
                Range {
                    from: prefix.to_vec(),
                    to: to.map(<[u8]>::to_vec)
                }
            );
        };
        check(b"a", Some(b"b"));
        check(b"a/", Some(b"a0"));
        check(b"a\xff", Some(b"b"));
        check(b"\xff\xff", None);
        check(b"", None);
    }
}
