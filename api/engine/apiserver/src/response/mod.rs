//! From what a handler answers to bytes: encoding, form, headers.
//!
//! An object as it is stored is served as its own bytes, without a look inside; protobuf is transcoded from them, and only YAML
//! and a table's cells parse them.
//! A long list is made piece by piece while it is sent.

pub(crate) use crate::errors;
mod buffered;
mod decoded_list;
mod gzip;
mod json_list;
pub(crate) mod metadata_list;
pub(crate) mod pretty;
mod protobuf_list;

pub use errors::{
    BACKUP_HINT, past as past_error, propose as propose_error, unavailable, with_backup_hint,
};
pub(crate) use json_list::list_value;

use crate::memory::RequestMemory;
use crate::request::negotiate::{Accept, Encoding, Form};
use bytes::Bytes;
use encoding::yaml;
use eventstore::Object;
use futures::StreamExt;
use gzip::Gzipped;
use http::{HeaderMap, HeaderValue, Response, StatusCode, header};
use http_body::Frame;
use http_body_util::{BodyExt, Full, StreamBody, combinators::UnsyncBoxBody};
use json_list::ListPieces;
use kinds::kind::Kind;
use kinds::table::{self, IncludeObject};
use pretty::Indenter;
use protobuf_list::ProtobufList;
use replica::AUDIT_ID;
use schema::protobuf::{self, Encoder};
use seams::blocking;
use serde::Serialize;
use serde_json::Value;
use std::sync::Arc;
use types::error::StatusError;

pub type Body = UnsyncBoxBody<Bytes, std::io::Error>;

/// Answers beyond this are compressed for those who take gzip (Kubernetes: 128 KiB).
const GZIP_FROM_BYTES: usize = 128 << 10;
/// Objects that are gone through where a call runs; more of them, as a page of kubectl's has, out of other calls' way.
pub(crate) const FEW: usize = 100;
/// A smaller response is not counted against its user's share of memory.
const COUNTED_FROM_BYTES: usize = 16 << 10;
/// The text of all `Warning` headers. Further ones are dropped.
const MAX_WARNING_BYTES: usize = 64 << 10;
const TEXT: &str = "text/plain; charset=utf-8";

/// What a handler answers.
#[derive(Debug)]
pub struct Reply {
    pub code: u16,
    pub content_type: String,
    pub content: Content,
    /// Texts for `Warning` headers.
    pub warnings: Vec<String>,
    /// Further headers. They replace those that every answer has.
    pub headers: Vec<(&'static str, String)>,
}

pub enum Content {
    Bytes(Bytes),
    /// A list that is made while it is sent.
    List(ListPieces),
    ProtobufList(ProtobufList),
    /// Has no length and ends when it ends.
    Stream(Body),
    /// A pod's response, with its own status and headers.
    Relayed(Box<Response<Body>>),
}

impl std::fmt::Debug for Content {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Bytes(_) => "Bytes",
            Self::List(_) | Self::ProtobufList(_) => "List",
            Self::Stream(_) => "Stream",
            Self::Relayed(_) => "Relayed",
        })
    }
}

/// One version of an object as a handler has it.
#[derive(Clone, Debug)]
pub enum ResponseObject {
    Stored(Arc<Object>),
    /// A dry run's, or one that is gone.
    Made(Value),
}

impl ResponseObject {
    pub fn to_value(&self) -> Value {
        match self {
            Self::Stored(object) => object.to_value(),
            Self::Made(value) => value.clone(),
        }
    }
}

impl Reply {
    pub fn new(code: u16, content_type: &str, bytes: impl Into<Bytes>) -> Self {
        Self::of(code, content_type, Content::Bytes(bytes.into()))
    }

    fn of(code: u16, content_type: &str, content: Content) -> Self {
        Self {
            code,
            content_type: content_type.to_owned(),
            content,
            warnings: Vec::new(),
            headers: Vec::new(),
        }
    }

    pub fn text(code: u16, text: impl Into<String>) -> Self {
        Self::new(code, TEXT, text.into())
    }

    /// A value in the encoding asked for, whatever the form: reviews, statuses, scales.
    pub fn value(accept: Accept, code: u16, value: &Value) -> Self {
        Self::encoded(accept.encoding, code, value)
    }

    /// A value that has no protobuf message is sent as JSON; clients decode by the answer's type.
    pub fn encoded(encoding: Encoding, code: u16, value: &Value) -> Self {
        let bytes = match encoding {
            Encoding::Json => None,
            Encoding::Yaml => Some(yaml::to_string(value).into_bytes()),
            Encoding::Protobuf => protobuf::encode(value),
        };
        match bytes {
            Some(bytes) => Self::new(code, encoding.content_type(), bytes),
            None => Self::json(code, value),
        }
    }

    pub fn json(code: u16, value: &impl Serialize) -> Self {
        Self::new(
            code,
            Encoding::Json.content_type(),
            protocol::to_json(value),
        )
    }

    pub fn stream(content_type: &str, body: Body) -> Self {
        Self::of(200, content_type, Content::Stream(body))
    }

    pub fn relayed(response: Response<Body>) -> Self {
        let code = response.status().as_u16();
        Self::of(code, "", Content::Relayed(Box::new(response)))
    }

    pub fn with_header(mut self, name: &'static str, value: impl Into<String>) -> Self {
        self.headers.push((name, value.into()));
        self
    }

    pub fn with_warnings(mut self, warnings: Vec<String>) -> Self {
        self.warnings = warnings;
        self
    }

    /// One object in the form asked for.
    pub fn object(
        accept: Accept,
        kind: &Kind,
        code: u16,
        shown: &ResponseObject,
        include: IncludeObject,
        now_ms: i64,
    ) -> Self {
        if let (Some(encoder), ResponseObject::Stored(object)) = (encoder(accept, kind), shown) {
            return Self::new(
                code,
                accept.encoding.content_type(),
                encoder.object(&object.bytes),
            );
        }
        match (accept, shown) {
            (
                Accept {
                    encoding: Encoding::Json,
                    form: Form::Whole,
                },
                ResponseObject::Stored(object),
            ) => Self::new(code, Encoding::Json.content_type(), object.bytes.clone()),
            _ => Self::value(
                accept,
                code,
                &in_form(accept.form, kind, &shown.to_value(), include, now_ms),
            ),
        }
    }

    /// A list in the form asked for. `metadata` is the list's own.
    pub(crate) fn list(
        accept: Accept,
        kind: &Kind,
        metadata: Value,
        objects: Vec<Arc<Object>>,
        include: IncludeObject,
        now_ms: i64,
        pod_rows: &crate::pod_rows::PodRows,
    ) -> Self {
        if accept == Accept::JSON {
            let content = Content::List(ListPieces::new(kind, &metadata, objects));
            return Self::of(200, accept.encoding.content_type(), content);
        }
        if let Some(encoder) = encoder(accept, kind) {
            let list = through(objects.len(), || {
                ProtobufList::new(encoder, &metadata, objects)
            });
            return Self::of(
                200,
                accept.encoding.content_type(),
                Content::ProtobufList(list),
            );
        }
        through(objects.len(), || {
            if accept.encoding != Encoding::Yaml
                && let Some(json) = metadata_list::list(
                    accept.form,
                    kind,
                    &metadata,
                    &objects,
                    include,
                    now_ms,
                    pod_rows,
                )
            {
                return Self::new(200, Encoding::Json.content_type(), json);
            }
            let values = objects.iter().map(|object| object.to_value());
            Self::decoded_list(accept, kind, metadata, values, include, now_ms)
        })
    }

    pub fn error(error: &StatusError) -> Self {
        Self::json(error.code, &error.to_value())
    }

    /// An error in the encoding that the request's `Accept` header asks for.
    pub fn error_for(accept: &str, error: &StatusError) -> Self {
        Self::encoded(Encoding::of_status(accept), error.code, &error.to_value())
    }

    /// A field a line, where it is JSON and has an end.
    pub fn indented(mut self) -> Self {
        if self.content_type == Encoding::Json.content_type() {
            self.content = match self.content {
                Content::Bytes(bytes) => Content::Bytes(Indenter::default().push(&bytes).into()),
                Content::List(pieces) => Content::List(pieces.indented()),
                other => other,
            };
        }
        self
    }

    /// Counts a large body against the user's share of memory until it is sent.
    pub(crate) fn count(
        &mut self,
        memory: &RequestMemory,
        may_refuse: bool,
    ) -> Result<(), StatusError> {
        match &mut self.content {
            Content::Bytes(bytes) if bytes.len() >= COUNTED_FROM_BYTES => {
                memory.count_response(bytes, may_refuse)
            }
            _ => Ok(()),
        }
    }

    /// The response, with the headers that every answer has.
    pub fn into_response(self, audit_id: &str, gzip: bool) -> Response<Body> {
        let mut headers = HeaderMap::new();
        // A client copies the headers of a 304 over those of its cached answer.
        if self.code != 304 {
            insert(
                &mut headers,
                header::CONTENT_TYPE.as_str(),
                &self.content_type,
            );
        }
        insert(
            &mut headers,
            header::CACHE_CONTROL.as_str(),
            "no-cache, private",
        );
        insert(&mut headers, AUDIT_ID, audit_id);
        for (name, value) in &self.headers {
            insert(&mut headers, name, value);
        }
        let mut warning_bytes = 0;
        for warning in &self.warnings {
            warning_bytes += warning.len();
            if warning_bytes > MAX_WARNING_BYTES {
                break;
            }
            let text = format!("299 - {}", encoding::go::go_quote(warning));
            if let Ok(value) = HeaderValue::from_str(&text) {
                headers.append(header::WARNING, value);
            }
        }
        let body = match self.content {
            Content::Bytes(bytes) if gzip && bytes.len() > GZIP_FROM_BYTES => {
                insert(&mut headers, header::CONTENT_ENCODING.as_str(), "gzip");
                // The compressed body keeps the original, which is counted against its user's memory.
                holding(full(compress(&bytes)), bytes)
            }
            Content::Bytes(bytes) => full(bytes),
            Content::List(pieces) => list_body(
                gzip && pieces.len() > GZIP_FROM_BYTES,
                Box::new(pieces),
                &mut headers,
            ),
            Content::ProtobufList(pieces) => list_body(
                gzip && pieces.len() > GZIP_FROM_BYTES,
                Box::new(pieces),
                &mut headers,
            ),
            Content::Stream(body) => body,
            Content::Relayed(mut response) => {
                insert(response.headers_mut(), AUDIT_ID, audit_id);
                return *response;
            }
        };
        let mut response = Response::new(body);
        *response.status_mut() =
            StatusCode::from_u16(self.code).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        *response.headers_mut() = headers;
        response
    }
}

/// What is said of an error besides its body.
pub(crate) fn retry_after(error: &StatusError) -> Option<HeaderValue> {
    let seconds = error.details.get("retryAfterSeconds")?.as_u64()?;
    (seconds > 0).then(|| HeaderValue::from(seconds))
}

pub(crate) fn full(bytes: impl Into<Bytes>) -> Body {
    Full::new(bytes.into())
        .map_err(|never| match never {})
        .boxed_unsync()
}

/// A body that keeps `held` until it is dropped.
pub(crate) fn holding(body: Body, held: impl Send + 'static) -> Body {
    body.map_err(move |error| {
        let _held = &held;
        error
    })
    .boxed_unsync()
}

pub(crate) fn in_form(
    form: Form,
    kind: &Kind,
    value: &Value,
    include: IncludeObject,
    now_ms: i64,
) -> Value {
    match form {
        Form::Whole => value.clone(),
        Form::Table => table::table(
            kind,
            [value],
            table::single_metadata(value),
            include,
            true,
            now_ms,
        ),
        Form::Partial => table::partial(value),
    }
}

/// The protobuf encoder for stored objects of a kind, if the client gets protobuf.
pub(crate) fn encoder(accept: Accept, kind: &Kind) -> Option<Encoder> {
    match (accept.encoding, accept.form) {
        (Encoding::Protobuf, Form::Whole) => Encoder::of(kind.schema()),
        (Encoding::Protobuf, Form::Partial) => Some(Encoder::partial()),
        _ => None,
    }
}

fn list_body(
    gzip: bool,
    pieces: Box<dyn Iterator<Item = Bytes> + Send>,
    headers: &mut HeaderMap,
) -> Body {
    if !gzip {
        let frames = pieces.map(|piece| Ok(Frame::data(piece)));
        return StreamBody::new(futures::stream::iter(frames)).boxed_unsync();
    }

    insert(headers, header::CONTENT_ENCODING.as_str(), "gzip");
    // Compressed pieces are so small that the connection would take a whole list without a pause, and send nothing meanwhile.
    let frames = futures::stream::iter(Gzipped::new(pieces)).filter_map(|piece| async {
        tokio::task::yield_now().await;
        (!piece.is_empty()).then(|| Ok(Frame::data(piece)))
    });
    StreamBody::new(frames).boxed_unsync()
}

fn insert(headers: &mut HeaderMap, name: &'static str, value: &str) {
    if let Ok(value) = HeaderValue::from_bytes(value.as_bytes()) {
        headers.insert(name, value);
    }
}

/// Does what goes through so many objects.
pub(crate) fn through<T>(objects: usize, work: impl FnOnce() -> T) -> T {
    if objects > FEW {
        blocking(work)
    } else {
        work()
    }
}

fn compress(bytes: &Bytes) -> Bytes {
    let pieces = Gzipped::new([bytes.clone()].into_iter());
    blocking(|| Vec::from_iter(pieces).concat().into())
}
