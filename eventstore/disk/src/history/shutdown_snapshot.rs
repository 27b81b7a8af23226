//! The shutdown snapshot: all current objects in one sequential file, written at a clean stop and removed by the next start.
//!
//! In the database the current versions lie among replaced ones, so loading them from there reads several times as much.
//! The snapshot is only a cache. If it is complete and matches the last event, startup reads nothing else. Otherwise the database says which
//! versions are current; versions never change, so those found here are used, and the rest are read from the database.

use crate::StoreError;
use crate::history::database::History;
use crate::history::layout;
use crate::history::record::{Versioned, seal_coded, seal_object, unseal_coded, unseal_version};
use bytes::Bytes;
use eventstore::{Digest, Key, Object, View};
use seams::{Directory, DiskError};
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::sync::Arc;

/// A sibling of the database directories.
const FOLDER: &str = "living";
const FILE: &str = "versions";
/// The size of each read and write.
const CHUNK_BYTES: usize = 1 << 20;
/// No snapshot is written if it would take more than the free space divided by this.
const FREE_SPACE_DIVISOR: u64 = 4;

/// Object versions, with the same keys and values as in the database.
#[derive(Default)]
pub(crate) struct ShutdownSnapshot {
    header: Option<Header>,
    versions: HashMap<Bytes, Bytes>,
}

/// The last event and the number of objects. Written first, under `HEADER_KEY`.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Header {
    revision: u64,
    digest: Digest,
    count: u64,
}

const HEADER_KEY: &[u8] = b"of";

/// Writes the objects of a view, unless disk space is short.
pub(crate) fn write(directory: &dyn Directory, view: &View) -> Result<(), StoreError> {
    directory.remove(FOLDER)?;
    let bytes: usize = view.objects().map(|object| object.bytes.len()).sum();
    if bytes as u64 > directory.capacity()?.free / FREE_SPACE_DIVISOR {
        return Ok(());
    }
    let header = Header {
        revision: view.revision,
        digest: view.digest,
        count: view.objects().count() as u64,
    };
    let (mut chunk, mut written) = (Vec::with_capacity(2 * CHUNK_BYTES), 0);
    put(&mut chunk, HEADER_KEY, &seal_coded(HEADER_KEY, &header));
    let mut append = |chunk: &mut Vec<u8>| {
        directory.append_at(FOLDER, FILE, written, chunk)?;
        written += chunk.len() as u64;
        chunk.clear();
        Ok::<_, DiskError>(())
    };
    for object in view.objects() {
        let key = layout::version(&object.key, object.revision());
        put(&mut chunk, &key, &seal_object(&key, object));
        if chunk.len() >= CHUNK_BYTES {
            append(&mut chunk)?;
        }
    }
    append(&mut chunk)?;
    directory.sync(FOLDER)?;
    Ok(())
}

/// Removes the snapshot, once it has been read or is obsolete.
pub(crate) fn remove(directory: &dyn Directory) -> Result<(), DiskError> {
    directory.remove(FOLDER)
}

impl ShutdownSnapshot {
    /// Reads what the last stop wrote. Unreadable parts are treated as absent.
    pub fn read(directory: &dyn Directory) -> Self {
        let mut snapshot = Self::default();
        let _ = snapshot.read_all(directory);
        snapshot
    }

    fn read_all(&mut self, directory: &dyn Directory) -> Result<(), DiskError> {
        if !directory.exists(FOLDER)? {
            return Ok(());
        }
        let (mut unread, mut offset) = (Vec::new(), 0);
        loop {
            let chunk = directory.read_at(FOLDER, FILE, offset, CHUNK_BYTES)?;
            offset += chunk.len() as u64;
            unread.extend_from_slice(&chunk);
            let mut rest = &unread[..];
            while let Some((key, value, remaining)) = next(rest) {
                let (key, value) = (Bytes::copy_from_slice(key), Bytes::copy_from_slice(value));
                if key == HEADER_KEY {
                    self.header = unseal_coded(HEADER_KEY, &value).ok();
                } else {
                    self.versions.insert(key, value);
                }
                rest = remaining;
            }
            let left = rest.len();
            if chunk.len() < CHUNK_BYTES {
                return Ok(());
            }
            unread.drain(..unread.len() - left);
        }
    }

    /// All objects in key order, if the snapshot is complete, intact and taken at this revision and digest.
    pub fn all(&self, revision: u64, digest: Digest) -> Option<Vec<Arc<Object>>> {
        let header = Header {
            revision,
            digest,
            count: self.versions.len() as u64,
        };
        if self.header.as_ref() != Some(&header) {
            return None;
        }
        let objects = self.versions.iter().map(|(disk_key, value)| {
            let (key, _) = layout::key_of_version(disk_key)?;
            match unseal_version(disk_key, &key, value) {
                Ok(Versioned::Object(object)) => Some(object),
                Ok(Versioned::Tombstone) | Err(_) => None,
            }
        });
        let mut objects: Vec<_> = objects.collect::<Option<_>>()?;
        objects.sort_unstable_by(|one, other| one.key.cmp(&other.key));
        Some(objects)
    }

    /// Removes and returns a version if it is present and intact. Corruption is counted in `history`.
    pub fn take(&mut self, history: &History, key: &Key, revision: u64) -> Option<Arc<Object>> {
        let disk_key = layout::version(key, revision);
        let value = self.versions.remove(&disk_key[..])?;
        let snapshot_history = History {
            name: FOLDER.into(),
            ..history.clone()
        };
        match snapshot_history.read_version(key, &disk_key, &value) {
            Ok((_, Versioned::Object(object))) => Some(object),
            Ok((_, Versioned::Tombstone)) | Err(_) => None,
        }
    }
}

fn put(chunk: &mut Vec<u8>, key: &[u8], value: &[u8]) {
    for part in [key, value] {
        chunk.extend_from_slice(&(part.len() as u32).to_be_bytes());
        chunk.extend_from_slice(part);
    }
}

/// Splits off the first key and value, and returns the rest too. `None` if they are incomplete.
fn next(bytes: &[u8]) -> Option<(&[u8], &[u8], &[u8])> {
    fn part(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
        let (len, rest) = bytes.split_first_chunk()?;
        rest.split_at_checked(u32::from_be_bytes(*len) as usize)
    }
    let (key, rest) = part(bytes)?;
    let (value, rest) = part(rest)?;
    Some((key, value, rest))
}
