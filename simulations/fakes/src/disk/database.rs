//! One database of a fake disk: its current contents, the undo log since the last sync, and its encoding as a file.

use bytes::Bytes;
use imbl::OrdMap;
use seams::{Batch, DiskError, Operation, Order, Pairs, Range, Reader, Statistics};
use std::collections::VecDeque;

/// The most batches that a crash can undo. Older ones count as written back by the page cache.
const UNSYNCED_MAX: usize = 2_048;

/// A persistent map, so that a view of it costs nothing.
pub type Map = OrdMap<Bytes, Bytes>;

#[derive(Clone, Default)]
pub struct Database {
    pub current: Map,
    /// The size of the keys and values in `current`.
    pub bytes: u64,
    /// The undo record of each batch since the last sync, oldest first.
    pub unsynced: VecDeque<Undo>,
    pub statistics: Statistics,
    /// The cached result of [`Self::packed`], because a snapshot is read in many chunks.
    packed: Option<Bytes>,
}

/// Keys and their previous values, in write order.
pub type Undo = Vec<(Bytes, Option<Bytes>)>;

impl Database {
    /// A database with these contents, all of them synced.
    pub fn of(current: Map) -> Self {
        Self {
            bytes: current.iter().map(|(key, value)| size(key, value)).sum(),
            current,
            ..Self::default()
        }
    }

    /// The contents encoded as one file.
    pub fn packed(&mut self) -> Bytes {
        let packed = self.packed.get_or_insert_with(|| pack(&self.current));
        packed.clone()
    }

    /// Applies a batch without syncing it. Puts of the keys that `skips` selects are dropped.
    pub fn write(&mut self, batch: Batch, skips: impl Fn(&[u8]) -> bool) {
        self.packed = None;
        let mut undo = Undo::with_capacity(batch.operations().len());
        for operation in batch.into_operations() {
            match operation {
                Operation::Put { key, .. } if skips(&key) => {}
                Operation::Put { key, value } => {
                    let before = self.set(&key, Some(value));
                    undo.push((key, before));
                }
                Operation::Delete { key } => {
                    let before = self.set(&key, None);
                    undo.push((key, before));
                }
                Operation::DeleteRange { from, to } | Operation::DeleteRangeLazily { from, to } => {
                    let deleted = self.current.range(from..to);
                    let deleted: Vec<_> = deleted.map(|(key, _)| key.clone()).collect();
                    for key in deleted {
                        let before = self.set(&key, None);
                        undo.push((key, before));
                    }
                }
            }
        }
        self.unsynced.push_back(undo);
        if self.unsynced.len() > UNSYNCED_MAX {
            self.unsynced.pop_front();
        }
    }

    pub fn sync(&mut self) {
        self.unsynced.clear();
        self.statistics.wal_syncs += 1;
    }

    /// Undoes all but the first `kept` batches since the last sync.
    pub fn crash(&mut self, kept: usize) {
        self.packed = None;
        let unsynced = std::mem::take(&mut self.unsynced);
        for undo in unsynced.into_iter().skip(kept).rev() {
            for (key, before) in undo.into_iter().rev() {
                self.set(&key, before);
            }
        }
    }

    /// Writes or deletes a key, and returns its previous value.
    fn set(&mut self, key: &Bytes, value: Option<Bytes>) -> Option<Bytes> {
        self.bytes += value.as_ref().map_or(0, |value| size(key, value));
        let before = match value {
            Some(value) => self.current.insert(key.clone(), value),
            None => self.current.remove(key),
        };
        self.bytes -= before.as_ref().map_or(0, |before| size(key, before));
        before
    }
}

fn size(key: &Bytes, value: &Bytes) -> u64 {
    (key.len() + value.len()) as u64
}

/// An immutable snapshot of a database.
pub struct View(pub Map);

impl Reader for View {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, DiskError> {
        Ok(self.0.get(key).cloned())
    }

    fn multi_get(&self, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>, DiskError> {
        Ok(keys.iter().map(|key| self.0.get(*key).cloned()).collect())
    }

    fn iterate(&self, range: &Range, order: Order) -> Result<Pairs<'_>, DiskError> {
        Ok(pairs(self.0.clone(), range, order))
    }
}

/// Iterates lazily over a range of an immutable map.
pub fn pairs(map: Map, range: &Range, order: Order) -> Pairs<'static> {
    let (mut from, mut to) = (
        Bytes::from(range.from.clone()),
        range.to.clone().map(Bytes::from),
    );
    let mut done = to.as_ref().is_some_and(|to| *to <= from);
    Box::new(std::iter::from_fn(move || {
        if done {
            return None;
        }
        let next = match (&to, order) {
            (Some(to), Order::Ascending) => map.range(from.clone()..to.clone()).next(),
            (None, Order::Ascending) => map.range(from.clone()..).next(),
            (Some(to), Order::Descending) => map.range(from.clone()..to.clone()).next_back(),
            (None, Order::Descending) => map.range(from.clone()..).next_back(),
        };
        let (key, value) = next.map(|(key, value)| (key.clone(), value.clone()))?;
        match order {
            Order::Ascending => {
                // The next key in order: this one and a zero byte.
                let mut after = key.to_vec();
                after.push(0);
                from = after.into();
                done = to.as_ref().is_some_and(|to| *to <= from);
            }
            Order::Descending => {
                to = Some(key.clone());
                done = key <= from;
            }
        }
        Some(Ok((key, value)))
    }))
}

/// Encodes each key and value with a length prefix, and appends a checksum.
fn pack(map: &Map) -> Bytes {
    let pairs = map.iter();
    let pairs: usize = pairs.map(|(key, value)| 8 + key.len() + value.len()).sum();
    let mut bytes = Vec::with_capacity(pairs + CHECKSUM_BYTES);
    for (key, value) in map {
        for part in [key, value] {
            bytes.extend_from_slice(&(part.len() as u32).to_le_bytes());
            bytes.extend_from_slice(part);
        }
    }
    bytes.extend_from_slice(&checksum(&bytes).to_le_bytes());
    bytes.into()
}

const CHECKSUM_BYTES: usize = 8;

/// FNV-1a. It detects a flipped bit, as RocksDB's checksums do.
fn checksum(bytes: &[u8]) -> u64 {
    let step =
        |checksum: u64, byte: &u8| (checksum ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, step)
}

/// Decodes the output of [`Database::packed`]. Fails if it is truncated or its checksum does not match.
pub fn unpack(name: &str, bytes: &[u8]) -> Result<Map, DiskError> {
    let Some((mut bytes, stored)) = bytes.split_last_chunk::<CHECKSUM_BYTES>() else {
        return Err(DiskError::corrupt(name, "file is truncated"));
    };
    if checksum(bytes) != u64::from_le_bytes(*stored) {
        return Err(DiskError::corrupt(name, "checksum mismatch"));
    }
    let mut part = || -> Option<Bytes> {
        let (len, rest) = bytes.split_first_chunk::<4>()?;
        let (part, rest) = rest.split_at_checked(u32::from_le_bytes(*len) as usize)?;
        bytes = rest;
        Some(Bytes::copy_from_slice(part))
    };
    let mut map = Map::new();
    while let Some(key) = part() {
        let value = part().ok_or_else(|| DiskError::corrupt(name, "a value is missing"))?;
        map.insert(key, value);
    }
    if bytes.is_empty() {
        Ok(map)
    } else {
        Err(DiskError::corrupt(name, "file is truncated"))
    }
}
