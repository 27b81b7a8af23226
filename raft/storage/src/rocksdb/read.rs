//! Point reads, parallel multi-gets and range scans across column families, of the live database or of a snapshot.

use std::panic::resume_unwind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use rocksdb::{ColumnFamily, DB, IteratorMode, Snapshot};
use seams::{DiskError, Order, Pair, Pairs, Range, Reader};
use self_cell::self_cell;

use super::RocksDb;
use super::column_families::{self, ColumnFamilies, Handles};
use super::error::translate;
use super::options::{as_of, bounded};

/// The most threads for one multi-get. Concurrent requests multiply a disk's throughput.
const READERS: usize = 8;
/// The fewest keys that justify another thread.
const KEYS_PER_READER_MIN: usize = 64;

impl RocksDb {
    pub(super) fn reader(&self) -> ReadContext<'_> {
        ReadContext {
            db: &self.db,
            snapshot: None,
            families: self.families.handles(&self.db),
            path: self.path(),
        }
    }
}

impl Reader for RocksDb {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, DiskError> {
        self.reader().get(key)
    }

    fn multi_get(&self, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>, DiskError> {
        let per_reader = keys.len().div_ceil(READERS).max(KEYS_PER_READER_MIN);
        if keys.len() <= per_reader {
            return self.reader().multi_get(keys);
        }
        let read = std::thread::scope(|threads| {
            let readers = keys.chunks(per_reader).map(|part| {
                let read = move || self.reader().multi_get(part);
                let reader = std::thread::Builder::new().name("read".to_owned());
                // If no thread can be spawned, read on this one.
                reader.spawn_scoped(threads, read).map_err(|_| read())
            });
            let readers: Vec<_> = readers.collect();
            let parts = readers.into_iter().map(|reader| match reader {
                Ok(reader) => reader.join().unwrap_or_else(|panic| resume_unwind(panic)),
                Err(read) => read,
            });
            parts.collect::<Result<Vec<_>, _>>()
        })?;
        Ok(read.into_iter().flatten().collect())
    }

    fn iterate(&self, range: &Range, order: Order) -> Result<Pairs<'_>, DiskError> {
        Ok(self.reader().iterate(range, order))
    }

    fn last_of_each(&self, ranges: &[Range]) -> Result<Vec<Option<Pair>>, DiskError> {
        self.reader().last_of_each(ranges)
    }
}

/// Reads the live database, or a RocksDB snapshot of it.
pub(super) struct ReadContext<'a> {
    db: &'a DB,
    snapshot: Option<&'a Snapshot<'a>>,
    families: Handles<'a>,
    path: PathBuf,
}

impl<'a> ReadContext<'a> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, DiskError> {
        for family in self.families.for_key(key) {
            let value = self.db.get_cf_opt(family, key, &as_of(self.snapshot));
            if let Some(value) = value.map_err(|error| self.read_error(key, error))? {
                return Ok(Some(value.into()));
            }
        }
        Ok(None)
    }

    fn multi_get(&self, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>, DiskError> {
        let first = keys.iter().map(|key| (self.families.for_write(key), *key));
        let values = self.db.multi_get_cf_opt(first, &as_of(self.snapshot));
        keys.iter()
            .zip(values)
            .map(
                |(key, value)| match value.map_err(|error| self.read_error(key, error))? {
                    Some(value) => Ok(Some(value.into())),
                    None if self.families.for_key(key).count() > 1 => self.get(key),
                    None => Ok(None),
                },
            )
            .collect()
    }

    fn iterate(&self, range: &Range, order: Order) -> Pairs<'a> {
        let families = self.families.for_range(range);
        // A scan of several families needs a snapshot to be consistent.
        let now = (self.snapshot.is_none() && families.len() > 1).then(|| self.db.snapshot());
        let snapshot = self.snapshot.or(now.as_ref());
        let lists = families
            .into_iter()
            .map(|family| self.pairs(family, range, order, snapshot));
        column_families::merged(lists.collect(), order, now)
    }

    /// Reuses one iterator, because a new one must open every sorted run again.
    fn last_of_each(&self, ranges: &[Range]) -> Result<Vec<Option<Pair>>, DiskError> {
        let from = ranges.iter().map(|range| &range.from).min();
        let ends: Option<Vec<_>> = ranges.iter().map(|range| range.to.as_ref()).collect();
        let to = ends.iter().flatten().max();
        let all = from
            .zip(to)
            .map(|(from, to)| Range::new(from.clone(), to.to_vec()));
        let families = all.iter().flat_map(|all| self.families.for_range(all));
        let (Some(all), Some(ends), [family]) = (&all, &ends, &Vec::from_iter(families)[..]) else {
            let last = |range| self.iterate(range, Order::Descending).next().transpose();
            return ranges.iter().map(last).collect();
        };
        let mut cursor = self
            .db
            .raw_iterator_cf_opt(*family, bounded(all, self.snapshot));
        let mut found = Vec::with_capacity(ranges.len());
        for (range, end) in ranges.iter().zip(ends) {
            cursor.seek_for_prev(end);
            if cursor.key() == Some(end.as_slice()) {
                cursor.prev();
            }
            cursor
                .status()
                .map_err(|error| self.read_error(&range.from, error))?;
            let pair = cursor.item().filter(|(key, _)| **key >= *range.from);
            let copy = Bytes::copy_from_slice;
            found.push(pair.map(|(key, value)| (copy(key), copy(value))));
        }
        Ok(found)
    }

    /// Iterates over one family.
    fn pairs(
        &self,
        family: &ColumnFamily,
        range: &Range,
        order: Order,
        snapshot: Option<&Snapshot<'_>>,
    ) -> Pairs<'a> {
        let options = bounded(range, snapshot);
        let pairs = self.db.iterator_cf_opt(family, options, mode(order));
        let path = self.path.clone();
        Box::new(pairs.map(move |pair| pair_of(pair, &path)))
    }

    pub(super) fn first(
        &self,
        family: &ColumnFamily,
        range: &Range,
    ) -> Result<Option<Pair>, DiskError> {
        let mut pairs = self.pairs(family, range, Order::Ascending, self.snapshot);
        pairs.next().transpose()
    }

    fn read_error(&self, key: &[u8], error: rocksdb::Error) -> DiskError {
        let what = format!(
            "reading key {} of {}",
            key.escape_ascii(),
            self.path.display()
        );
        translate(&what, error)
    }
}

self_cell! {
    /// A snapshot together with the database that it borrows from.
    struct OwnedSnapshot {
        owner: Arc<DB>,
        #[covariant]
        dependent: Snapshot,
    }
}

/// A point-in-time view of the database.
pub(super) struct View {
    snapshot: OwnedSnapshot,
    families: ColumnFamilies,
    path: PathBuf,
}

impl View {
    pub(super) fn new(rocks: &RocksDb) -> Self {
        Self {
            snapshot: OwnedSnapshot::new(rocks.db.clone(), |db| db.snapshot()),
            families: rocks.families.clone(),
            path: rocks.path(),
        }
    }

    fn reader(&self) -> ReadContext<'_> {
        ReadContext {
            db: self.snapshot.borrow_owner(),
            snapshot: Some(self.snapshot.borrow_dependent()),
            families: self.families.handles(self.snapshot.borrow_owner()),
            path: self.path.clone(),
        }
    }
}

impl Reader for View {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, DiskError> {
        self.reader().get(key)
    }

    fn multi_get(&self, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>, DiskError> {
        self.reader().multi_get(keys)
    }

    fn iterate(&self, range: &Range, order: Order) -> Result<Pairs<'_>, DiskError> {
        Ok(self.reader().iterate(range, order))
    }
}

fn mode(order: Order) -> IteratorMode<'static> {
    match order {
        Order::Ascending => IteratorMode::Start,
        Order::Descending => IteratorMode::End,
    }
}

type Raw = Result<(Box<[u8]>, Box<[u8]>), rocksdb::Error>;

fn pair_of(pair: Raw, path: &Path) -> Result<(Bytes, Bytes), DiskError> {
    match pair {
        Ok((key, value)) => Ok((Bytes::from(key), Bytes::from(value))),
        Err(error) => {
            let what = format!("reading a range of {}", path.display());
            Err(translate(&what, error))
        }
    }
}
