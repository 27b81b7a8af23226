//! A client that writes, reads and increments counters through any server, and records each response for the invariants.
//! A request without a response has an unknown outcome.

use super::{ANSWER_TIMEOUT, Answer, COUNTERS, ClientLog, DEPLOYMENTS, call};
use crate::cluster::Frontends;
use crate::fakes::{SimNet, SimRng};
use crate::injected_bugs::InjectedBug;
use crate::invariants::Violation;
use crate::invariants::acknowledged::Write;
use crate::invariants::linearizable::{self, Operation};
use crate::objects::{
    NAMESPACE, config_map, config_map_path, counter_name, deployment_name, key, minimal_object,
    revision,
};
use http::{Method, StatusCode};
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until, timeout};

/// Increments are aligned to this interval, like cron jobs, so that clients write simultaneously through different servers and conflict.
const TICK: Duration = Duration::from_secs(1);
const REPLICAS_MAX: u64 = 6;
/// Further resources of the core group, and the maximum number of objects of each.
const OTHER_KINDS: [&str; 4] = ["secrets", "services", "serviceaccounts", "pods"];
const OTHERS: u64 = 2;

pub struct Client {
    name: String,
    frontends: Frontends,
    net: SimNet,
    rng: SimRng,
    client_log: ClientLog,
    bug: Option<InjectedBug>,
    /// The origin of the ticks, which is the same for all clients.
    started: Instant,
    number: u64,
    own: Vec<String>,
    /// Names that it has deleted.
    deleted: Vec<String>,
}

impl Client {
    pub fn new(
        index: u64,
        seed: u64,
        frontends: Frontends,
        net: SimNet,
        client_log: ClientLog,
        bug: Option<InjectedBug>,
    ) -> Self {
        let rng = SimRng::new(seed, 300 + index);
        Self {
            name: format!("client-{index}"),
            frontends,
            net,
            rng,
            client_log,
            bug,
            started: Instant::now(),
            number: 0,
            own: Vec::new(),
            deleted: Vec::new(),
        }
    }

    /// Runs until it is aborted.
    pub async fn run(mut self, pause_ms: (u64, u64)) {
        loop {
            let pause = self.rng.between(pause_ms.0, pause_ms.1);
            sleep(Duration::from_millis(pause)).await;
            match self.rng.below(14) {
                0..=2 => self.create().await,
                3 | 4 => self.update().await,
                5 => self.delete().await,
                6 | 7 => self.increment().await,
                8 => self.scale().await,
                9 | 10 => self.read().await,
                11 => self.kill_pod().await,
                _ => self.write_other_kind().await,
            }
        }
    }

    async fn create(&mut self) {
        self.number += 1;
        let name = format!("{}-{}", self.name, self.number);
        let marker = format!("made-{name}");
        let object = config_map(&name, &marker);
        if let Answer::Done(object) = self.write_own(Method::POST, &name, Some(&object)).await {
            self.acknowledge(&name, revision(&object), Some(marker));
            self.own.push(name);
        }
    }

    async fn update(&mut self) {
        let Some(name) = self.rng.pick(&self.own).cloned() else {
            return;
        };
        self.number += 1;
        let marker = format!("set-{}-{}", self.name, self.number);
        let object = config_map(&name, &marker);
        if let Answer::Done(object) = self.write_own(Method::PUT, &name, Some(&object)).await {
            self.acknowledge(&name, revision(&object), Some(marker));
        }
    }

    async fn delete(&mut self) {
        if self.own.len() < 5 {
            return;
        }
        let name = self
            .own
            .remove(self.rng.below(self.own.len() as u64) as usize);
        self.deleted.push(name.clone());
        if let Answer::Done(_) = self.write_own(Method::DELETE, &name, None).await {
            self.acknowledge(&name, Write::END_OF_RUN, None);
        }
    }

    /// Writes, without a precondition, an object that no other client writes. `object` is `None` for a deletion.
    async fn write_own(&self, method: Method, name: &str, object: Option<&Value>) -> Answer {
        use linearizable::Outcome;
        let path = config_map_path(if method == Method::POST { "" } else { name });
        let invoked = Instant::now();
        // Record the outcome as unknown first, because the run may end before the response.
        let index = self.record(invoked, name, Outcome::Unknown);
        let answer = self.call(method, &path, object).await;
        self.count_write(&answer);
        let outcome = match &answer {
            Answer::Done(_) if object.is_none() => Outcome::Deleted,
            Answer::Done(object) => Outcome::Wrote {
                revision: revision(object),
                precondition: None,
            },
            Answer::Refused(..) => Outcome::Refused,
            Answer::Unknown => Outcome::Unknown,
        };
        if let Answer::Refused(StatusCode::NOT_FOUND, _) = answer {
            self.record(invoked, name, Outcome::Absent);
        }
        let mut records = self.client_log.lock();
        if let Answer::Refused(StatusCode::CONFLICT, status) = &answer {
            let detail = format!(
                "{name}, which only {} writes, was rejected: {}",
                self.name, status["message"]
            );
            records
                .violation
                .get_or_insert(Violation::new("applied at most once", detail));
        }
        let operation = &mut records.operations[index];
        (operation.completed, operation.outcome) = (Instant::now(), outcome);
        answer
    }

    /// Reads a counter and increments it at the next tick, conditional on the version read. If two clients read the same version, one gets
    /// a conflict.
    async fn increment(&mut self) {
        use linearizable::Outcome;
        let name = counter_name(self.rng.below(COUNTERS));
        let Some(mut counter) = self.get(&name).await else {
            return;
        };
        let version = revision(&counter);
        let value: u64 = counter["data"]["value"]
            .as_str()
            .and_then(|value| value.parse().ok())
            .unwrap_or(0);
        counter["data"]["value"] = json!((value + 1).to_string());
        let ticks = self.started.elapsed().as_secs() as u32 + 1;
        sleep_until(self.started + TICK * ticks).await;
        // Record the outcome as unknown first, because the run may end before the response.
        self.client_log.lock().counter(&name).unknown += 1;
        let invoked = Instant::now();
        let answer = self
            .call(Method::PUT, &config_map_path(&name), Some(&counter))
            .await;
        tracing::debug!(client = self.name, name, read = value, %answer, "attempted an increment");
        self.count_write(&answer);
        let outcome = match &answer {
            Answer::Done(object) => Some(Outcome::Wrote {
                revision: revision(object),
                precondition: Some(version),
            }),
            Answer::Refused(StatusCode::NOT_FOUND, _) => Some(Outcome::Absent),
            Answer::Refused(StatusCode::CONFLICT, _) => Some(Outcome::Conflict(version)),
            Answer::Refused(..) | Answer::Unknown => None,
        };
        if let Some(outcome) = outcome {
            self.record(invoked, &name, outcome);
        }
        let mut client_log = self.client_log.lock();
        let counter = client_log.counter(&name);
        match answer {
            Answer::Done(object) => {
                counter.acknowledged += 1;
                counter.unknown -= 1;
                counter.revision = counter.revision.max(revision(&object));
            }
            Answer::Refused(..) => counter.unknown -= 1,
            Answer::Unknown => {}
        }
    }

    /// Reads a shared counter, one of this client's objects, or one that it has deleted.
    async fn read(&mut self) {
        let name = match self.rng.below(4) {
            0 | 1 => Some(counter_name(self.rng.below(COUNTERS))),
            2 => self.rng.pick(&self.own).cloned(),
            _ => self.rng.pick(&self.deleted).cloned(),
        };
        if let Some(name) = name {
            self.get(&name).await;
        }
    }

    async fn get(&mut self, name: &str) -> Option<Value> {
        let invoked = Instant::now();
        match self.call(Method::GET, &config_map_path(name), None).await {
            Answer::Done(object) => {
                let found = linearizable::Outcome::Found(revision(&object));
                self.record(invoked, name, found);
                Some(object)
            }
            Answer::Refused(StatusCode::NOT_FOUND, _) => {
                self.record(invoked, name, linearizable::Outcome::Absent);
                None
            }
            Answer::Refused(..) | Answer::Unknown => None,
        }
    }

    /// Records an operation and returns its index.
    fn record(&self, invoked: Instant, name: &str, outcome: linearizable::Outcome) -> usize {
        let operations = &mut self.client_log.lock().operations;
        operations.push(Operation {
            client: self.name.clone(),
            invoked,
            completed: Instant::now(),
            key: key(name),
            outcome,
        });
        operations.len() - 1
    }

    async fn scale(&mut self) {
        let path = format!(
            "/apis/apps/v1/namespaces/{NAMESPACE}/deployments/{}",
            deployment_name(self.rng.below(DEPLOYMENTS))
        );
        let mut patch = json!({"spec": {"replicas": self.rng.below(REPLICAS_MAX + 1)}});
        if self.rng.happens(300_000) {
            self.number += 1;
            let version = format!("{}-{}", self.name, self.number);
            patch["spec"]["template"] = json!({"metadata": {"annotations": {"version": version}}});
        }
        let answer = self.call(Method::PATCH, &path, Some(&patch)).await;
        self.count_write(&answer);
    }

    async fn kill_pod(&mut self) {
        let path = format!("/api/v1/namespaces/{NAMESPACE}/pods");
        let Answer::Done(pods) = self.call(Method::GET, &path, None).await else {
            return;
        };
        let names: Vec<_> = pods["items"]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(|pod| pod["metadata"]["name"].as_str())
            .collect();
        let Some(name) = self.rng.pick(&names) else {
            return;
        };
        let answer = self
            .call(Method::DELETE, &format!("{path}/{name}"), None)
            .await;
        self.count_write(&answer);
    }

    /// Creates, patches or deletes one of a few shared objects of other kinds, so that restores cover those kinds too.
    async fn write_other_kind(&mut self) {
        let kind = self.rng.below(OTHER_KINDS.len() as u64) as usize;
        let name = format!("other-{}", self.rng.below(OTHERS));
        let collection = format!("/api/v1/namespaces/{NAMESPACE}/{}", OTHER_KINDS[kind]);
        let path = format!("{collection}/{name}");
        let answer = match self.rng.below(4) {
            0 | 1 => {
                let object = minimal_object(OTHER_KINDS[kind], &name);
                self.call(Method::POST, &collection, Some(&object)).await
            }
            2 => {
                self.number += 1;
                let label = format!("{}-{}", self.name, self.number);
                let patch = json!({"metadata": {"labels": {"changed": label}}});
                self.call(Method::PATCH, &path, Some(&patch)).await
            }
            _ => self.call(Method::DELETE, &path, None).await,
        };
        self.count_write(&answer);
    }

    fn count_write(&self, answer: &Answer) {
        let mut client_log = self.client_log.lock();
        match answer {
            Answer::Done(_) => client_log.writes += 1,
            Answer::Refused(..) => client_log.refused += 1,
            Answer::Unknown => client_log.unknown += 1,
        }
    }

    fn acknowledge(&self, name: &str, revision: u64, marker: Option<String>) {
        self.client_log.lock().acknowledged.writes.push(Write {
            key: key(name),
            revision,
            marker,
        });
    }

    async fn call(&self, method: Method, path: &str, body: Option<&Value>) -> Answer {
        let servers = self.frontends.members();
        let Some(server) = self.rng.pick(&servers) else {
            return Answer::Unknown;
        };
        let request_line = format!("{method} {path}");
        let (frontends, net) = (&self.frontends, &self.net);
        let response = async {
            if self.bug == Some(InjectedBug::HastyRefusal)
                && let Some(refused) = self
                    .reject_from_stale_state(server, &method, path, body)
                    .await
            {
                return refused;
            }
            call(frontends, net, &self.name, server, method, path, body).await
        };
        let answer = timeout(ANSWER_TIMEOUT, response).await;
        let answer = answer.unwrap_or(Answer::Unknown);
        if let Some(code) = unexpected_status(&answer) {
            let detail = format!("{server} answered {request_line} with {code}: {answer}");
            let violation = Violation::new("rejections are justified", detail);
            self.client_log.violate(violation);
        }
        answer
    }

    /// Injects [`InjectedBug::HastyRefusal`]: rejects a write based on the server's local, possibly stale state.
    async fn reject_from_stale_state(
        &self,
        server: &str,
        method: &Method,
        path: &str,
        body: Option<&Value>,
    ) -> Option<Answer> {
        if !matches!(*method, Method::PUT | Method::DELETE) {
            return None;
        }
        let path = format!("{path}?resourceVersion=0");
        let (frontends, net) = (&self.frontends, &self.net);
        match call(frontends, net, &self.name, server, Method::GET, &path, None).await {
            refused @ Answer::Refused(StatusCode::NOT_FOUND, _) => Some(refused),
            Answer::Done(object) => {
                let precondition = body.map_or(0, revision);
                let conflicts = precondition != 0 && precondition != revision(&object);
                conflicts.then_some(Answer::Refused(StatusCode::CONFLICT, Value::Null))
            }
            Answer::Refused(..) | Answer::Unknown => None,
        }
    }
}

/// The statuses with which a valid request may be rejected: a missing or conflicting object, overload, no leader, or low disk space. Each
/// guarantees that the request had no effect.
const EXPECTED_REJECTIONS: [StatusCode; 5] = [
    StatusCode::NOT_FOUND,
    StatusCode::CONFLICT,
    StatusCode::TOO_MANY_REQUESTS,
    StatusCode::SERVICE_UNAVAILABLE,
    StatusCode::INSUFFICIENT_STORAGE,
];

/// The status of a rejection that is not in [`EXPECTED_REJECTIONS`].
fn unexpected_status(answer: &Answer) -> Option<StatusCode> {
    match answer {
        Answer::Refused(code, _) if !EXPECTED_REJECTIONS.contains(code) => Some(*code),
        Answer::Refused(..) | Answer::Done(_) | Answer::Unknown => None,
    }
}
