//! The in-memory index of the write-ahead log: where each key's value is, and how much of each segment is live.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use seams::{DiskError, Operation, Range};

use super::record::{Within, checksum};
use super::segment::Segment;

/// Values up to this size are stored inline in the index.
const SMALL_BYTES: usize = 64;

/// The location of every live key.
#[derive(Default, Clone)]
pub(super) struct Index {
    pub(super) values: BTreeMap<Bytes, Stored>,
    /// The live data by segment number. Segments with none are absent.
    pub(super) alive: BTreeMap<u64, Alive>,
}

#[derive(Default, Clone, Copy)]
pub(super) struct Alive {
    keys: u64,
    pub(super) bytes: u64,
}

#[derive(Clone)]
pub(super) struct Stored {
    pub(super) segment: Arc<Segment>,
    value: Value,
}

#[derive(Clone)]
enum Value {
    Here(Bytes),
    There {
        record: u64,
        within: Within,
        sum: u32,
    },
}

impl Index {
    pub(super) fn publish(
        &mut self,
        segment: &Arc<Segment>,
        record: u64,
        operation: &Operation,
        within: Within,
    ) {
        match operation {
            Operation::Put { key, value } => {
                let value = if value.len() <= SMALL_BYTES {
                    Value::Here(Bytes::copy_from_slice(value))
                } else {
                    let sum = checksum(&[value]);
                    Value::There {
                        record,
                        within,
                        sum,
                    }
                };
                let alive = self.alive.entry(segment.number).or_default();
                alive.keys += 1;
                alive.bytes += (key.len() + within.len) as u64;
                let stored = Stored {
                    segment: segment.clone(),
                    value,
                };
                // Copied, because a slice would keep the whole record in memory.
                let kept = Bytes::copy_from_slice(key);
                if let Some(before) = self.values.insert(kept, stored) {
                    self.forget(key, &before);
                }
            }
            Operation::Delete { key } => {
                if let Some(before) = self.values.remove(key) {
                    self.forget(key, &before);
                }
            }
            Operation::DeleteRange { from, to } | Operation::Forget { from, to } => {
                let gone = self.range(&Range::new(from.as_ref(), to.as_ref()));
                for (key, before) in gone {
                    self.values.remove(&key);
                    self.forget(&key, &before);
                }
            }
        }
    }

    fn forget(&mut self, key: &[u8], stored: &Stored) {
        let number = stored.segment.number;
        if let Some(alive) = self.alive.get_mut(&number) {
            alive.keys -= 1;
            alive.bytes -= (key.len() + stored.value.len()) as u64;
            if alive.keys == 0 {
                self.alive.remove(&number);
            }
        }
    }

    /// The keys of a range, with their values' locations.
    pub(super) fn range(&self, range: &Range) -> Vec<(Bytes, Stored)> {
        let to = range.to.as_deref();
        if to.is_some_and(|to| to <= range.from.as_slice()) {
            return Vec::new();
        }
        let bounds = (
            Bound::Included(range.from.as_slice()),
            to.map_or(Bound::Unbounded, Bound::Excluded),
        );
        let values = self.values.range::<[u8], _>(bounds);
        values
            .map(|(key, stored)| (key.clone(), stored.clone()))
            .collect()
    }
}

impl Value {
    fn len(&self) -> usize {
        match self {
            Self::Here(value) => value.len(),
            Self::There { within, .. } => within.len,
        }
    }
}

impl Stored {
    pub(super) fn read(&self, folder: &Path, key: &[u8]) -> Result<Bytes, DiskError> {
        match &self.value {
            Value::Here(value) => Ok(value.clone()),
            Value::There {
                record,
                within,
                sum,
            } => {
                let value = self.segment.read(*record, *within)?;
                if checksum(&[&value]) != *sum {
                    return Err(DiskError::corrupt(
                        format!("reading key {} of {}", key.escape_ascii(), folder.display()),
                        format!(
                            "{}: the record at byte {record} is damaged",
                            self.segment.path.display()
                        ),
                    ));
                }
                Ok(value.into())
            }
        }
    }
}
