//! The encoding of envelopes, proposals and entries: a magic byte, a format version, then the value in bincode.
//!
//! bincode has no field names, so even an appended field makes old data unreadable. A stored struct therefore never changes: a
//! new format gets a new number and its own struct. `tests/golden` pins the bytes of each format.

use bytes::Bytes;
use serde::de::{DeserializeOwned, Deserializer};
use serde::{Deserialize, Serialize};
use std::cell::RefCell;

/// The first byte of every encoded value.
const MAGIC: u8 = 0xD7;
/// The format version that is written. No other exists.
pub const FORMAT: u8 = 1;
/// The initial buffer size: enough for an envelope, or a proposal with a small object.
const INITIAL_CAPACITY: usize = 512;
/// The most bytes that a decoder may allocate: the largest entry (9 MiB), its framing and a margin.
pub const DECODE_LIMIT: usize = 10 * 1024 * 1024;

#[derive(Debug, thiserror::Error)]
pub enum CodecError {
    #[error("invalid magic byte {0:#04x}")]
    Magic(u8),
    #[error("format {0} is newer than this binary supports ({FORMAT}): upgrade this server")]
    Format(u8),
    #[error("empty")]
    Empty,
    #[error("failed to decode: {0}")]
    Decode(#[from] bincode::error::DecodeError),
    #[error("{0} trailing bytes after the value")]
    Trailing(usize),
}

/// Encodes; cannot fail for this crate's types, which hold no maps of unknown length and no unsupported shapes.
pub fn encode<T: Serialize>(value: &T) -> Vec<u8> {
    encode_large(value, 0)
}

/// Like [`encode`], but preallocates `more_bytes` of extra capacity.
pub fn encode_large<T: Serialize>(value: &T, more_bytes: usize) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(INITIAL_CAPACITY + more_bytes);
    bytes.extend_from_slice(&[MAGIC, FORMAT]);
    write(&mut bytes, value);
    bytes
}

/// Encodes a struct of `head` and a list whose items are already encoded. The result equals that of `encode`, because bincode
/// concatenates values and prefixes a list with its length.
pub(crate) fn encode_list<H: Serialize, I: AsRef<[u8]>>(head: &H, items: &[I]) -> Vec<u8> {
    let len: usize = items.iter().map(|item| item.as_ref().len()).sum();
    let mut bytes = Vec::with_capacity(INITIAL_CAPACITY + len);
    bytes.extend_from_slice(&[MAGIC, FORMAT]);
    write(&mut bytes, head);
    write(&mut bytes, &(items.len() as u64));
    for item in items {
        let item = item.as_ref();
        assert!(
            item.starts_with(&[MAGIC, FORMAT]),
            "each item must be the output of encode"
        );
        bytes.extend_from_slice(&item[2..]);
    }
    bytes
}

fn write<T: Serialize>(bytes: &mut Vec<u8>, value: &T) {
    bincode::serde::encode_into_std_write(value, bytes, config())
        .expect("writing our own flat types into memory does not fail");
}

/// Decodes the output of [`encode`]. Fails on a wrong magic byte, an unknown format, invalid data or trailing bytes.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, CodecError> {
    match bytes {
        [] | [_] => return Err(CodecError::Empty),
        [MAGIC, FORMAT, ..] => {}
        [MAGIC, format, ..] => return Err(CodecError::Format(*format)),
        [other, ..] => return Err(CodecError::Magic(*other)),
    }
    let (value, read) = bincode::serde::borrow_decode_from_slice(&bytes[2..], config())?;
    match bytes.len() - 2 - read {
        0 => Ok(value),
        more => Err(CodecError::Trailing(more)),
    }
}

thread_local! {
    /// The input of the running [`decode_shared`]. It is thread-local because serde cannot pass context to a field's deserializer.
    static SHARED: RefCell<Bytes> = const { RefCell::new(Bytes::new()) };
}

/// Like [`decode`], but bodies are slices of `bytes`, so each keeps the whole buffer alive. Use it for short-lived values, as in apply.
pub fn decode_shared<T: DeserializeOwned>(bytes: &Bytes) -> Result<T, CodecError> {
    SHARED.set(bytes.clone());
    let value = decode(bytes);
    SHARED.set(Bytes::new());
    value
}

/// Deserializes a byte field: as a slice of the input under [`decode_shared`], otherwise as a copy.
pub(crate) fn shared<'de, D: Deserializer<'de>>(from: D) -> Result<Bytes, D::Error> {
    let part = <&[u8]>::deserialize(from)?;
    Ok(SHARED.with_borrow(|whole| {
        if whole.as_ptr_range().contains(&part.as_ptr()) {
            whole.slice_ref(part)
        } else {
            Bytes::copy_from_slice(part)
        }
    }))
}

fn config() -> bincode::config::Configuration<
    bincode::config::LittleEndian,
    bincode::config::Varint,
    bincode::config::Limit<DECODE_LIMIT>,
> {
    bincode::config::standard().with_limit::<DECODE_LIMIT>()
}
