//! The on-disk format of a batch: a record of whole 512-byte sectors, each of which a disk writes atomically.
//!
//! Every sector begins with a stamp of its segment, which differs between a record's first sector and the rest. A sector that a crash
//! left unwritten still has an old stamp; a corrupt one has the right stamp and a wrong checksum. Content is never in a stamp's position.
//!
//! ```text
//! record  = sectors; the last is padded with zeros
//! sector  = stamp, 504 bytes
//! stamp   = segment number u32, checksum u32 of that and of the sector's kind
//! first   = stamp, sequence u64, durable u64, content length u32, checksum u32 of all that follows, header checksum u32, content…
//! content = operations, each: kind u8, key length u32, value length u32, key, value
//! ```
//!
//! Numbers are little-endian and checksums are CRC32C. All records with a sequence below `durable` were synced when this one was written,
//! which proves that a missing one among them was lost and not torn.

use bytes::Bytes;
use crc_fast::{CrcAlgorithm, Digest};

use seams::{Batch, Operation};

pub(super) const SECTOR: usize = 512;
const STAMP: usize = 8;
/// A sector's size without its stamp.
const SECTOR_PAYLOAD: usize = SECTOR - STAMP;
const HEADER: usize = 28;
/// The header's size without its own checksum.
const HEADER_FIELDS: usize = HEADER - 4;
const OPERATION: usize = 9;

const PUT: u8 = 1;
const DELETE: u8 = 2;
const DELETE_RANGE: u8 = 3;

/// A sector's state according to its stamp. The discriminants of `First` and `Continuation` are part of the stamp's checksum.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SectorState {
    First,
    Continuation,
    /// Not written since the file became this segment.
    Unwritten,
    Corrupt,
}

/// The stamps of a segment.
#[derive(Debug, Clone, Copy)]
pub(super) struct Stamps {
    first: [u8; STAMP],
    rest: [u8; STAMP],
}

impl Stamps {
    pub(super) fn new(number: u64) -> Self {
        // Truncation is safe, because segment numbers on disk are never 2^32 apart.
        let number = number as u32;
        Self {
            first: stamp(number, SectorState::First),
            rest: stamp(number, SectorState::Continuation),
        }
    }

    pub(super) fn read(&self, sector: &[u8]) -> SectorState {
        let Some(found) = sector.first_chunk::<STAMP>() else {
            return SectorState::Unwritten;
        };
        if *found == self.first {
            return SectorState::First;
        }
        if *found == self.rest {
            return SectorState::Continuation;
        }
        let number = u32::from_le_bytes(std::array::from_fn(|byte| found[byte]));
        let is_stale = [SectorState::First, SectorState::Continuation]
            .iter()
            .any(|kind| *found == stamp(number, *kind));
        if is_stale || *found == [0; STAMP] {
            SectorState::Unwritten
        } else {
            SectorState::Corrupt
        }
    }
}

fn stamp(number: u32, kind: SectorState) -> [u8; STAMP] {
    let number = number.to_le_bytes();
    let sum = checksum(&[&number, &[kind as u8]]).to_le_bytes();
    let mut stamp = [0; STAMP];
    stamp[..4].copy_from_slice(&number);
    stamp[4..].copy_from_slice(&sum);
    stamp
}

/// A value's offset and length in its record, not counting stamps.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Extent {
    pub(super) at: usize,
    pub(super) len: usize,
}

impl Extent {
    /// The record's bytes that hold the value, including any stamps in between.
    pub(super) fn range(self) -> std::ops::Range<usize> {
        let end = self.at + self.len;
        let last = end.saturating_sub(1).max(self.at);
        physical(self.at)..if self.len == 0 {
            physical(self.at)
        } else {
            physical(last) + 1
        }
    }

    /// Extracts the value from the bytes of [`Self::range`] by removing the stamps.
    pub(super) fn strip(self, bytes: &[u8]) -> Vec<u8> {
        let mut value = Vec::with_capacity(self.len);
        let mut left = bytes;
        let mut available = SECTOR_PAYLOAD - self.at % SECTOR_PAYLOAD;
        while !left.is_empty() {
            let (part, rest) = left.split_at(available.min(left.len()));
            value.extend_from_slice(part);
            left = rest.get(STAMP..).unwrap_or_default();
            available = SECTOR_PAYLOAD;
        }
        value
    }
}

fn physical(at: usize) -> usize {
    at / SECTOR_PAYLOAD * SECTOR + STAMP + at % SECTOR_PAYLOAD
}

/// The size of a record with `content` bytes of operations.
fn record_size(content: usize) -> usize {
    (HEADER + content).div_ceil(SECTOR_PAYLOAD) * SECTOR
}

/// The size of a batch's record.
pub(super) fn len(batch: &Batch) -> usize {
    record_size(batch.bytes() + OPERATION * batch.operations().len())
}

/// A memory alignment that satisfies `O_DIRECT` on any disk.
const ALIGNMENT: usize = 4 << 10;

/// A reusable buffer for encoding records.
#[derive(Default)]
pub(super) struct RecordBuffer {
    /// Alignment padding, and then the record from offset `begin`.
    bytes: Vec<u8>,
    begin: usize,
}

impl RecordBuffer {
    /// Encodes a batch. Returns the aligned record, and the location of each operation's value.
    pub(super) fn encode(
        &mut self,
        stamps: &Stamps,
        sequence: u64,
        durable: u64,
        batch: &Batch,
    ) -> (&[u8], Vec<Extent>) {
        let content = batch.bytes() + OPERATION * batch.operations().len();
        self.bytes.clear();
        // Reserves everything first, because a reallocation would break the alignment.
        self.bytes.reserve(ALIGNMENT + record_size(content));
        self.begin = self.bytes.as_ptr().align_offset(ALIGNMENT) % ALIGNMENT;
        self.bytes.resize(self.begin, 0);
        self.bytes.extend_from_slice(&stamps.first);
        self.bytes.extend_from_slice(&[0; HEADER]);
        let mut at = HEADER;
        let mut locations = Vec::with_capacity(batch.operations().len());
        for operation in batch.operations() {
            let (kind, key, value): (_, &[u8], &[u8]) = match operation {
                Operation::Put { key, value } => (PUT, key, value),
                Operation::Delete { key } => (DELETE, key, &[]),
                Operation::DeleteRange { from, to } | Operation::DeleteRangeLazily { from, to } => {
                    (DELETE_RANGE, from, to)
                }
            };
            let mut fields = [kind; OPERATION];
            fields[1..5].copy_from_slice(&(key.len() as u32).to_le_bytes());
            fields[5..].copy_from_slice(&(value.len() as u32).to_le_bytes());
            for part in [&fields[..], key, value] {
                self.push(stamps, part);
            }
            at += OPERATION + key.len() + value.len();
            let len = value.len();
            locations.push(Extent { at: at - len, len });
        }
        let len = (self.bytes.len() - self.begin).next_multiple_of(SECTOR);
        self.bytes.resize(self.begin + len, 0);
        let record = &mut self.bytes[self.begin..];
        let body = checksum(&[&record[STAMP + HEADER..]]);
        let header = &mut record[STAMP..STAMP + HEADER];
        header[..8].copy_from_slice(&sequence.to_le_bytes());
        header[8..16].copy_from_slice(&durable.to_le_bytes());
        header[16..20].copy_from_slice(&(content as u32).to_le_bytes());
        header[20..24].copy_from_slice(&body.to_le_bytes());
        let sum = checksum(&[&stamps.first, &header[..HEADER_FIELDS]]);
        header[HEADER_FIELDS..].copy_from_slice(&sum.to_le_bytes());
        (record, locations)
    }

    fn push(&mut self, stamps: &Stamps, mut part: &[u8]) {
        while !part.is_empty() {
            let used = (self.bytes.len() - self.begin) % SECTOR;
            if used == 0 {
                self.bytes.extend_from_slice(&stamps.rest);
                continue;
            }
            let (now, later) = part.split_at(part.len().min(SECTOR - used));
            self.bytes.extend_from_slice(now);
            part = later;
        }
    }
}

/// A record's header.
#[derive(Debug, Clone, Copy)]
pub(super) struct Header {
    pub(super) sequence: u64,
    pub(super) durable: u64,
    content: usize,
    body: u32,
}

impl Header {
    /// Parses a record's first sector. `None` if the header's checksum does not match.
    pub(super) fn parse(sector: &[u8]) -> Option<Self> {
        let (stamp, rest) = sector.split_first_chunk::<STAMP>()?;
        let header = rest.first_chunk::<HEADER>()?;
        let sum = checksum(&[stamp, &header[..HEADER_FIELDS]]);
        let long = |at: usize| u64::from_le_bytes(std::array::from_fn(|byte| header[at + byte]));
        let int = |at: usize| u32::from_le_bytes(std::array::from_fn(|byte| header[at + byte]));
        (sum == int(HEADER_FIELDS)).then(|| Self {
            sequence: long(0),
            durable: long(8),
            content: int(16) as usize,
            body: int(20),
        })
    }

    /// The record's size on disk.
    pub(super) fn len(&self) -> usize {
        record_size(self.content)
    }

    /// Decodes the operations and their values' locations. `None` if the record is torn or corrupt.
    pub(super) fn operations(&self, record: &[u8]) -> Option<Vec<(Operation, Extent)>> {
        let body = record.get(STAMP + HEADER..)?;
        if record.len() != self.len() || checksum(&[body]) != self.body {
            return None;
        }
        let (at, len) = (HEADER, self.content);
        let content = Extent { at, len };
        let content = Bytes::from(content.strip(record.get(content.range())?));
        let mut operations = Vec::new();
        let mut at = 0;
        while at < content.len() {
            let fields = content.get(at..at + OPERATION)?;
            let int = |at: usize| u32::from_le_bytes(std::array::from_fn(|byte| fields[at + byte]));
            let (key, len) = (int(1) as usize, int(5) as usize);
            let from = at + OPERATION;
            at = from.checked_add(key)?.checked_add(len)?;
            if at > content.len() {
                return None;
            }
            let value = content.slice(from + key..at);
            let key = content.slice(from..from + key);
            let operation = match fields[0] {
                PUT => Operation::Put { key, value },
                DELETE => Operation::Delete { key },
                DELETE_RANGE => Operation::DeleteRange {
                    from: key,
                    to: value,
                },
                _ => return None,
            };
            let extent = Extent {
                at: HEADER + at - len,
                len,
            };
            operations.push((operation, extent));
        }
        Some(operations)
    }
}

pub(super) fn checksum(parts: &[&[u8]]) -> u32 {
    let mut sum = Digest::new(CrcAlgorithm::Crc32Iscsi);
    for part in parts {
        sum.update(part);
    }
    sum.finalize() as u32
}
