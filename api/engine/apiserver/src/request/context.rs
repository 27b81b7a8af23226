//! What a handler knows about its request, and the object or collection that the path names.

use super::headers::text;
use super::negotiate::{Accept, Endpoint};
use super::request_info::RequestInfo;
use super::{Query, User};
use crate::access_log::Sender;
use crate::registry::Registry;
use crate::state::ApiState;
use bytes::Bytes;
use eventstore::Key;
use http::{HeaderMap, header};
use kinds::catalog::Catalog;
use kinds::kind::Kind;
use kinds::table::IncludeObject;
use replica::{Replica, Request};
use std::sync::{Arc, Mutex, PoisonError};
use tokio::time::Instant;
use types::access::Requester;
use types::error::StatusError;

pub struct RequestContext {
    pub api: Arc<ApiState>,
    /// Taken once, so that the whole request sees the same resources. Under `/at/R` it is the catalog as of R.
    pub catalog: Arc<Catalog>,
    pub info: RequestInfo,
    pub query: Query,
    pub headers: HeaderMap,
    pub body: Bytes,
    /// The connection's other end. No header changes it.
    pub address: std::net::SocketAddr,
    pub user: User,
    /// The same user, for admission.
    pub requester: Arc<dyn Requester>,
    /// The proposal's id and actor; each proposal takes it and puts it back with its attempt.
    pub request: Mutex<Request>,
    pub deadline: Instant,
}

/// The object or collection that a path names.
#[derive(Clone)]
pub struct Target {
    pub kind: Kind,
    /// `""` for all, or for what has none.
    pub namespace: String,
    /// `""` for a collection.
    pub name: String,
}

impl Target {
    pub fn key(&self) -> Key {
        self.key_of(&self.name)
    }

    pub fn key_of(&self, name: &str) -> Key {
        let namespace = if self.kind.namespaced {
            self.namespace.as_str()
        } else {
            ""
        };
        Key::new(self.kind.resource(), namespace, name)
    }

    pub fn not_found(&self) -> StatusError {
        StatusError::not_found(&self.kind.group, &self.kind.plural, &self.name)
    }
}

impl RequestContext {
    pub fn replica(&self) -> &Replica {
        self.api.replica()
    }

    /// Refuses a watch on a stale server. The code is 429, because client-go lists again after a 503.
    pub fn refuse_if_stale(&self) -> Result<(), StatusError> {
        let Some(staleness) = self.replica().staleness() else {
            return Ok(());
        };
        let message = format!("{staleness}; try another server, or run 'reckon status'");
        Err(StatusError::too_many_requests(message, 1))
    }

    pub fn registry(&self) -> &Registry {
        self.api.registry()
    }

    pub fn request(&self) -> Request {
        self.request
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    /// For the records of the request's accesses.
    pub fn sender(&self) -> Sender {
        let request = self.request();
        Sender {
            credential: request.cause.facts.read().credential,
            actor: request.actor,
        }
    }

    pub fn put_request(&self, request: Request) {
        *self.request.lock().unwrap_or_else(PoisonError::into_inner) = request;
    }

    /// The same, with proposals of its own.
    pub fn with(&self, request: Request) -> Self {
        Self {
            api: self.api.clone(),
            catalog: self.catalog.clone(),
            info: self.info.clone(),
            query: self.query.clone(),
            headers: self.headers.clone(),
            body: self.body.clone(),
            address: self.address,
            user: self.user.clone(),
            requester: self.requester.clone(),
            request: Mutex::new(request),
            deadline: self.deadline,
        }
    }

    pub fn accept(&self) -> Result<Accept, StatusError> {
        let header: Vec<String> = self
            .headers
            .get_all(header::ACCEPT)
            .iter()
            .map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned())
            .collect();
        let path = self.info.resource.as_ref();
        let kind = path.and_then(|path| {
            self.catalog
                .by_plural(&path.group, &path.version, &path.resource)
        });
        let endpoint = Endpoint {
            verb: self.info.verb,
            is_custom: kind.is_some_and(Kind::is_custom),
            is_virtual: path.is_some() && kind.is_none(),
        };
        Accept::read(&header.join(","), endpoint)
    }

    pub fn accept_header(&self) -> String {
        text(&self.headers, header::ACCEPT)
    }

    pub fn content_type(&self) -> String {
        text(&self.headers, header::CONTENT_TYPE)
    }

    pub fn include(&self) -> Result<IncludeObject, StatusError> {
        IncludeObject::parse(self.query.text("includeObject"))
    }

    pub fn now_ms(&self) -> i64 {
        self.replica().now().ms()
    }
}
