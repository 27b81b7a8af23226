//! Kubernetes' protobuf encoding of built-in kinds: request bodies are read into JSON, and answers are written from stored JSON bytes.
//!
//! A body is `k8s\0` and an envelope (`runtime.Unknown`) around the object's message. Field numbers come from the schema table.
//! Source: k8s.io/apimachinery `runtime/serializer/protobuf`.

mod messages;
mod read;
#[cfg(test)]
mod tests;
mod wire;
mod write;

use super::Schema;
use bytes::{BufMut, BytesMut};
use messages::{Message, Table};
use prost::encoding::{encode_varint, encoded_len_varint};
use serde_json::Value;
use wire::{Reader, Wire, Writer};

/// What Kubernetes puts before each message.
pub const MAGIC: &[u8] = b"k8s\0";

/// The field numbers of every list.
const LIST_METADATA: u32 = 1;
const LIST_ITEMS: u32 = 2;

/// The envelope: the kind of the message, and the message.
#[derive(Debug, PartialEq)]
pub struct Envelope<'a> {
    pub api_version: String,
    pub kind: String,
    pub message: &'a [u8],
}

/// Opens a body. The error is kube-apiserver's text, or says what is malformed.
pub fn open(body: &[u8]) -> Result<Envelope<'_>, String> {
    let Some(rest) = body.strip_prefix(MAGIC) else {
        return Err("provided data does not appear to be a protobuf message, expected prefix [107 56 115 0]".to_owned());
    };
    let mut envelope = Envelope {
        api_version: String::new(),
        kind: String::new(),
        message: &[],
    };
    for field in Reader(rest) {
        match field? {
            (1, Wire::Bytes(type_meta)) => {
                for field in Reader(type_meta) {
                    match field? {
                        (1, text) => envelope.api_version = text.text()?,
                        (2, text) => envelope.kind = text.text()?,
                        _ => {}
                    }
                }
            }
            (2, Wire::Bytes(message)) => envelope.message = message,
            _ => {}
        }
    }
    Ok(envelope)
}

/// A message of the schema's type, as JSON. It has the zero values that JSON leaves out; the canonical form drops them.
pub fn read(schema: &Schema, message: &[u8]) -> Result<Value, String> {
    let encoder = Encoder::of(schema).ok_or("custom resources have no protobuf encoding")?;
    read::message(encoder.0, message)
}

/// A value with its envelope, by its own `apiVersion` and `kind`. None if that kind has no protobuf encoding.
pub fn encode(value: &Value) -> Option<Vec<u8>> {
    // The discovery documents of the core group name no version.
    let api_version = value["apiVersion"].as_str().unwrap_or("v1");
    let message = Table::get().of_kind(api_version, value["kind"].as_str()?)?;
    Some(Encoder(message).object(value.to_string().as_bytes()))
}

/// Appends a frame of a watch: its length in four bytes, and a `WatchEvent` around `object`, which has its own envelope.
pub fn watch_frame(into: &mut BytesMut, event: &str, object: &[u8]) {
    let framed = |length: usize| 1 + encoded_len_varint(length as u64) + length;
    let length = framed(event.len()) + framed(framed(object.len()));
    into.reserve(4 + length);
    into.put_u32(length as u32);
    let header = |into: &mut BytesMut, number: u8, length: usize| {
        into.put_u8((number << 3) | 2);
        encode_varint(length as u64, into);
    };
    header(into, 1, event.len());
    into.put_slice(event.as_bytes());
    header(into, 2, framed(object.len()));
    header(into, 1, object.len());
    into.put_slice(object);
}

/// Writes objects of one kind from their JSON text, in one pass and without building a tree.
///
/// The text is the server's own, so encoding does not fail: a field that is unknown or of another type is left out.
#[derive(Clone, Copy)]
pub struct Encoder(&'static Message);

impl Encoder {
    /// None for a custom resource.
    pub fn of(schema: &Schema) -> Option<Self> {
        if schema.is_custom() {
            return None;
        }
        Table::get().named(&schema.name).map(Self)
    }

    /// Writes any object, also a custom resource, as `PartialObjectMetadata`.
    pub fn partial() -> Self {
        Self(Table::get().extra(messages::PARTIAL))
    }

    /// One object, with its envelope.
    pub fn object(self, json: &[u8]) -> Vec<u8> {
        let mut bytes = self.envelope(&self.0.kind);
        bytes.reserve(json.len());
        write::field(self.0, 2, json, &mut bytes);
        bytes
    }

    /// Appends an object as an item of its list.
    pub fn list_item(self, json: &[u8], into: &mut Vec<u8>) {
        write::field(self.0, LIST_ITEMS, json, into);
    }

    /// The start of a list, which `items_bytes` of items must follow. `metadata` is the list's, in JSON.
    pub fn list_head(self, metadata: &[u8], items_bytes: usize) -> Vec<u8> {
        let mut start = Vec::new();
        let list_meta = Table::get().extra(messages::LIST_META);
        write::field(list_meta, LIST_METADATA, metadata, &mut start);
        let mut bytes = self.envelope(&format!("{}List", self.0.kind));
        Writer(&mut bytes).header(2, start.len() + items_bytes);
        bytes.extend(start);
        bytes
    }

    /// The envelope up to its message.
    fn envelope(self, kind: &str) -> Vec<u8> {
        let mut bytes = MAGIC.to_vec();
        let mut out = Writer(&mut bytes);
        let type_meta = out.open(1);
        out.bytes(1, self.0.api_version.as_bytes());
        out.bytes(2, kind.as_bytes());
        out.close(type_meta);
        bytes
    }
}
