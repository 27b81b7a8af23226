//! A list in protobuf, sent in pieces.
//!
//! The envelope starts with the list's length, so every object is encoded before the first byte is sent. Only the start of a long list
//! is kept from that pass. The rest is encoded again while it is sent, so that a slow client holds little memory.

use super::json_list::PIECE_BYTES;
use crate::parallel;
use bytes::Bytes;
use eventstore::Object;
use schema::protobuf::Encoder;
use serde_json::Value;
use std::collections::VecDeque;
use std::sync::Arc;

/// About how much of a list stays encoded in memory. A page of 500 pods fits.
const KEPT_BYTES: usize = 4 << 20;
/// So many pieces are encoded at once, on all cores that are free.
const PIECES_AT_ONCE: usize = 32;

/// The objects of one piece.
type Group = Vec<Arc<Object>>;

pub struct ProtobufList {
    encoder: Encoder,
    ready: VecDeque<Bytes>,
    /// The objects that follow `ready`.
    rest: VecDeque<Group>,
    bytes: usize,
}

impl ProtobufList {
    pub(super) fn new(encoder: Encoder, metadata: &Value, objects: Vec<Arc<Object>>) -> Self {
        let mut list = Self {
            encoder,
            ready: VecDeque::new(),
            rest: VecDeque::new(),
            bytes: 0,
        };
        // The encoding of an object that only this list holds, such as a decrypted Secret, takes that object's place.
        let holds_all = objects.iter().all(|object| Arc::strong_count(object) == 1);

        let mut objects = objects.into_iter();
        while objects.len() > 0 {
            let groups = std::iter::from_fn(|| next_group(&mut objects));
            let groups = Vec::from_iter(groups.take(PIECES_AT_ONCE));
            let pieces = parallel::map(&groups, |group| encode(encoder, group));

            for (group, piece) in groups.into_iter().zip(pieces) {
                let is_kept = holds_all || list.bytes < KEPT_BYTES;
                list.bytes += piece.len();
                if is_kept {
                    list.ready.push_back(piece);
                } else {
                    list.rest.push_back(group);
                }
            }
        }

        let head = encoder.list_head(metadata.to_string().as_bytes(), list.bytes);
        list.ready.push_front(head.into());
        list
    }

    /// The length of all items.
    pub(super) fn len(&self) -> usize {
        self.bytes
    }
}

impl Iterator for ProtobufList {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        let ready = self.ready.pop_front();
        ready.or_else(|| Some(encode(self.encoder, &self.rest.pop_front()?)))
    }
}

/// Takes objects until their JSON has the size of a piece.
fn next_group(objects: &mut impl Iterator<Item = Arc<Object>>) -> Option<Group> {
    let mut group = Group::new();
    let mut json_bytes = 0;
    while json_bytes < PIECE_BYTES
        && let Some(object) = objects.next()
    {
        json_bytes += object.bytes.len();
        group.push(object);
    }

    (!group.is_empty()).then_some(group)
}

fn encode(encoder: Encoder, group: &[Arc<Object>]) -> Bytes {
    let json_bytes = group.iter().map(|object| object.bytes.len()).sum();
    let mut piece = Vec::with_capacity(json_bytes);
    for object in group {
        encoder.list_item(&object.bytes, &mut piece);
    }
    piece.into()
}
