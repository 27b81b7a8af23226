//! Clients that write and read through random servers, and record the answers.

use crate::history::Point;
use crate::process::Endpoint;
use crate::witnessed::ProcessId;
use eventstore::{Actor, Cause, Intent, Key};
use fakes::SimRng;
use replica::membership::stored;
use replica::{Draft, Replica, Request, keys};
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::{Instant, sleep};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
const KEYS: u64 = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verb {
    Write,
    Read,
}

/// An acknowledged write or a linearizable read.
#[derive(Clone, Debug)]
pub struct Answer {
    pub verb: Verb,
    pub process: ProcessId,
    /// The write's event, or the state that was read.
    pub point: Point,
    /// The last write that any server had acknowledged when the request began.
    pub acknowledged_before: Point,
    /// The states, when the request began, of the processes that ran until its end.
    pub states_before: Vec<Point>,
}

/// The cluster at the start of a request.
struct Before {
    acknowledged: Point,
    states: BTreeMap<ProcessId, Point>,
}

#[derive(Default)]
struct Shared {
    endpoints: Vec<Endpoint>,
    is_paused: bool,
    answers: Vec<Answer>,
    last_acknowledged: Point,
    writes: u64,
}

impl Shared {
    fn before_request(&self) -> Before {
        let state = |it: &Endpoint| (it.id, Point::from(&it.replica.view()));
        Before {
            acknowledged: self.last_acknowledged,
            states: self.endpoints.iter().map(state).collect(),
        }
    }

    fn record(&mut self, verb: Verb, process: ProcessId, point: Point, before: Before) {
        let states = self
            .endpoints
            .iter()
            .filter_map(|it| before.states.get(&it.id));
        self.answers.push(Answer {
            verb,
            process,
            point,
            acknowledged_before: before.acknowledged,
            states_before: states.copied().collect(),
        });
    }
}

/// Clones share their state.
#[derive(Clone, Default)]
pub struct Clients(Arc<Mutex<Shared>>);

pub fn new_request(replica: &Replica) -> Request {
    let name = replica.name().into();
    replica.request(Actor::Server { name }, Cause::default())
}

impl Clients {
    pub fn set_endpoints(&self, endpoints: Vec<Endpoint>) {
        self.lock().endpoints = endpoints;
    }

    pub fn set_paused(&self, is_paused: bool) {
        self.lock().is_paused = is_paused;
    }

    /// The answers since the last call.
    pub fn take_answers(&self) -> Vec<Answer> {
        std::mem::take(&mut self.lock().answers)
    }

    /// The number of acknowledged writes.
    pub fn writes(&self) -> u64 {
        self.lock().writes
    }

    /// One client. Never returns.
    pub async fn run(self, rng: SimRng) {
        loop {
            sleep(Duration::from_millis(rng.between(20, 500))).await;
            let Some(endpoint) = self.pick(&rng) else {
                continue;
            };
            match rng.below(4) {
                0 => self.read(&endpoint).await,
                _ => self.write(&endpoint, rng.below(KEYS), 0).await,
            };
        }
    }

    /// Returns whether the write was acknowledged.
    pub async fn write(&self, endpoint: &Endpoint, key: u64, padding_bytes: usize) -> bool {
        let request = new_request(&endpoint.replica);
        self.send(endpoint, request, key, padding_bytes).await
    }

    /// A user's write is the first that low disk space stops.
    pub async fn write_as_user(&self, endpoint: &Endpoint) -> bool {
        let user = Actor::User {
            user: "operator".into(),
            groups: Vec::new(),
            impersonator: None,
            client: "".into(),
            address: "".into(),
        };
        let request = endpoint.replica.request(user, Cause::default());
        self.send(endpoint, request, 0, 0).await
    }

    async fn send(
        &self,
        endpoint: &Endpoint,
        mut request: Request,
        key: u64,
        padding_bytes: usize,
    ) -> bool {
        let before = self.lock().before_request();
        let key = Key::new(keys::KEY_VALUES, "", key.to_string());
        let value = json!({"id": request.audit_id, "padding": "x".repeat(padding_bytes)});
        let change = stored::put(key, "Value", &value);
        let draft = Draft::objects(Intent::Update, Vec::new(), vec![change]);
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        let Ok(event) = endpoint
            .replica
            .propose(&mut request, draft, deadline)
            .await
        else {
            return false;
        };
        let point = Point {
            digest: event.digest,
            revision: event.revision(),
            position: event.envelope.position,
        };
        let mut shared = self.lock();
        shared.writes += 1;
        if point.revision > shared.last_acknowledged.revision {
            shared.last_acknowledged = point;
        }
        shared.record(Verb::Write, endpoint.id, point, before);
        true
    }

    /// Returns whether the read was answered.
    pub async fn read(&self, endpoint: &Endpoint) -> bool {
        let before = self.lock().before_request();
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        let Ok(view) = endpoint.replica.linearizable(deadline).await else {
            return false;
        };
        self.lock()
            .record(Verb::Read, endpoint.id, Point::from(&view), before);
        true
    }

    fn pick(&self, rng: &SimRng) -> Option<Endpoint> {
        let shared = self.lock();
        let endpoint = rng.pick(&shared.endpoints);
        endpoint.filter(|_| !shared.is_paused).cloned()
    }

    fn lock(&self) -> MutexGuard<'_, Shared> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
