//! The client workload: `client` writes and reads, `informer` lists and watches, and `applications` uses the controllers.
//! This file sends their requests and records the responses.

pub mod applications;
pub mod asks;
pub mod client;
pub mod informer;

use crate::cluster::Fronts;
use crate::fakes::{Fate, SimNet};
use crate::invariants::Violation;
use crate::invariants::acknowledged::{Acknowledged, Counter};
use crate::invariants::linearizable::Operation;
use crate::invariants::watched::{Read, Watched};
use crate::objects::{NAMESPACE, config_map, counter_name, deployment, deployment_name, key, maps};
use apiserver::request::{Caller, ClientCertificate};
use apiserver::response::Body;
use bytes::Bytes;
use eventstore::Key;
use http::{Method, Request, Response, StatusCode, header};
use http_body_util::{BodyExt, Full};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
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

/// What all clients were told, and how often.
#[derive(Clone, Default)]
pub struct Told(Arc<Mutex<Books>>);

#[derive(Default)]
pub struct Books {
    pub acknowledged: Acknowledged,
    pub operations: Vec<Operation>,
    /// By informer, each behind a revision of its own; the last goes on.
    pub watched: BTreeMap<String, Vec<Watched>>,
    pub reads: Vec<Read>,
    pub writes: u64,
    pub refused: u64,
    pub unknown: u64,
    /// An answer that can't be right.
    pub wrong: Option<Violation>,
}

impl Books {
    fn counter(&mut self, name: &str) -> &mut Counter {
        self.acknowledged.counters.entry(key(name)).or_default()
    }

    /// The ConfigMaps that clients wrote, and those that informers were told of.
    pub fn named(&self) -> BTreeSet<&Key> {
        let written = self.operations.iter().map(|operation| &operation.key);
        let watched = self.watched.values().flatten();
        let changed = watched.flat_map(|watched| &watched.changes);
        let read = self.reads.iter().filter_map(|read| read.found.as_ref());
        let named = written
            .chain(changed.map(|(_, key, _)| key))
            .chain(read.flatten().map(|(key, _)| key));
        named.filter(|key| !key.name.is_empty()).collect()
    }

    /// Whether all informers were told of what happened up to a revision.
    pub fn all_know(&self, revision: u64) -> bool {
        let mut all = self.watched.values();
        all.all(|watched| {
            let last = watched.last();
            last.is_some_and(|last| !last.expired && last.upto >= revision)
        })
    }
}

impl Told {
    pub fn lock(&self) -> MutexGuard<'_, Books> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

pub enum Answer {
    Done(Value),
    Refused(StatusCode, Value),
    /// It may have been done.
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

/// One request; who calls under a server's name shows a server's certificate, any other an administrator's.
pub async fn ask(
    fronts: &Fronts,
    net: &SimNet,
    name: &str,
    server: &str,
    method: Method,
    path: &str,
    body: Option<&Value>,
) -> Answer {
    let Some(request) = request(fronts, method, path, body) else {
        return Answer::Unknown;
    };
    send(fronts, net, name, server, request).await
}

/// A request as kubectl makes it.
pub fn request(
    fronts: &Fronts,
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
        .uri(&*fronts.path(&method, path))
        .header(header::CONTENT_TYPE, kind)
        .header(header::ACCEPT, "application/json");
    request.body(Full::new(bytes)).ok()
}

pub async fn send(
    fronts: &Fronts,
    net: &SimNet,
    name: &str,
    server: &str,
    request: Request<Full<Bytes>>,
) -> Answer {
    let path = request.uri().path().to_owned();
    let answered = match begin(fronts, net, name, server, request).await {
        Ok((answered, _)) => answered,
        Err(answer) => return answer,
    };
    let status = answered.status();
    let Ok(body) = answered.into_body().collect().await else {
        return Answer::Unknown;
    };
    let body = body.to_bytes();
    // The page of metrics, and what was watched, are told as their text.
    let value = serde_json::from_slice(&body)
        .unwrap_or_else(|_| String::from_utf8_lossy(&body).into_owned().into());
    match net.fate(server, name) {
        Fate::Arrives(after) => sleep(after).await,
        Fate::Lost | Fate::Cut => return Answer::Unknown,
    }
    match status {
        status if status.is_success() => Answer::Done(value),
        // It says itself that the outcome is not known; nothing else says so.
        StatusCode::GATEWAY_TIMEOUT => {
            tracing::info!(%status, %value, path, "the outcome of a request is unknown");
            Answer::Unknown
        }
        status => Answer::Refused(status, value),
    }
}

/// An answer that has not left its server yet, and what tells that the server died. Err: what the caller is left with.
async fn begin(
    fronts: &Fronts,
    net: &SimNet,
    name: &str,
    server: &str,
    request: Request<Full<Bytes>>,
) -> Result<(Response<Body>, watch::Receiver<bool>), Answer> {
    let unreachable = || Answer::Refused(StatusCode::SERVICE_UNAVAILABLE, Value::Null);
    match net.fate(name, server) {
        Fate::Arrives(after) => sleep(after).await,
        Fate::Lost | Fate::Cut => return Err(unreachable()),
    }
    let (api, mut dead) = fronts.api(server).ok_or_else(unreachable)?;
    let request = request.map(|body| body.map_err(|never| match never {}).boxed_unsync());
    let answered = tokio::select! {
        biased;
        _ = dead.wait_for(|dead| *dead) => return Err(Answer::Unknown),
        answer = api.handle(request, caller(name)) => answer,
    };
    Ok((answered, dead))
}

/// Makes what the clients share, through whichever server answers.
pub async fn prepare(fronts: &Fronts, net: &SimNet, servers: &[String]) {
    let counters = (0..COUNTERS).map(|index| (maps(""), config_map(&counter_name(index), "0")));
    let path = format!("/apis/apps/v1/namespaces/{NAMESPACE}/deployments");
    let deployments =
        (0..DEPLOYMENTS).map(|index| (path.clone(), deployment(&deployment_name(index))));
    for (path, object) in counters.chain(deployments) {
        for attempt in 0.. {
            let server = &servers[attempt % servers.len()];
            let answer = timeout(
                ANSWER_TIMEOUT,
                ask(
                    fronts,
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
