//! API Priority and Fairness (KEP-1040), and the lanes that keep heavy work away from the threads of Raft and the health checks.
//!
//! `config` assigns a request to a priority level and a flow, `seats` makes it wait for its turn there, `cost` estimates its work, and
//! `lane` runs it if it is heavy. The lanes also apply to exempt requests.

mod config;
mod cost;
mod lane;
mod seats;

use crate::memory::RequestMemory;
use crate::request::RequestContext;
use crate::response::{Body, holding};
use config::Config;
use cost::Cost;
use eventstore::View;
use futures::future::BoxFuture;
use http::{HeaderMap, HeaderValue, Response};
use http_body::Body as _;
use lane::Lane;
use seats::{Rejected, Seat, Seats};
use shares::{Pool, Share};
use std::sync::{Arc, Mutex, PoisonError};
use tokio::time::Instant;
use types::access::Access;
use types::error::StatusError;

/// In flight on one server, exempt ones included. Both are shared by user.
const MAX_HEAVY_REQUESTS: usize = 2_000;
const MAX_WATCHES: usize = 40_000;
const RETRY_AFTER_S: u32 = 1;

pub(crate) struct FlowControl {
    config: Mutex<Arc<Config>>,
    seats: Seats,
    heavy: Pool,
    watches: Pool,
    handlers: Lane,
    /// Separate, so that one long handler does not stall the responses that are being sent.
    responses: Lane,
}

/// A request's right to run, until it is dropped.
pub(crate) struct Admitted {
    _seat: Option<Seat>,
    heavy: Option<Share>,
    watch: Option<Share>,
    deadline: Instant,
    is_list: bool,
}

/// The seats of each limited priority level.
pub(crate) fn nominal_seats(view: &View) -> Vec<(String, usize)> {
    Config::read(view)
        .levels
        .into_iter()
        .map(|(name, limits)| (name, limits.nominal))
        .collect()
}

impl FlowControl {
    pub fn new(view: &View) -> Self {
        let (config, seats) = (Config::read(view), Seats::default());
        seats.configure(&config.levels);
        Self {
            config: Mutex::new(Arc::new(config)),
            seats,
            heavy: Pool::new(MAX_HEAVY_REQUESTS),
            watches: Pool::new(MAX_WATCHES),
            handlers: Lane::new(),
            responses: Lane::new(),
        }
    }

    /// Waits for the request's turn, or fails with 429. `headers` gets the response headers that name its FlowSchema and level.
    pub async fn admit(
        &self,
        call: &RequestContext,
        attributes: &Access,
        memory: &RequestMemory,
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
        let count = |reason| call.api.metrics().rejected(&schema.level, reason);
        let share = |pool: &Pool, reason, what: &str| {
            pool.try_take(call.user.share_holder(), 1).ok_or_else(|| {
                count(reason);
                too_many(&format!("this user has its share of the server's {what}"))
            })
        };
        let is_watch = call.info.verb == "watch";
        let watch = is_watch
            .then(|| share(&self.watches, "watch-limit", "watches"))
            .transpose()?;
        let heavy = cost
            .is_heavy
            .then(|| share(&self.heavy, "heavy-limit", "heavy requests"))
            .transpose()?;
        // As in Kubernetes, a request waits for a quarter of its time at most, and logs, exec and the like take no seat.
        let patience = call.deadline.saturating_duration_since(Instant::now()) / 4;
        memory
            .reserve(cost.weight, patience)
            .await
            .inspect_err(|_| count("memory-limit"))?;
        let mut seat = None;
        if !schema.is_exempt && (!call.info.long_running() || is_watch) {
            let taken = self.seats.take(&schema.level, flow, cost.seats, patience);
            seat = Some(taken.await.map_err(|rejected: Rejected| {
                count(rejected.reason());
                too_many(&format!("{rejected} at priority level {:?}", schema.level))
            })?);
        }
        Ok(Admitted {
            _seat: seat,
            heavy,
            watch,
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
        if let Some(watch) = admitted.watch {
            return respond.await.map(|body| holding(body, watch));
        }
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
