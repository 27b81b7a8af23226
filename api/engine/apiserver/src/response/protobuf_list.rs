//! A list in protobuf, sent in pieces.
//!
//! The envelope starts with the list's length, so every object is encoded before the first byte is sent. Only the start of a long list
//! is kept from that pass. The rest is encoded again while it is sent, so that a slow client holds little memory.

use super::json_list::PIECE_BYTES;
use bytes::Bytes;
use eventstore::Object;
use schema::protobuf::Encoder;
use serde_json::Value;
use std::collections::VecDeque;
use std::sync::Arc;

/// About how much of a list stays encoded in memory. A page of 500 pods fits.
const KEPT_BYTES: usize = 4 << 20;

pub struct ProtobufList {
    encoder: Encoder,
    ready: VecDeque<Bytes>,
    /// The objects that follow `ready`.
    rest: std::vec::IntoIter<Arc<Object>>,
    bytes: usize,
}

impl ProtobufList {
    pub(super) fn new(encoder: Encoder, metadata: &Value, objects: Vec<Arc<Object>>) -> Self {
        let mut list = Self {
            encoder,
            ready: VecDeque::new(),
            rest: objects.into_iter(),
            bytes: 0,
        };
        // The encoding of an object that only this list holds, such as a decrypted Secret, takes that object's place.
        let is_unshared = |object: &Arc<Object>| Arc::strong_count(object) == 1;
        let holds_all = list.rest.as_slice().iter().all(is_unshared);
        while (holds_all || list.bytes < KEPT_BYTES)
            && let Some(piece) = list.encode_piece()
        {
            list.bytes += piece.len();
            list.ready.push_back(piece);
        }
        let mut item = Vec::new();
        for object in list.rest.as_slice() {
            item.clear();
            encoder.list_item(&object.bytes, &mut item);
            list.bytes += item.len();
        }
        let head = encoder.list_head(metadata.to_string().as_bytes(), list.bytes);
        list.ready.push_front(head.into());
        list
    }

    /// The length of all items.
    pub(super) fn len(&self) -> usize {
        self.bytes
    }

    fn encode_piece(&mut self) -> Option<Bytes> {
        let next = self.rest.as_slice().first()?.bytes.len();
        let mut piece = Vec::with_capacity((next * self.rest.len()).min(PIECE_BYTES + next));
        while piece.len() < PIECE_BYTES
            && let Some(object) = self.rest.next()
        {
            self.encoder.list_item(&object.bytes, &mut piece);
        }
        (!piece.is_empty()).then(|| piece.into())
    }
}

impl Iterator for ProtobufList {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        self.ready.pop_front().or_else(|| self.encode_piece())
    }
}
