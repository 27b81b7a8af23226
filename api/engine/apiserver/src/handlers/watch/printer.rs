//! Writes watch events as lines of JSON or frames of protobuf, in the form that the client asked for.

use crate::request::Target;
use crate::request::negotiate::{Accept, Encoding, Form, PROTOBUF_WATCH};
use crate::response::metadata_list;
use crate::watch_cache::WatchCache;
use bytes::{Bytes, BytesMut};
use eventstore::Object;
use kinds::table::{self, IncludeObject};
use replica::Replica;
use schema::protobuf::{self, Encoder};
use serde_json::{Value, json};
use std::sync::Arc;
use types::error::StatusError;

/// The most bytes that an event has besides its object.
pub(super) const AROUND_BYTES: usize = 32;

pub(super) struct Printer {
    pub accept: Accept,
    pub target: Target,
    pub include: IncludeObject,
    /// The first table of a watch has the columns.
    pub with_columns: bool,
    /// None for JSON.
    pub encoder: Option<Encoder>,
    pub cache: Arc<WatchCache>,
}

impl Printer {
    pub fn content_type(&self) -> &'static str {
        match self.encoder {
            Some(_) => PROTOBUF_WATCH,
            None => Encoding::Json.content_type(),
        }
    }

    pub fn event(&mut self, into: &mut BytesMut, what: &str, object: &Object, replica: &Replica) {
        if let Some(encoder) = self.encoder {
            let encoded = self
                .cache
                .get(object, self.accept.form == Form::Partial, &|| {
                    encoder.object(&object.bytes)
                });
            return protobuf::watch_frame(into, what, &encoded);
        }
        let kind = &self.target.kind;
        match self.accept.form {
            Form::Whole => frame(into, what, &object.bytes),
            Form::Partial => {
                let mut partial = Vec::new();
                metadata_list::partial(object, &mut partial);
                frame(into, what, &partial);
            }
            Form::Table => {
                let value = object.to_value();
                let columns = std::mem::take(&mut self.with_columns);
                let table = table::table(
                    kind,
                    [&value],
                    table::single_metadata(&value),
                    self.include,
                    columns,
                    replica.now().ms(),
                );
                frame(into, what, table.to_string().as_bytes());
            }
        }
    }

    pub fn bookmark(&self, revision: u64, ends_initial: bool) -> Bytes {
        let kind = &self.target.kind;
        let mut metadata = json!({"resourceVersion": revision.to_string()});
        if ends_initial {
            metadata["annotations"] = json!({"k8s.io/initial-events-end": "true"});
        }
        let object = match self.accept.form {
            Form::Whole => {
                json!({"kind": kind.kind, "apiVersion": kind.api_version(), "metadata": metadata})
            }
            Form::Partial => {
                json!({"kind": "PartialObjectMetadata", "apiVersion": "meta.k8s.io/v1", "metadata": metadata})
            }
            Form::Table => {
                // A table has no annotations, so clients look for them in its one row.
                let object = json!({"metadata": metadata});
                table::table(
                    kind,
                    [&object],
                    table::single_metadata(&object),
                    self.include,
                    self.with_columns,
                    0,
                )
            }
        };
        self.one("BOOKMARK", &object)
    }

    pub fn error(&self, error: &StatusError) -> Bytes {
        self.one("ERROR", &error.to_value())
    }

    /// A frame that is sent alone.
    fn one(&self, what: &str, object: &Value) -> Bytes {
        let mut bytes = BytesMut::new();
        match self.encoder.and_then(|_| protobuf::encode(object)) {
            Some(encoded) => protobuf::watch_frame(&mut bytes, what, &encoded),
            None => frame(&mut bytes, what, object.to_string().as_bytes()),
        }
        bytes.freeze()
    }
}

/// `{"type":"ADDED","object":{…}}` and a line's end.
fn frame(into: &mut BytesMut, what: &str, object: &[u8]) {
    into.reserve(object.len() + AROUND_BYTES);
    into.extend_from_slice(b"{\"type\":\"");
    into.extend_from_slice(what.as_bytes());
    into.extend_from_slice(b"\",\"object\":");
    into.extend_from_slice(object);
    into.extend_from_slice(b"}\n");
}
