//! `/openapi/v2` and `/openapi/v3`, with ETags. A v3 document may be cached for ever under the URL that has its hash.

use crate::request::RequestContext;
use crate::request::headers::text;
use crate::request::negotiate::{Accept, Encoding};
use crate::response::Reply;
use bytes::Bytes;
use http::header::IF_NONE_MATCH;
use kinds::openapi::protobuf;
use seams::blocking;
use serde_json::Value;
use types::error::StatusError;
use types::json::ensure_map;

/// `path` is what follows `/openapi/`. None for an unknown version.
pub(super) fn serve(call: &RequestContext, path: &[&str]) -> Option<Result<Reply, StatusError>> {
    let reply = match path {
        ["v2"] => Ok(v2(call)),
        ["v3"] => Ok(Reply::new(200, "text/plain; charset=utf-8", v3_index(call))),
        ["v3", name @ ..] => v3(call, &name.join("/")),
        _ => return None,
    };
    Some(reply)
}

/// The answer with its ETag, or 304 without rendering it if the client has it. `tag` differs between encodings.
pub(super) fn unless_cached(call: &RequestContext, tag: &str, render: &dyn Fn() -> Reply) -> Reply {
    let etag = format!("\"{tag}\"");
    let known = text(&call.headers, IF_NONE_MATCH);
    let is_known = known
        .split(',')
        .any(|one| one.trim().trim_start_matches("W/") == etag);
    let reply = if is_known {
        Reply::new(304, "", "")
    } else {
        render()
    };
    reply
        .with_header("etag", etag)
        .with_header("vary", "Accept")
}

fn v3_index(call: &RequestContext) -> Bytes {
    let own = call.catalog.openapi().v3_index();
    let extensions = call.api.aggregator().openapi_paths();
    if extensions.is_empty() || call.info.at.is_some() {
        return own;
    }
    let mut index: Value = serde_json::from_slice(&own).unwrap_or_default();
    ensure_map(&mut index["paths"]).extend(extensions);
    index.to_string().into()
}

fn v2(call: &RequestContext) -> Reply {
    let openapi = call.catalog.openapi();
    let hash = openapi.v2_hash();
    if protobuf::is_preferred(&call.accept_header()) {
        let render = || {
            Reply::new(
                200,
                protobuf::CONTENT_TYPE,
                blocking(|| openapi.v2_protobuf()),
            )
        };
        return unless_cached(call, &format!("{hash}-protobuf"), &render);
    }
    unless_cached(call, &hash, &|| {
        Reply::new(
            200,
            Encoding::Json.content_type(),
            blocking(|| openapi.v2()),
        )
    })
}

fn v3(call: &RequestContext, name: &str) -> Result<Reply, StatusError> {
    let openapi = call.catalog.openapi();
    let hash = openapi
        .v3_hash(name)
        .ok_or_else(StatusError::no_such_path)?;
    let asked = call.query.text("hash");
    if !asked.is_empty() && asked != hash {
        // A relative location keeps a prefix such as `/at/`.
        return Ok(Reply::text(301, "").with_header("location", format!("?hash={hash}")));
    }
    let json = || openapi.v3(name).unwrap_or_default();
    let reply = match call.accept().unwrap_or(Accept::JSON).encoding {
        Encoding::Yaml => unless_cached(call, &format!("{hash}-yaml"), &|| {
            blocking(|| {
                let document = eventstore::json::parse(&json(), eventstore::json::MAX_DEPTH)
                    .unwrap_or_default();
                Reply::encoded(Encoding::Yaml, 200, &document)
            })
        }),
        _ => unless_cached(call, hash, &|| {
            Reply::new(200, Encoding::Json.content_type(), blocking(json))
        }),
    };
    Ok(match asked {
        "" => reply,
        _ => reply.with_header("cache-control", "public, immutable, max-age=31536000"),
    })
}
