//! Reads a packed version: follows its deltas back to a version that stands alone, and applies them in order.

use crate::StoreError;
use crate::history::database::{History, VersionLabel};
use crate::history::record::{
    Damage, Packed, Versioned, content_of, unseal_packed, unseal_version,
};
use crate::history::{delta, layout};
use bytes::Bytes;
use eventstore::Key;
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The most deltas that a read applies.
pub(crate) const MAX_DEPTH: u8 = 63;
/// The size of each of the cache's two generations.
const GENERATION_BYTES: usize = 8 << 20;
/// What an entry costs beside its content.
const ENTRY_BYTES: usize = 160;

/// The version of each object that was unpacked last. With it, reading history in order costs one delta for each version.
#[derive(Default)]
pub(crate) struct LastUnpacked(Mutex<Generations>);

#[derive(Default)]
struct Generations {
    young: BTreeMap<Key, Unpacked>,
    young_bytes: usize,
    old: BTreeMap<Key, Unpacked>,
}

#[derive(Clone)]
pub(crate) struct Unpacked {
    pub revision: u64,
    pub content: Bytes,
    /// Set if packing has put this version here.
    pub packed: Option<JustPacked>,
}

/// What packing needs of a version to make it the base of the next, without reading it again.
#[derive(Clone, Copy)]
pub(crate) struct JustPacked {
    pub depth: u8,
    /// The revision of the next version, which is no renewal.
    pub replaced_by: u64,
}

impl LastUnpacked {
    fn lock(&self) -> MutexGuard<'_, Generations> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn get(&self, key: &Key) -> Option<Unpacked> {
        let cache = self.lock();
        cache.young.get(key).or_else(|| cache.old.get(key)).cloned()
    }

    pub fn put(&self, key: &Key, unpacked: Unpacked) {
        let mut cache = self.lock();
        cache.old.remove(key);
        cache.young_bytes += ENTRY_BYTES + unpacked.content.len();
        if let Some(replaced) = cache.young.insert(key.clone(), unpacked) {
            cache.young_bytes -= ENTRY_BYTES + replaced.content.len();
        }
        if cache.young_bytes > GENERATION_BYTES {
            cache.old = std::mem::take(&mut cache.young);
            cache.young_bytes = 0;
        }
    }
}

impl History {
    /// The content of a packed version.
    pub fn unpack(&self, key: &Key, revision: u64, packed: Packed) -> Result<Bytes, StoreError> {
        let damaged = |revision, damage: Damage| self.corrupt(VersionLabel(key, revision), damage);
        let known = self.last_unpacked.get(key);
        let known_at = |revision| known.clone().filter(|known| known.revision == revision);
        if let Some(known) = known_at(revision) {
            return Ok(known.content);
        }
        let mut next = packed.base;
        let mut deltas = vec![(revision, packed.compressed)];
        let mut content = Bytes::new();
        while let Some(base) = next.take() {
            if deltas.len() > usize::from(MAX_DEPTH) {
                return Err(damaged(revision, Damage::Invalid("too many deltas")));
            }
            if let Some(known) = known_at(base) {
                content = known.content;
                break;
            }
            let (disk_key, value) = self.version_record(key, base)?;
            let value = value.ok_or_else(|| self.missing(VersionLabel(key, base)))?;
            let damaged = |damage| damaged(base, damage);
            if let Some(packed) = unseal_packed(&disk_key, &value).map_err(damaged)? {
                next = packed.base;
                deltas.push((base, packed.compressed));
                continue;
            }
            match unseal_version(&disk_key, key, &value).map_err(damaged)? {
                Versioned::Object(object) => content = content_of(&object),
                Versioned::Tombstone => {
                    return Err(damaged(Damage::Invalid("a delta's base is a tombstone")));
                }
            }
        }
        for (revision, compressed) in deltas.into_iter().rev() {
            let unpacked = delta::decompress(&compressed, &content);
            content = unpacked.map_err(|damage| damaged(revision, damage))?.into();
        }
        self.last_unpacked.put(
            key,
            Unpacked {
                revision,
                content: content.clone(),
                packed: None,
            },
        );
        Ok(content)
    }

    /// A version's key in the database, and its value as stored.
    pub fn version_record(
        &self,
        key: &Key,
        revision: u64,
    ) -> Result<(Vec<u8>, Option<Bytes>), StoreError> {
        let disk_key = layout::version(key, revision);
        let value = self.disk.get(&disk_key);
        let value = value.map_err(|error| self.read_error(VersionLabel(key, revision), error))?;
        Ok((disk_key, value))
    }
}
