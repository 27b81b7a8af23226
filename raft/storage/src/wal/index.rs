//! The in-memory index of the write-ahead log: where each key's value is, and how much of each segment is live.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use seams::{DiskError, Operation, Range};

use super::record::{Extent, checksum};
use super::segment::Segment;

/// Values up to this size are stored inline in the index.
const INLINE_BYTES_MAX: usize = 64;

/// The location of every live key.
#[derive(Default, Clone)]
pub(super) struct Index {
    pub(super) values: BTreeMap<Bytes, Stored>,
    /// The live data by segment number. Segments with none are absent.
    pub(super) live: BTreeMap<u64, LiveData>,
}

#[derive(Default, Clone, Copy)]
pub(super) struct LiveData {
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
    Inline(Bytes),
    OnDisk {
        record: u64,
        extent: Extent,
        sum: u32,
    },
}

impl Index {
    pub(super) fn apply(
        &mut self,
        segment: &Arc<Segment>,
        record: u64,
        operation: &Operation,
        extent: Extent,
    ) {
        match operation {
            Operation::Put { key, value } => {
                let value = if value.len() <= INLINE_BYTES_MAX {
                    Value::Inline(Bytes::copy_from_slice(value))
                } else {
                    let sum = checksum(&[value]);
                    Value::OnDisk {
                        record,
                        extent,
                        sum,
                    }
                };
                let live = self.live.entry(segment.number).or_default();
                live.keys += 1;
                live.bytes += (key.len() + extent.len) as u64;
                let stored = Stored {
                    segment: segment.clone(),
                    value,
                };
                // Copied, because a slice would keep the whole record in memory.
                let kept = Bytes::copy_from_slice(key);
                if let Some(before) = self.values.insert(kept, stored) {
                    self.subtract_live(key, &before);
                }
            }
            Operation::Delete { key } => {
                if let Some(before) = self.values.remove(key) {
                    self.subtract_live(key, &before);
                }
            }
            Operation::DeleteRange { from, to } | Operation::DeleteRangeLazily { from, to } => {
                let deleted = self.range(&Range::new(from.as_ref(), to.as_ref()));
                for (key, before) in deleted {
                    self.values.remove(&key);
                    self.subtract_live(&key, &before);
                }
            }
        }
    }

    fn subtract_live(&mut self, key: &[u8], stored: &Stored) {
        let number = stored.segment.number;
        if let Some(live) = self.live.get_mut(&number) {
            live.keys -= 1;
            live.bytes -= (key.len() + stored.value.len()) as u64;
            if live.keys == 0 {
                self.live.remove(&number);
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
            Self::Inline(value) => value.len(),
            Self::OnDisk { extent, .. } => extent.len,
        }
    }
}

impl Stored {
    pub(super) fn read(&self, folder: &Path, key: &[u8]) -> Result<Bytes, DiskError> {
        match &self.value {
            Value::Inline(value) => Ok(value.clone()),
            Value::OnDisk {
                record,
                extent,
                sum,
            } => {
                let value = self.segment.read(*record, *extent)?;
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
