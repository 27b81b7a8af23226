//! A reply's whole body, for the audit log.

use super::{Content, Reply};
use bytes::Bytes;

impl Reply {
    /// None for a stream. A list of up to `max_bytes` is produced now, and the error says that the body is larger.
    pub(crate) fn buffered(&mut self, max_bytes: usize) -> Option<Result<Bytes, TooLarge>> {
        let pieces: &mut dyn Iterator<Item = Bytes> = match &mut self.content {
            Content::Stream(_) | Content::Relayed(_) => return None,
            Content::Bytes(bytes) if bytes.len() <= max_bytes => return Some(Ok(bytes.clone())),
            Content::List(list) if list.len() <= max_bytes => list,
            Content::ProtobufList(list) if list.len() <= max_bytes => list,
            _ => return Some(Err(TooLarge)),
        };
        let bytes = Bytes::from(pieces.collect::<Vec<_>>().concat());
        self.content = Content::Bytes(bytes.clone());
        Some(Ok(bytes))
    }
}

pub(crate) struct TooLarge;
