//! Reads of the write-ahead log, and consistent views of it.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use seams::{DiskError, Order, Pair, Pairs, Range, Reader};

use super::Wal;
use super::index::{Index, Stored};

fn get(index: &Index, folder: &Path, key: &[u8]) -> Result<Option<Bytes>, DiskError> {
    let stored = index.values.get(key);
    stored.map(|stored| stored.read(folder, key)).transpose()
}

fn pairs(index: &Index, folder: &Path, range: &Range, order: Order) -> Pairs<'static> {
    let mut locations = index.range(range);
    if order == Order::Descending {
        locations.reverse();
    }
    let folder = folder.to_owned();
    let read = move |(key, stored): (Bytes, Stored)| -> Result<Pair, DiskError> {
        let value = stored.read(&folder, &key)?;
        Ok((key, value))
    };
    Box::new(locations.into_iter().map(read))
}

impl Reader for Wal {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, DiskError> {
        get(&self.read_index(), &self.folder, key)
    }

    fn multi_get(&self, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>, DiskError> {
        let index = self.read_index();
        let values = keys.iter().map(|key| get(&index, &self.folder, key));
        values.collect()
    }

    fn iterate(&self, range: &Range, order: Order) -> Result<Pairs<'_>, DiskError> {
        Ok(pairs(&self.read_index(), &self.folder, range, order))
    }
}

/// A point-in-time view of the log.
pub(super) struct View {
    pub(super) index: Index,
    pub(super) folder: PathBuf,
}

impl Reader for View {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, DiskError> {
        get(&self.index, &self.folder, key)
    }

    fn multi_get(&self, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>, DiskError> {
        let values = keys.iter().map(|key| self.get(key));
        values.collect()
    }

    fn iterate(&self, range: &Range, order: Order) -> Result<Pairs<'_>, DiskError> {
        Ok(pairs(&self.index, &self.folder, range, order))
    }
}
