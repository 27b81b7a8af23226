//! The database's values. Each is CRC-32(key ‖ payload) followed by the payload.
//!
//! RocksDB's block checksums name a file. These name the key and revision, and also catch a value stored under the wrong key.
//! A payload that starts with a format number is frozen: a new shape gets a new number.

use crate::history::layout::KeyChange;
use bytes::Bytes;
use eventstore::{
    Body, CodecError, Deletion, Digest, Key, Object, Position, Salt, Stamps, Time, decode, encode,
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::sync::Arc;
use uuid::Uuid;

const CHECKSUM_BYTES: usize = 4;
const OBJECT_1: u8 = 1;
const TOMBSTONE_1: u8 = 2;
const PACKED_1: u8 = 3;
const EVENT_1: u8 = 1;

/// How a value is corrupt. The caller adds which record it is.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Damage {
    #[error("checksum mismatch")]
    Checksum,
    #[error("record is truncated")]
    Truncated,
    #[error("unknown record format {0}")]
    Format(u8),
    #[error("invalid record: {0}")]
    Invalid(&'static str),
    #[error("{0}")]
    Codec(#[from] CodecError),
}

/// The applied state of a database. Written with every group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Meta {
    pub position: Position,
    pub clock: Time,
    pub cluster: Uuid,
    pub level: u32,
    pub revision: u64,
    pub digest: Digest,
    /// `View::round`: the last `round` event, which apply needs after a start.
    pub round: u64,
    /// How many events there are.
    pub events: u64,
    /// The oldest readable revision; 0 if nothing was pruned.
    pub horizon: u64,
    pub expired_up_to: u64,
    /// The sequence number of the oldest retained outcome.
    pub outcomes_from: u64,
    /// Raft's metadata, opaque to the store.
    pub raft: Vec<u8>,
}

/// The stored counters of one resource.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ResourceStats {
    pub last_change: u64,
    /// Creations and deletions since the last key set.
    pub key_changes: u64,
}

/// One version of an object, or a tombstone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Versioned {
    Object(Arc<Object>),
    Tombstone,
}

pub(crate) fn seal(key: &[u8], capacity: usize, write: impl FnOnce(&mut Vec<u8>)) -> Bytes {
    let mut value = Vec::with_capacity(CHECKSUM_BYTES + capacity);
    value.extend_from_slice(&[0; CHECKSUM_BYTES]);
    write(&mut value);
    let sum = sum(key, &value[CHECKSUM_BYTES..]);
    value[..CHECKSUM_BYTES].copy_from_slice(&sum.to_le_bytes());
    value.into()
}

pub(crate) fn unseal(key: &[u8], value: &Bytes) -> Result<Bytes, Damage> {
    let (stored, rest) = value
        .split_first_chunk::<CHECKSUM_BYTES>()
        .ok_or(Damage::Truncated)?;
    if u32::from_le_bytes(*stored) != sum(key, rest) {
        return Err(Damage::Checksum);
    }
    Ok(value.slice(CHECKSUM_BYTES..))
}

fn sum(key: &[u8], rest: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(key);
    hasher.update(rest);
    hasher.finalize()
}

pub(crate) fn seal_coded<T: Serialize>(key: &[u8], value: &T) -> Bytes {
    let coded = encode(value);
    seal(key, coded.len(), |out| out.extend_from_slice(&coded))
}

pub(crate) fn unseal_coded<T: DeserializeOwned>(key: &[u8], value: &Bytes) -> Result<T, Damage> {
    Ok(decode(&unseal(key, value)?)?)
}

pub(crate) fn seal_number(key: &[u8], number: u64) -> Bytes {
    seal(key, 8, |out| out.extend_from_slice(&number.to_be_bytes()))
}

pub(crate) fn unseal_number(key: &[u8], value: &Bytes) -> Result<u64, Damage> {
    let rest = unseal(key, value)?;
    Ok(u64::from_be_bytes(
        rest.as_ref().try_into().map_err(|_| Damage::Truncated)?,
    ))
}

/// Encodes a creation (`exists`) or a deletion.
pub(crate) fn seal_key_change(key: &[u8], namespace: &str, name: &str, exists: bool) -> Bytes {
    seal(key, 2 + namespace.len() + name.len(), |out| {
        out.push(u8::from(exists));
        out.extend_from_slice(namespace.as_bytes());
        out.push(0);
        out.extend_from_slice(name.as_bytes());
    })
}

pub(crate) fn unseal_key_change(key: &[u8], value: &Bytes) -> Result<KeyChange, Damage> {
    let rest = unseal(key, value)?;
    let (exists, names) = rest.split_first().ok_or(Damage::Truncated)?;
    let names = std::str::from_utf8(names).map_err(|_| Damage::Invalid("names are not UTF-8"))?;
    let (namespace, name) = names
        .split_once('\0')
        .ok_or(Damage::Invalid("the object name is missing"))?;
    Ok(((namespace.into(), name.into()), *exists == 1))
}

pub(crate) fn seal_event(key: &[u8], digest: Digest, envelope: &[u8]) -> Bytes {
    seal(key, 33 + envelope.len(), |out| {
        out.push(EVENT_1);
        out.extend_from_slice(&digest.0);
        out.extend_from_slice(envelope);
    })
}

/// Returns the digest and the encoded envelope.
pub(crate) fn unseal_event(key: &[u8], value: &Bytes) -> Result<(Digest, Bytes), Damage> {
    let rest = unseal(key, value)?;
    let mut fields = Fields(&rest);
    match fields.byte()? {
        EVENT_1 => Ok((Digest(fields.take()?), rest.slice(33..))),
        other => Err(Damage::Format(other)),
    }
}

pub(crate) fn seal_tombstone(key: &[u8]) -> Bytes {
    seal(key, 1, |out| out.push(TOMBSTONE_1))
}

/// Encodes an object's served bytes after a fixed-size header, so that loading it needs no JSON parsing.
pub(crate) fn seal_object(key: &[u8], object: &Object) -> Bytes {
    seal(key, OBJECT_HEAD_BYTES + object.bytes.len(), |out| {
        out.push(OBJECT_1);
        write_stamps(out, object);
        out.extend_from_slice(&object.salt.0);
        out.extend_from_slice(&object.hash.0);
        out.extend_from_slice(&object.bytes);
    })
}

const STAMPS_BYTES: usize = 16 + 8 + 8 + 1 + 8 + 8 + 4 + 4;
const OBJECT_HEAD_BYTES: usize = 1 + STAMPS_BYTES + 16 + 32;

fn write_stamps(out: &mut Vec<u8>, object: &Object) {
    let stamps = &object.stamps;
    let deletion = stamps.deletion.unwrap_or(Deletion {
        at: Time::default(),
        grace_s: 0,
    });
    out.extend_from_slice(stamps.uid.as_bytes());
    out.extend_from_slice(&stamps.revision.to_be_bytes());
    out.extend_from_slice(&stamps.created.ms().to_be_bytes());
    out.push(u8::from(stamps.deletion.is_some()));
    out.extend_from_slice(&deletion.at.ms().to_be_bytes());
    out.extend_from_slice(&deletion.grace_s.to_be_bytes());
    out.extend_from_slice(&object.cut.0.to_be_bytes());
    out.extend_from_slice(&object.cut.1.to_be_bytes());
}

/// The stamps, and where they lie in the object's bytes.
fn read_stamps(fields: &mut Fields) -> Result<(Stamps, (u32, u32)), Damage> {
    let uid = Uuid::from_bytes(fields.take()?);
    let revision = u64::from_be_bytes(fields.take()?);
    let created = Time::from_ms(i64::from_be_bytes(fields.take()?));
    let deleting = fields.byte()? == 1;
    let deletion = Deletion {
        at: Time::from_ms(i64::from_be_bytes(fields.take()?)),
        grace_s: i64::from_be_bytes(fields.take()?),
    };
    let cut = (
        u32::from_be_bytes(fields.take()?),
        u32::from_be_bytes(fields.take()?),
    );
    let stamps = Stamps {
        uid,
        revision,
        created,
        deletion: deleting.then_some(deletion),
    };
    Ok((stamps, cut))
}

fn check_cut(cut: (u32, u32), bytes: &[u8]) -> Result<(), Damage> {
    if cut.0 > cut.1 || cut.1 as usize > bytes.len() {
        return Err(Damage::Invalid(
            "the metadata offsets are outside the object",
        ));
    }
    Ok(())
}

/// Decodes a version that is not packed. The bytes are shared with the value that was read.
pub(crate) fn unseal_version(
    disk_key: &[u8],
    key: &Key,
    value: &Bytes,
) -> Result<Versioned, Damage> {
    let rest = unseal(disk_key, value)?;
    let mut fields = Fields(&rest);
    match fields.byte()? {
        TOMBSTONE_1 => return Ok(Versioned::Tombstone),
        OBJECT_1 => {}
        other => return Err(Damage::Format(other)),
    }
    let (stamps, cut) = read_stamps(&mut fields)?;
    let salt = Salt(fields.take()?);
    let hash = Digest(fields.take()?);
    let bytes = rest.slice(OBJECT_HEAD_BYTES..);
    check_cut(cut, &bytes)?;
    Ok(Versioned::Object(Arc::new(Object {
        node: eventstore::node_of(key, &bytes),
        key: key.clone(),
        stamps,
        bytes,
        cut,
        salt,
        hash,
    })))
}

/// A superseded version whose content ([`content_of`]) is compressed. Its hash is not stored, because it follows from the body.
pub(crate) struct Packed {
    pub salt: Salt,
    /// The number of deltas from the last version that stands alone up to this one.
    pub depth: u8,
    /// The revision of the previous version, if this one is a delta against it.
    pub base: Option<u64>,
    pub compressed: Bytes,
}

const PACKED_HEAD_BYTES: usize = 1 + 16 + 1 + 8;

pub(crate) fn seal_packed(key: &[u8], packed: &Packed) -> Bytes {
    seal(key, PACKED_HEAD_BYTES + packed.compressed.len(), |out| {
        out.push(PACKED_1);
        out.extend_from_slice(&packed.salt.0);
        out.push(packed.depth);
        out.extend_from_slice(&packed.base.unwrap_or(0).to_be_bytes());
        out.extend_from_slice(&packed.compressed);
    })
}

/// `None` for a version of another format.
pub(crate) fn unseal_packed(disk_key: &[u8], value: &Bytes) -> Result<Option<Packed>, Damage> {
    if value.get(CHECKSUM_BYTES) != Some(&PACKED_1) {
        return Ok(None);
    }
    let rest = unseal(disk_key, value)?;
    let mut fields = Fields(&rest[1..]);
    Ok(Some(Packed {
        salt: Salt(fields.take()?),
        depth: fields.byte()?,
        base: Some(u64::from_be_bytes(fields.take()?)).filter(|base| *base > 0),
        compressed: rest.slice(PACKED_HEAD_BYTES..),
    }))
}

/// What packing compresses: all of a version but its salt and hash. The format byte keeps zstd from taking it for a trained dictionary.
pub(crate) fn content_of(object: &Object) -> Bytes {
    let mut content = Vec::with_capacity(1 + STAMPS_BYTES + object.bytes.len());
    content.push(OBJECT_1);
    write_stamps(&mut content, object);
    content.extend_from_slice(&object.bytes);
    content.into()
}

pub(crate) fn object_from(key: &Key, content: &Bytes, salt: Salt) -> Result<Object, Damage> {
    let mut fields = Fields(content);
    fields.byte()?;
    let (stamps, cut) = read_stamps(&mut fields)?;
    let bytes = content.slice(1 + STAMPS_BYTES..);
    check_cut(cut, &bytes)?;
    let body = Body {
        head: bytes.slice(..cut.0 as usize),
        tail: bytes.slice(cut.1 as usize..),
    };
    Ok(Object {
        node: eventstore::node_of(key, &bytes),
        key: key.clone(),
        stamps,
        bytes,
        cut,
        salt,
        hash: Digest::of_body(salt, &body),
    })
}

/// Reads fields of fixed size off the front.
struct Fields<'a>(&'a [u8]);

impl Fields<'_> {
    fn take<const N: usize>(&mut self) -> Result<[u8; N], Damage> {
        let (field, rest) = self.0.split_first_chunk::<N>().ok_or(Damage::Truncated)?;
        self.0 = rest;
        Ok(*field)
    }

    fn byte(&mut self) -> Result<u8, Damage> {
        self.take::<1>().map(|[byte]| byte)
    }
}
