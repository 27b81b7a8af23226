//! API Priority and Fairness (KEP-1040), and the lanes that keep heavy work away from the threads of Raft and the health checks.
//!
//! `config` assigns a request to a priority level and a flow, `seats` makes it wait for its turn there, `cost` estimates its work, and
//! `lane` runs it if it is heavy. The lanes also apply to exempt requests.

mod config;
mod cost;
mod lane;
mod seats;

use crate::request::RequestContext;
use crate::response::Body;
use config::Config;
use cost::Cost;
use eventstore::View;
use futures::future::BoxFuture;
use http::{HeaderMap, HeaderValue, Response};
use http_body::Body as _;
use lane::Lane;
use seats::{Rejected, Seat, Seats};
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;
use types::access::Access;
use types::error::StatusError;

/// Heavy requests in flight on one server, exempt ones included.
const MAX_HEAVY_REQUESTS: usize = 1_000;
const RETRY_AFTER_S: u32 = 1;

pub(crate) struct FlowControl {
    config: Mutex<Arc<Config>>,
    seats: Seats,
    heavy: Arc<Semaphore>,
    handlers: Lane,
    /// Separate, so that one long handler does not stall the responses that are being sent.
    responses: Lane,
}

/// A request's right to run, until it is dropped.
pub(crate) struct Admitted {
    _seat: Option<Seat>,
    heavy: Option<OwnedSemaphorePermit>,
    deadline: Instant,
    is_list: bool,
}

impl FlowControl {
    pub fn new(view: &View) -> Self {
        let (config, seats) = (Config::read(view), Seats::default());
        seats.configure(&config.levels);
        Self {
            config: Mutex::new(Arc::new(config)),
            seats,
            heavy: Arc::new(Semaphore::new(MAX_HEAVY_REQUESTS)),
            handlers: Lane::new(),
            responses: Lane::new(),
        }
    }

    /// Waits for the request's turn, or fails with 429. `headers` gets the response headers that name its FlowSchema and level.
    pub async fn admit(
        &self,
        call: &RequestContext,
        attributes: &Access,
        headers: &mut HeaderMap,
    ) -> Result<Admitted, StatusError> {
        let (config, cost) = {
            let view = call.replica().view();
            (self.config(&view), Cost::of(call, &view))
        };
        let (schema, flow) = config.classify(&call.user, attributes);
        let uids = [
            ("x-kubernetes-pf-flowschema-uid", &schema.uid),
            ("x-kubernetes-pf-prioritylevel-uid", &schema.level_uid),
        ];
        for (name, uid) in uids {
            if let Ok(uid) = HeaderValue::from_str(uid) {
                headers.insert(name, uid);
            }
        }
        let mut seat = None;
        // As in Kubernetes, logs, exec and the like are not limited, and a request waits for a quarter of its time at most.
        if !schema.is_exempt && (!call.info.long_running() || call.info.verb == "watch") {
            let patience = call.deadline.saturating_duration_since(Instant::now()) / 4;
            let taken = self.seats.take(&schema.level, flow, cost.seats, patience);
            seat = Some(taken.await.map_err(|rejected: Rejected| {
                call.api
                    .metrics()
                    .rejected(&schema.level, rejected.reason());
                too_many(&format!("{rejected} at priority level {:?}", schema.level))
            })?);
        }
        let heavy = cost
            .is_heavy
            .then(|| self.heavy.clone().try_acquire_owned());
        let heavy = heavy.transpose().map_err(|_| {
            call.api.metrics().rejected(&schema.level, "heavy-limit");
            too_many(&format!(
                "the limit of {MAX_HEAVY_REQUESTS} heavy requests in flight is reached"
            ))
        })?;
        Ok(Admitted {
            _seat: seat,
            heavy,
            deadline: call.deadline,
            is_list: call.info.verb == "list",
        })
    }

    /// Runs an admitted request. A long list is produced while it is sent, and keeps its seats until then.
    pub async fn run(
        &self,
        admitted: Admitted,
        respond: BoxFuture<'_, Response<Body>>,
    ) -> Response<Body> {
        if admitted.heavy.is_none() {
            return respond.await;
        }
        let response = self.handlers.in_turns(respond).await;
        if !admitted.is_list || response.body().size_hint().exact().is_some() {
            return response;
        }
        let (sent, dropped) = tokio::sync::oneshot::channel::<()>();
        tokio::spawn(async move {
            // A client that does not read must not keep the seats for ever.
            let _ = tokio::time::timeout_at(admitted.deadline, dropped).await;
            drop(admitted);
        });
        response.map(|body| self.responses.pace(body, sent))
    }

    fn config(&self, view: &View) -> Arc<Config> {
        let mut config = self.config.lock().unwrap_or_else(PoisonError::into_inner);
        if Config::revision_of(view) > config.revision {
            *config = Arc::new(Config::read(view));
            self.seats.configure(&config.levels);
        }
        config.clone()
    }
}

fn too_many(cause: &str) -> StatusError {
    let message = format!("Too many requests, please try again later: {cause}");
    StatusError::too_many_requests(message, RETRY_AFTER_S)
}
