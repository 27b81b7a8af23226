//! The framing of a backup file: type ‖ header ‖ compressed items ‖ SHA-256 of all these.

use eventstore::{CodecError, decode, encode};
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use serde::Serialize;
use serde::de::DeserializeOwned;
use sha2::{Digest as _, Sha256};
use std::io::{Read, Write};

const CHECKSUM_BYTES: usize = 32;
const LEN_BYTES: usize = 4;
/// The size limit of an item: enough for an event of the largest entry, with its bodies.
const MAX_ITEM_BYTES: usize = eventstore::DECODE_LIMIT;

/// Why a backup file is invalid.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    #[error("wrong file type: expected `{0}`")]
    Kind(&'static str),
    #[error("file is truncated")]
    Truncated,
    #[error("checksum mismatch")]
    Checksum,
    #[error("{0}")]
    Codec(#[from] CodecError),
    #[error("failed to decompress: {0}")]
    Compression(#[from] std::io::Error),
    #[error("the contents do not match the header, which declares {0}")]
    HeaderMismatch(String),
}

/// Builds a file item by item. The header is supplied last, because it describes the items.
pub(super) struct Builder {
    items: GzEncoder<Vec<u8>>,
}

impl Builder {
    pub fn new() -> Self {
        Self {
            items: GzEncoder::new(Vec::new(), Compression::fast()),
        }
    }

    /// Appends an item and returns its uncompressed size.
    pub fn add<T: Serialize>(&mut self, item: &T) -> Result<usize, FileError> {
        let bytes = encode(item);
        self.items.write_all(&(bytes.len() as u32).to_be_bytes())?;
        self.items.write_all(&bytes)?;
        Ok(bytes.len())
    }

    pub fn finish<H: Serialize>(self, kind: &str, head: &H) -> Result<Vec<u8>, FileError> {
        let items = self.items.finish()?;
        let head = encode(head);
        let mut file =
            Vec::with_capacity(kind.len() + LEN_BYTES + head.len() + items.len() + CHECKSUM_BYTES);
        file.extend_from_slice(kind.as_bytes());
        file.extend_from_slice(&(head.len() as u32).to_be_bytes());
        file.extend_from_slice(&head);
        file.extend_from_slice(&items);
        let sum = Sha256::digest(&file);
        file.extend_from_slice(&sum);
        Ok(file)
    }
}

/// Verifies the checksum, then decodes the header and the items.
pub(super) fn read<H: DeserializeOwned, T: DeserializeOwned>(
    kind: &'static str,
    file: &[u8],
) -> Result<(H, Vec<T>), FileError> {
    let (content, sum) = file
        .split_last_chunk::<CHECKSUM_BYTES>()
        .ok_or(FileError::Truncated)?;
    if !content.starts_with(kind.as_bytes()) {
        return Err(FileError::Kind(kind.trim_end()));
    }
    if Sha256::digest(content).as_slice() != sum {
        return Err(FileError::Checksum);
    }
    let (head, packed) = head(kind, content)?;
    let mut unpacked = GzDecoder::new(packed);
    let mut items = Vec::new();
    loop {
        let mut len = [0; LEN_BYTES];
        match unpacked.read(&mut len[..1])? {
            0 => return Ok((head, items)),
            _ => unpacked.read_exact(&mut len[1..])?,
        }
        let len = u32::from_be_bytes(len) as usize;
        if len > MAX_ITEM_BYTES {
            return Err(FileError::Truncated);
        }
        let mut bytes = vec![0; len];
        unpacked.read_exact(&mut bytes)?;
        items.push(decode(&bytes)?);
    }
}

/// Decodes the header from the start of a file and returns the remaining bytes. Does not verify the checksum.
pub(super) fn head<'a, H: DeserializeOwned>(
    kind: &'static str,
    file: &'a [u8],
) -> Result<(H, &'a [u8]), FileError> {
    let rest = file
        .strip_prefix(kind.as_bytes())
        .ok_or(FileError::Kind(kind.trim_end()))?;
    let (len, rest) = rest
        .split_first_chunk::<LEN_BYTES>()
        .ok_or(FileError::Truncated)?;
    let (head, rest) = rest
        .split_at_checked(u32::from_be_bytes(*len) as usize)
        .ok_or(FileError::Truncated)?;
    Ok((decode(head)?, rest))
}
