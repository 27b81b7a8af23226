//! A list in JSON, made from the stored bytes while it is sent.

use super::pretty::Indenter;
use bytes::{Bytes, BytesMut};
use eventstore::Object;
use kinds::kind::Kind;
use serde_json::{Value, json};
use std::sync::Arc;

/// A list is sent in pieces of about this size.
pub(super) const PIECE_BYTES: usize = 128 << 10;

/// A list of built-in objects names no kind in its items. A list of custom resources does.
pub(super) fn item(kind: &Kind, mut object: Value) -> Value {
    if let Some(map) = object.as_object_mut().filter(|_| !kind.is_custom()) {
        map.shift_remove("kind");
        map.shift_remove("apiVersion");
    }
    object
}

pub(crate) fn list_value(kind: &Kind, metadata: Value, values: Vec<Value>) -> Value {
    let values = Vec::from_iter(values.into_iter().map(|object| item(kind, object)));
    let metadata = list_metadata(kind, metadata);
    json!({"kind": kind.list_kind(), "apiVersion": kind.api_version(), "metadata": metadata, "items": values})
}

/// A list of custom resources always has `continue`, as in Kubernetes.
fn list_metadata(kind: &Kind, mut metadata: Value) -> Value {
    if kind.is_custom() && metadata["continue"].is_null() {
        metadata["continue"] = json!("");
    }
    metadata
}

/// The bytes of a list, piece by piece: `{"kind":"PodList",…,"items":[` and each object without its kind, from the bytes that are stored.
pub struct ListPieces {
    head: Option<Bytes>,
    /// `{"kind":"Pod","apiVersion":"v1",`, with which each stored object begins. In a list it is replaced by `{`.
    prefix: Vec<u8>,
    objects: std::vec::IntoIter<Arc<Object>>,
    bytes: usize,
    first: bool,
    ended: bool,
    indenter: Option<Indenter>,
}

impl ListPieces {
    pub(super) fn new(kind: &Kind, metadata: &Value, objects: Vec<Arc<Object>>) -> Self {
        let (api_version, metadata) = (kind.api_version(), list_metadata(kind, metadata.clone()));
        let head = format!(
            r#"{{"kind":"{}","apiVersion":"{api_version}","metadata":{metadata},"items":["#,
            kind.list_kind()
        );
        let prefix = if kind.is_custom() {
            "{".to_owned()
        } else {
            format!(r#"{{"kind":"{}","apiVersion":"{api_version}","#, kind.kind)
        };
        let prefix = prefix.into_bytes();
        let bytes = head.len()
            + objects
                .iter()
                .map(|object| object.bytes.len())
                .sum::<usize>();
        Self {
            head: Some(head.into()),
            prefix,
            objects: objects.into_iter(),
            bytes,
            first: true,
            ended: false,
            indenter: None,
        }
    }

    pub(super) fn indented(mut self) -> Self {
        self.indenter = Some(Indenter::default());
        self
    }

    /// How long it will be, or a little less.
    pub(super) fn len(&self) -> usize {
        self.bytes
    }
}

impl Iterator for ListPieces {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        if self.ended {
            return None;
        }
        let mut piece = BytesMut::with_capacity(self.bytes.min(PIECE_BYTES + PIECE_BYTES / 4));
        if let Some(head) = self.head.take() {
            piece.extend_from_slice(&head);
        }
        while piece.len() < PIECE_BYTES {
            let Some(object) = self.objects.next() else {
                piece.extend_from_slice(b"]}\n");
                self.ended = true;
                break;
            };
            if !self.first {
                piece.extend_from_slice(b",");
            }
            self.first = false;
            match object.bytes.strip_prefix(self.prefix.as_slice()) {
                Some(rest) => {
                    piece.extend_from_slice(b"{");
                    piece.extend_from_slice(rest);
                }
                None => piece.extend_from_slice(&object.bytes),
            }
        }
        Some(match &mut self.indenter {
            Some(indenter) => indenter.push(&piece).into(),
            None => piece.freeze(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use eventstore::{Body as Cut, Key, Salt, Stamps, Time};

    fn object(name: &str, text: &str) -> Arc<Object> {
        let body = Cut::cut(&json!({"kind": "ConfigMap", "apiVersion": "v1", "metadata": {"name": name, "namespace": "a"}, "data": {"k": text}})).unwrap();
        let stamps = Stamps {
            uid: uuid::Uuid::nil(),
            revision: 7,
            created: Time::from_s(0),
            deletion: None,
        };
        Arc::new(Object::stamp(
            Key::new("configmaps", "a", name),
            &body,
            stamps,
            Salt([0; 16]),
        ))
    }

    #[test]
    fn a_list_is_its_objects_without_their_kind() {
        let kind = &kinds::resources::core::configmap::KIND.to_kind();
        for (count, long) in [(0, 1), (1, 1), (3, 1), (5, 100_000)] {
            let objects: Vec<_> = (0..count)
                .map(|index| object(&format!("c{index}"), &"x".repeat(long)))
                .collect();
            let values: Vec<Value> = objects.iter().map(|object| object.to_value()).collect();
            let metadata = json!({"resourceVersion": "9"});
            let pieces: Vec<Bytes> = ListPieces::new(kind, &metadata, objects).collect();
            let read: Value = serde_json::from_slice(&pieces.concat()).unwrap();
            assert_eq!(read, list_value(kind, metadata, values), "{count}");
            assert_eq!(pieces.len() > 1, count * long > PIECE_BYTES, "{count}");
        }
    }
}
