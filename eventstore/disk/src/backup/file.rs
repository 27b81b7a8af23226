//! The framing of a backup file: type ‖ header ‖ compressed items ‖ SHA-256 of all these.
//!
//! The type is a line such as `reckon events 2`, whose number is the [`Format`].

use eventstore::{CodecError, decode, encode};
use flate2::read::GzDecoder;
use serde::Serialize;
use serde::de::DeserializeOwned;
use sha2::{Digest as _, Sha256};
use std::io::Read;

const CHECKSUM_BYTES: usize = 32;
const LEN_BYTES: usize = 4;
/// The size limit of an item: enough for an event of the largest entry, with its bodies.
const MAX_ITEM_BYTES: usize = eventstore::DECODE_LIMIT;

const ZSTD_LEVEL: i32 = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Format {
    /// gzip, and whole bodies. It is only read.
    One,
    /// zstd, bodies as deltas, and the cluster's settings in a base's header.
    Two,
}

/// A type of file: its first line in each format.
pub(super) struct Kind(pub &'static str, pub &'static str);

impl Kind {
    /// The format of a file, and what follows its first line.
    fn strip<'a>(&self, file: &'a [u8]) -> Result<(Format, &'a [u8]), FileError> {
        let strip = |format, line: &str| Some((format, file.strip_prefix(line.as_bytes())?));
        let stripped = strip(Format::One, self.0).or_else(|| strip(Format::Two, self.1));
        stripped.ok_or(FileError::Kind(self.0.trim_end()))
    }
}

/// Why a backup file is invalid.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    #[error("wrong file type: expected `{0}` or a later format that this release reads")]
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
#[derive(Default)]
pub(super) struct Builder {
    items: Vec<u8>,
}

impl Builder {
    /// Appends an item and returns its uncompressed size.
    pub fn add<T: Serialize>(&mut self, item: &T) -> usize {
        let bytes = encode(item);
        self.items
            .extend_from_slice(&(bytes.len() as u32).to_be_bytes());
        self.items.extend_from_slice(&bytes);
        bytes.len()
    }

    /// The file, in format 2.
    pub fn finish<H: Serialize>(self, kind: &Kind, head: &H) -> Result<Vec<u8>, FileError> {
        let kind = kind.1;
        let items = zstd::bulk::compress(&self.items, ZSTD_LEVEL)?;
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

/// Verifies the checksum, and returns the encoded header and the decoded items.
pub(super) fn read<'a, T: DeserializeOwned>(
    kind: &Kind,
    file: &'a [u8],
) -> Result<(Head<'a>, Vec<T>), FileError> {
    let (content, sum) = file
        .split_last_chunk::<CHECKSUM_BYTES>()
        .ok_or(FileError::Truncated)?;
    kind.strip(content)?;
    if Sha256::digest(content).as_slice() != sum {
        return Err(FileError::Checksum);
    }
    let (head, packed) = head(kind, content)?;
    let mut unpacked: Box<dyn Read> = match head.format {
        Format::One => Box::new(GzDecoder::new(packed)),
        Format::Two => Box::new(zstd::Decoder::with_buffer(packed)?),
    };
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

pub(super) struct Head<'a> {
    pub format: Format,
    pub encoded: &'a [u8],
}

/// Splits the header from the start of a file, and returns the remaining bytes too. Does not verify the checksum.
pub(super) fn head<'a>(kind: &Kind, file: &'a [u8]) -> Result<(Head<'a>, &'a [u8]), FileError> {
    let (format, rest) = kind.strip(file)?;
    let (len, rest) = rest
        .split_first_chunk::<LEN_BYTES>()
        .ok_or(FileError::Truncated)?;
    let (encoded, rest) = rest
        .split_at_checked(u32::from_be_bytes(*len) as usize)
        .ok_or(FileError::Truncated)?;
    Ok((Head { format, encoded }, rest))
}
