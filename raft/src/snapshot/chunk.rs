//! The unit in which a snapshot's files are sent, with its SHA-256.

use aws_lc_rs::digest::{SHA256, digest as hash};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// The size of a chunk, well below [`seams::MESSAGE_BYTES_MAX`].
pub(crate) const CHUNK_BYTES: usize = 1 << 20;

pub(crate) type Digest32 = [u8; 32];

/// A part of one of a snapshot's files.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Chunk {
    pub(crate) transfer: u64,
    pub(crate) file: String,
    pub(crate) offset: u64,
    pub(crate) sha256: Digest32,
    pub(crate) content: Bytes,
}

pub(crate) fn digest(content: &[u8]) -> Digest32 {
    let mut digest = Digest32::default();
    digest.copy_from_slice(hash(&SHA256, content).as_ref());
    digest
}
