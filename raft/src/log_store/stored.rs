//! The log's on-disk layout: its keys, and entries with their checksums.
//!
//! The checksum covers key and value, so a valid entry under the wrong key is detected too.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use bytes::{BufMut, Bytes, BytesMut};
use seams::{Batch, Disk, DiskError, Order, Range, Synced};

use crate::codec::{decode, decode_entry, encode, entry_bytes, put_entry};
use crate::types::{Entry, NodeId};

const ENTRY_PREFIX: u8 = b'e';
pub(crate) const AFTER_ENTRIES: &[u8] = b"f";
pub(crate) const VOTE_KEY: &[u8] = b"m/vote";
pub(crate) const PURGED_KEY: &[u8] = b"m/purged";
pub(crate) const COMMITTED_KEY: &[u8] = b"m/committed";
pub(crate) const ACKNOWLEDGED_KEY: &[u8] = b"m/acknowledged";
/// From level 9: the lineage of the entries that peers have committed beyond this server's, and that of the purged entries.
pub(crate) const AHEAD_KEY: &[u8] = b"m/ahead";
pub(crate) const LINEAGE_KEY: &[u8] = b"m/lineage";
pub(crate) const KNOWN_DISK_PREFIX: &[u8] = b"m/known/";
const REMOVED_PREFIX: &[u8] = b"m/gone/";
/// The prefix of all keys that are not entries.
const METADATA_PREFIX: &[u8] = b"m/";
/// The first key written to a new log.
const INITIALIZED_KEY: &[u8] = b"m/begun";
const CHECKSUM_BYTES: usize = 4;

/// Marks a new log as initialised. This precedes the identity file, so a directory with an identity never has an empty log.
pub(crate) fn initialize(disk: &dyn Disk) -> io::Result<()> {
    let mut batch = Batch::new();
    batch.put(INITIALIZED_KEY, Vec::new());
    disk.write(batch, Synced::Yes).map_err(io_error)
}

/// Whether the log is initialised. Any metadata key counts, because logs that predate the marker began with their server's disk id.
pub(crate) fn is_initialized(disk: &dyn Disk) -> io::Result<bool> {
    let metadata = Range::prefix(METADATA_PREFIX);
    let mut metadata = disk
        .iterate(&metadata, Order::Ascending)
        .map_err(io_error)?;
    let first = metadata.next().transpose().map_err(io_error)?;
    Ok(first.is_some())
}

/// The key that marks a member as removed.
pub(crate) fn removed_key(id: NodeId) -> Vec<u8> {
    [REMOVED_PREFIX, &encode(&id)].concat()
}

/// Reads the ids of the removed members.
pub(crate) fn read_removed(disk: &dyn Disk) -> io::Result<BTreeSet<NodeId>> {
    let range = Range::prefix(REMOVED_PREFIX);
    let pairs = disk.iterate(&range, Order::Ascending).map_err(io_error)?;
    pairs
        .map(|pair| decode(&pair.map_err(io_error)?.0[REMOVED_PREFIX.len()..]))
        .collect()
}

/// Reads the disk id with which each server was first seen.
pub(crate) fn read_known_disks(disk: &dyn Disk) -> io::Result<BTreeMap<NodeId, u64>> {
    let range = Range::prefix(KNOWN_DISK_PREFIX);
    let mut known = BTreeMap::new();
    for pair in disk.iterate(&range, Order::Ascending).map_err(io_error)? {
        let (key, value) = pair.map_err(io_error)?;
        let id = decode(&key[KNOWN_DISK_PREFIX.len()..])?;
        known.insert(id, decode(&value)?);
    }
    Ok(known)
}

/// Reads a range of entries up to `bytes_max`, but at least one if the range has any.
pub(crate) fn read_disk(
    disk: &dyn Disk,
    from: u64,
    to: u64,
    bytes_max: usize,
) -> io::Result<Vec<Entry>> {
    let range = Range::new(entry_key(from), entry_key(to));
    let mut entries = Vec::new();
    let mut bytes = 0_usize;
    for pair in disk.iterate(&range, Order::Ascending).map_err(io_error)? {
        let next = from + entries.len() as u64;
        let (key, value) = pair.map_err(|error| read_error(next, error))?;
        bytes = bytes.saturating_add(value.len() - CHECKSUM_BYTES.min(value.len()));
        if !entries.is_empty() && bytes > bytes_max {
            break;
        }
        entries.push(checked_entry(&key, &value)?);
    }
    Ok(entries)
}

pub(crate) fn entry_key(index: u64) -> Vec<u8> {
    let mut key = vec![ENTRY_PREFIX];
    key.extend(index.to_be_bytes());
    key
}

pub(crate) fn entry_value(entry: &Entry) -> Bytes {
    let mut value = BytesMut::with_capacity(CHECKSUM_BYTES + entry_bytes(entry));
    value.put_u32(0);
    put_entry(&mut value, entry);
    let (sum, bytes) = value.split_at_mut(CHECKSUM_BYTES);
    sum.copy_from_slice(&checksum(&entry_key(entry.log_id.index), bytes).to_be_bytes());
    value.freeze()
}

/// Verifies an entry's checksum and decodes it.
pub(crate) fn checked_entry(key: &[u8], value: &Bytes) -> io::Result<Entry> {
    let Some((sum, _)) = value.split_first_chunk::<CHECKSUM_BYTES>() else {
        return Err(corrupt(key, "the entry is truncated"));
    };
    let bytes = value.slice(CHECKSUM_BYTES..);
    if u32::from_be_bytes(*sum) != checksum(key, &bytes) {
        return Err(corrupt(key, "checksum mismatch"));
    }
    decode_entry(&bytes).map_err(|error| corrupt(key, &error.to_string()))
}

fn checksum(key: &[u8], bytes: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(key);
    hasher.update(bytes);
    hasher.finalize()
}

/// A corruption error that names the entry, or else the key.
pub(crate) fn corrupt(key: &[u8], detail: &str) -> io::Error {
    let index = key
        .get(1..)
        .and_then(|index| index.try_into().ok())
        .map(u64::from_be_bytes);
    let what = match index {
        Some(index) => format!("entry {index} of the Raft log"),
        None => format!("key {} of the Raft log", key.escape_ascii()),
    };
    io_error(DiskError::corrupt(what, detail))
}

/// Adds the entry's index to a corruption error, because the disk knows only its key.
fn read_error(index: u64, error: DiskError) -> io::Error {
    if error.is_corrupt() {
        corrupt(&entry_key(index), &error.to_string())
    } else {
        io_error(error)
    }
}

pub(crate) fn io_error(error: DiskError) -> io::Error {
    match error {
        DiskError::Corrupt { .. } => io::Error::new(io::ErrorKind::InvalidData, error),
        error => io::Error::other(error),
    }
}
