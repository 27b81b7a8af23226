//! The client workload: `client` writes and reads, `informer` lists and watches, and `applications` uses the controllers.
//! Some seeds add `custom_resources`, `leases` and `policies`. This file sends their requests and records the responses.

pub mod applications;
pub mod client;
pub mod custom_resources;
pub mod informer;
pub mod leases;
pub mod policies;
pub mod requester;

use crate::cluster::Frontends;
use crate::fakes::{Delivery, SimNet};
use crate::faults::counts::FaultCounts;
use crate::invariants::Violation;
use crate::invariants::acknowledged::{Acknowledged, Counter};
use crate::invariants::linearizable::Operation;
use crate::invariants::watched::Received;
use crate::objects::{
    NAMESPACE, config_map, config_map_path, counter_name, deployment, deployment_name, key,
};
use apiserver::request::{Caller, ClientCertificate};
use apiserver::response::Body;
use bytes::Bytes;
use eventstore::Key;
use http::{Method, Request, Response, StatusCode, header};
use http_body_util::{BodyExt, Full};
use serde_json::Value;
use std::collections::BTreeSet;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// How long a client waits for an answer.
pub const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// Objects that all clients share.
const COUNTERS: u64 = 3;
const DEPLOYMENTS: u64 = 3;

/// The shared record of the responses that all clients and informers received.
#[derive(Clone, Default)]
pub struct ClientLog(Arc<Mutex<Records>>);

#[derive(Default)]
pub struct Records {
    pub acknowledged: Acknowledged,
    pub operations: Vec<Operation>,
    pub received: Received,
    /// By the informers that use a label selector.
    pub selected: Received,
    pub writes: u64,
    pub refused: u64,
    pub unknown: u64,
    /// What the workloads of Leases, policies and custom resources have done.
    pub counts: FaultCounts,
    /// The first response that violated an invariant by itself.
    pub violation: Option<Violation>,
}

impl Records {
    fn counter(&mut self, name: &str) -> &mut Counter {
        self.acknowledged.counters.entry(key(name)).or_default()
    }

    /// The keys of all ConfigMaps that clients accessed or informers received.
    pub fn seen_keys(&self) -> BTreeSet<&Key> {
        let written = self.operations.iter().map(|operation| &operation.key);
        let watched = self.received.watches.values().flatten();
        let changed = watched.flat_map(|watched| &watched.changes);
        let read = self
            .received
            .reads
            .iter()
            .filter_map(|read| read.found.as_ref());
        let seen_keys = written
            .chain(changed.map(|(_, key, _)| key))
            .chain(read.flatten().map(|(key, _)| key));
        seen_keys.filter(|key| !key.name.is_empty()).collect()
    }
}

impl ClientLog {
    pub fn lock(&self) -> MutexGuard<'_, Records> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reports a response that violates an invariant by itself. The first one fails the run.
    pub fn violate(&self, violation: Violation) {
        self.lock().violation.get_or_insert(violation);
    }
}

/// The result of a request, as its client sees it.
pub enum Answer {
    Done(Value),
    /// The request was rejected or never reached a server, so it had no effect.
    Refused(StatusCode, Value),
    /// The request may have been applied.
    Unknown,
}

impl fmt::Display for Answer {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Done(object) => write!(
                formatter,
                "done at {}",
                object["metadata"]["resourceVersion"]
            ),
            Self::Refused(code, status) => write!(formatter, "{code}: {}", status["message"]),
            Self::Unknown => formatter.write_str("unknown"),
        }
    }
}

/// Sends one request as the host `name`. A server's name gets a server certificate, and any other name an administrator's.
pub async fn call(
    frontends: &Frontends,
    net: &SimNet,
    name: &str,
    server: &str,
    method: Method,
    path: &str,
    body: Option<&Value>,
) -> Answer {
    let Some(request) = request(frontends, method, path, body) else {
        return Answer::Unknown;
    };
    send(frontends, net, name, server, request).await
}

/// A request as kubectl makes it.
pub fn request(
    frontends: &Frontends,
    method: Method,
    path: &str,
    body: Option<&Value>,
) -> Option<Request<Full<Bytes>>> {
    let kind = if method == Method::PATCH {
        "application/merge-patch+json"
    } else {
        "application/json"
    };
    let bytes = body.map_or_else(Bytes::new, |body| body.to_string().into());
    let request = Request::builder()
        .method(&method)
        .uri(&*frontends.path(&method, path))
        .header(header::CONTENT_TYPE, kind)
        .header(header::ACCEPT, "application/json");
    request.body(Full::new(bytes)).ok()
}

/// Sends a prepared request over the fake network, and reads the whole response.
pub async fn send(
    frontends: &Frontends,
    net: &SimNet,
    name: &str,
    server: &str,
    request: Request<Full<Bytes>>,
) -> Answer {
    let path = request.uri().path().to_owned();
    let response = match deliver(frontends, net, name, server, request).await {
        Ok((response, _)) => response,
        Err(answer) => return answer,
    };
    let status = response.status();
    let Ok(body) = response.into_body().collect().await else {
        return Answer::Unknown;
    };
    let body = body.to_bytes();
    // A body that is not one JSON value, such as metrics or a watch stream, is returned as a string.
    let value = serde_json::from_slice(&body)
        .unwrap_or_else(|_| String::from_utf8_lossy(&body).into_owned().into());
    match net.delivery(server, name) {
        Delivery::Arrives(after) => sleep(after).await,
        Delivery::Lost | Delivery::Partitioned => return Answer::Unknown,
    }
    match status {
        status if status.is_success() => Answer::Done(value),
        // 504 is the only status with which a server reports an unknown outcome.
        StatusCode::GATEWAY_TIMEOUT => {
            tracing::info!(%status, %value, path, "the outcome of a request is unknown");
            Answer::Unknown
        }
        status => Answer::Refused(status, value),
    }
}

/// Delivers a request. Returns the response before it crosses the network, and a receiver that signals the server's crash. The error is the
/// client's result if there is no response.
pub(crate) async fn deliver(
    frontends: &Frontends,
    net: &SimNet,
    name: &str,
    server: &str,
    request: Request<Full<Bytes>>,
) -> Result<(Response<Body>, watch::Receiver<bool>), Answer> {
    let unreachable = || Answer::Refused(StatusCode::SERVICE_UNAVAILABLE, Value::Null);
    match net.delivery(name, server) {
        Delivery::Arrives(after) => sleep(after).await,
        Delivery::Lost | Delivery::Partitioned => return Err(unreachable()),
    }
    let (api, mut dead) = frontends.api(server).ok_or_else(unreachable)?;
    let request = request.map(|body| body.map_err(|never| match never {}).boxed_unsync());
    let response = tokio::select! {
        biased;
        _ = dead.wait_for(|dead| *dead) => return Err(Answer::Unknown),
        answer = api.handle(request, caller(name)) => answer,
    };
    Ok((response, dead))
}

/// Creates the counters and Deployments that the clients share, retrying on each server in turn.
pub async fn prepare(frontends: &Frontends, net: &SimNet, servers: &[String]) {
    let counters =
        (0..COUNTERS).map(|index| (config_map_path(""), config_map(&counter_name(index), "0")));
    let path = format!("/apis/apps/v1/namespaces/{NAMESPACE}/deployments");
    let deployments =
        (0..DEPLOYMENTS).map(|index| (path.clone(), deployment(&deployment_name(index))));
    for (path, object) in counters.chain(deployments) {
        for attempt in 0.. {
            let server = &servers[attempt % servers.len()];
            let answer = timeout(
                ANSWER_TIMEOUT,
                call(
                    frontends,
                    net,
                    "preparer",
                    server,
                    Method::POST,
                    &path,
                    Some(&object),
                ),
            )
            .await;
            match answer {
                Ok(Answer::Done(_) | Answer::Refused(StatusCode::CONFLICT, _)) => break,
                Ok(Answer::Refused(..) | Answer::Unknown) | Err(_) => {
                    sleep(Duration::from_millis(300)).await
                }
            }
        }
    }
}

fn caller(name: &str) -> Caller {
    let group = if name.starts_with("server-") {
        "system:reckon:servers"
    } else {
        "system:masters"
    };
    let certificate = ClientCertificate {
        common_name: name.to_owned(),
        organizations: vec![group.to_owned()],
    };
    Caller::new(([127, 0, 0, 1], 50_000).into(), Some(Arc::new(certificate)))
}
