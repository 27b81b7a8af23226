//! Bounds a request in time and size.

use super::request_info::RequestInfo;
use super::{Query, options};
use crate::memory::{self, RequestMemory};
use bytes::{Bytes, BytesMut};
use http::Method;
use http_body_util::BodyExt;
use http_body_util::combinators::UnsyncBoxBody;
use std::io;
use std::time::Duration;
use tokio::time::Instant;
use types::error::StatusError;

/// The most a request's body may have (Kubernetes: 3 MiB).
pub const BODY_BYTES_MAX: usize = 3 << 20;
/// The same for the route that takes the objects of a restore from a backup, which must be planned together.
pub const UPLOAD_BYTES_MAX: usize = 64 << 20;
const UPLOAD_PATH: &str = "/reckon/v1/restore/upload";
/// A plan writes nothing, and takes the manifests of a whole installation.
const PLAN_BYTES_MAX: usize = 16 << 20;
const PLAN_PATH: &str = "/reckon/v1/plan";
/// A batch of audit events may hold hundreds of objects.
pub const SOURCE_AUDIT_PATH: &str = "/reckon/v1/source-audit";
/// An admission review has the object twice. kube-apiserver sends it without credentials, unless it is configured to.
pub const SOURCE_ADMISSION_PATH: &str = "/reckon/v1/source-admission";
const REVIEW_BYTES_MAX: usize = 12 << 20;
/// The largest other body that needs no authentication is a request to join, of a few kilobytes.
const ANONYMOUS_BYTES_MAX: usize = 32 << 10;
/// What is read past of a body that is too large.
const PASSED_BYTES_MAX: usize = 16 << 20;
/// How long a refusal waits for the rest of its request's body.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a request may take that is no watch and no log (Kubernetes: 60 s), unless its `timeout` says less.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

/// The most bytes of a request's body.
#[derive(Clone, Copy)]
pub struct BodyLimit {
    pub authenticated: usize,
    /// For a client that has shown no certificate and no valid token.
    pub anonymous: usize,
}

impl BodyLimit {
    pub fn of(path: &str) -> Self {
        let (authenticated, anonymous) = match path {
            UPLOAD_PATH | SOURCE_AUDIT_PATH => (UPLOAD_BYTES_MAX, ANONYMOUS_BYTES_MAX),
            PLAN_PATH => (PLAN_BYTES_MAX, ANONYMOUS_BYTES_MAX),
            SOURCE_ADMISSION_PATH => (REVIEW_BYTES_MAX, REVIEW_BYTES_MAX),
            _ => (BODY_BYTES_MAX, ANONYMOUS_BYTES_MAX),
        };
        Self {
            authenticated,
            anonymous,
        }
    }
}

/// When a request must be answered. `timeout` may only shorten it.
pub(crate) fn deadline(
    info: &RequestInfo,
    query: &Query,
    started: Instant,
) -> Result<Instant, StatusError> {
    let asked = match query.text("timeout") {
        "" => None,
        _ if info.long_running() => None,
        text => Some(options::duration(text).ok_or_else(|| {
            StatusError::bad_request(format!(
                "invalid timeout specified in the request URL: time: invalid duration {text:?}"
            ))
        })?),
    };
    Ok(started
        + asked
            .filter(|asked| !asked.is_zero())
            .map_or(REQUEST_TIMEOUT, |asked| asked.min(REQUEST_TIMEOUT)))
}

/// The whole body, bounded in bytes and time.
pub(crate) async fn read_body(
    method: &Method,
    path: &str,
    body: &mut UnsyncBoxBody<Bytes, io::Error>,
    memory: &RequestMemory,
    deadline: Instant,
) -> Result<Bytes, StatusError> {
    if method == Method::GET || method == Method::HEAD {
        return Ok(Bytes::new());
    }
    let limit = BodyLimit::of(path).authenticated;
    let reading = async {
        let mut read = BytesMut::new();
        let (mut share, mut refusal, mut passed) = (memory.body_share(), None, 0);
        while let Some(frame) = body.frame().await {
            let frame = frame.map_err(|error| {
                StatusError::bad_request(format!("failed to read the request body: {error}"))
            })?;
            let Ok(piece) = frame.into_data() else {
                continue;
            };
            if refusal.is_none() {
                let bytes = read.len() + piece.len();
                if bytes <= limit && share.try_grow_to(bytes) {
                    read.extend_from_slice(&piece);
                    continue;
                }
                refusal = Some(if bytes <= limit {
                    memory::exhausted()
                } else {
                    StatusError::request_entity_too_large(limit)
                });
                (read, share) = (BytesMut::new(), memory.body_share());
            }
            // Many clients look for an answer only once they have sent all: what is too much is read past, within bounds.
            passed += piece.len();
            if passed > PASSED_BYTES_MAX {
                break;
            }
        }
        refusal.map_or_else(|| Ok(memory::counted(read.freeze(), share)), Err)
    };
    match tokio::time::timeout_at(deadline, reading).await {
        Ok(read) => read,
        Err(_) => Err(StatusError::timeout(
            "the request body did not arrive in time",
            0,
        )),
    }
}

/// Discards the rest of a refused request's body. False if its end was not reached, so that an HTTP/1 connection cannot be used again.
pub(crate) async fn drain(mut body: UnsyncBoxBody<Bytes, io::Error>) -> bool {
    let draining = async {
        let mut bytes = 0;
        while bytes <= BODY_BYTES_MAX {
            match body.frame().await {
                Some(Ok(frame)) => bytes += frame.data_ref().map_or(0, Bytes::len),
                Some(Err(_)) => return false,
                None => return true,
            }
        }
        false
    };
    tokio::time::timeout(DRAIN_TIMEOUT, draining).await == Ok(true)
}
