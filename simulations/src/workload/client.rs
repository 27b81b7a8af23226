//! A client that writes, reads and increments counters through any server, and records each response for the invariants.
//! A request without a response has an unknown outcome.

use super::{ANSWER_TIMEOUT, Answer, COUNTERS, DEPLOYMENTS, Told, ask};
use crate::cluster::Fronts;
use crate::fakes::{SimNet, SimRng};
use crate::injected_bugs::InjectedBug;
use crate::invariants::Violation;
use crate::invariants::acknowledged::Write;
use crate::invariants::linearizable::{self, Operation};
use crate::objects::{
    NAMESPACE, config_map, counter_name, deployment_name, key, maps, other, revision,
};
use http::{Method, StatusCode};
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until, timeout};

/// What a client counts it writes on the beat, as cron jobs do: several at the same moment, through different servers, is what
/// conflicts are made of.
const BEAT: Duration = Duration::from_secs(1);
const REPLICAS_MAX: u64 = 6;
/// Kinds of the core group, and how many of each there are at most.
const OTHER_KINDS: [&str; 4] = ["secrets", "services", "serviceaccounts", "pods"];
const OTHERS: u64 = 2;

/// One caller.
pub struct Client {
    name: String,
    fronts: Fronts,
    net: SimNet,
    rng: SimRng,
    told: Told,
    planted: Option<InjectedBug>,
    /// The same for all clients.
    started: Instant,
    number: u64,
    own: Vec<String>,
    /// Names that it has deleted.
    gone: Vec<String>,
}

impl Client {
    pub fn new(
        index: u64,
        seed: u64,
        fronts: Fronts,
        net: SimNet,
        told: Told,
        planted: Option<InjectedBug>,
    ) -> Self {
        let rng = SimRng::new(seed, 300 + index);
        Self {
            name: format!("client-{index}"),
            fronts,
            net,
            rng,
            told,
            planted,
            started: Instant::now(),
            number: 0,
            own: Vec::new(),
            gone: Vec::new(),
        }
    }

    /// Until it is aborted.
    pub async fn run(mut self, pause_ms: (u64, u64)) {
        loop {
            let pause = self.rng.between(pause_ms.0, pause_ms.1);
            sleep(Duration::from_millis(pause)).await;
            match self.rng.below(14) {
                0..=2 => self.create().await,
                3 | 4 => self.update().await,
                5 => self.delete().await,
                6 | 7 => self.count().await,
                8 => self.scale().await,
                9 | 10 => self.look().await,
                11 => self.kill_pod().await,
                _ => self.other_kinds().await,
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
        self.gone.push(name.clone());
        if let Answer::Done(_) = self.write_own(Method::DELETE, &name, None).await {
            self.acknowledge(&name, Write::FOR_GOOD, None);
        }
    }

    /// Writes an object that nobody else writes, naming no version. None: deletes it.
    async fn write_own(&self, method: Method, name: &str, object: Option<&Value>) -> Answer {
        use linearizable::Told;
        let path = maps(if method == Method::POST { "" } else { name });
        let asked = Instant::now();
        // Unknown until it is known: the run may end before the answer.
        let place = self.was_told(asked, name, Told::Unknown);
        let answer = self.ask(method, &path, object).await;
        self.note(&answer);
        let told = match &answer {
            Answer::Done(_) if object.is_none() => Told::Deleted,
            Answer::Done(object) => Told::Wrote {
                revision: revision(object),
                over: None,
            },
            Answer::Refused(..) => Told::Refused,
            Answer::Unknown => Told::Unknown,
        };
        if let Answer::Refused(StatusCode::NOT_FOUND, _) = answer {
            self.was_told(asked, name, Told::Absent);
        }
        let mut books = self.told.lock();
        if let Answer::Refused(StatusCode::CONFLICT, status) = &answer {
            let what = format!(
                "{name}, which only {} writes, was rejected: {}",
                self.name, status["message"]
            );
            books
                .wrong
                .get_or_insert(Violation::new("applied at most once", what));
        }
        let operation = &mut books.operations[place];
        (operation.answered, operation.told) = (Instant::now(), told);
        answer
    }

    /// Reads a counter and, on the beat, writes it back one higher, naming the version that was read: of two who read the same, one is
    /// refused.
    async fn count(&mut self) {
        use linearizable::Told;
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
        let beats = self.started.elapsed().as_secs() as u32 + 1;
        sleep_until(self.started + BEAT * beats).await;
        // Unknown until it is known: the run may end before the answer.
        self.told.lock().counter(&name).unknown += 1;
        let asked = Instant::now();
        let answer = self.ask(Method::PUT, &maps(&name), Some(&counter)).await;
        tracing::debug!(client = self.name, name, read = value, %answer, "count");
        self.note(&answer);
        let told = match &answer {
            Answer::Done(object) => Some(Told::Wrote {
                revision: revision(object),
                over: Some(version),
            }),
            Answer::Refused(StatusCode::NOT_FOUND, _) => Some(Told::Absent),
            Answer::Refused(StatusCode::CONFLICT, _) => Some(Told::Moved(version)),
            Answer::Refused(..) | Answer::Unknown => None,
        };
        if let Some(told) = told {
            self.was_told(asked, &name, told);
        }
        let mut told = self.told.lock();
        let counter = told.counter(&name);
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

    /// Looks at something that others may be writing, that it wrote itself, or that is gone.
    async fn look(&mut self) {
        let name = match self.rng.below(4) {
            0 | 1 => Some(counter_name(self.rng.below(COUNTERS))),
            2 => self.rng.pick(&self.own).cloned(),
            _ => self.rng.pick(&self.gone).cloned(),
        };
        if let Some(name) = name {
            self.get(&name).await;
        }
    }

    async fn get(&mut self, name: &str) -> Option<Value> {
        let asked = Instant::now();
        match self.ask(Method::GET, &maps(name), None).await {
            Answer::Done(object) => {
                let found = linearizable::Told::Found(revision(&object));
                self.was_told(asked, name, found);
                Some(object)
            }
            Answer::Refused(StatusCode::NOT_FOUND, _) => {
                self.was_told(asked, name, linearizable::Told::Absent);
                None
            }
            Answer::Refused(..) | Answer::Unknown => None,
        }
    }

    /// Gives its place among the operations.
    fn was_told(&self, asked: Instant, name: &str, told: linearizable::Told) -> usize {
        let operations = &mut self.told.lock().operations;
        operations.push(Operation {
            client: self.name.clone(),
            asked,
            answered: Instant::now(),
            key: key(name),
            told,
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
        let answer = self.ask(Method::PATCH, &path, Some(&patch)).await;
        self.note(&answer);
    }

    async fn kill_pod(&mut self) {
        let path = format!("/api/v1/namespaces/{NAMESPACE}/pods");
        let Answer::Done(pods) = self.ask(Method::GET, &path, None).await else {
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
            .ask(Method::DELETE, &format!("{path}/{name}"), None)
            .await;
        self.note(&answer);
    }

    /// Makes, changes or deletes one of a few that all clients share, of kinds that nothing else is asked of: so that there is
    /// something of them to be restored.
    async fn other_kinds(&mut self) {
        let kind = self.rng.below(OTHER_KINDS.len() as u64) as usize;
        let name = format!("other-{}", self.rng.below(OTHERS));
        let collection = format!("/api/v1/namespaces/{NAMESPACE}/{}", OTHER_KINDS[kind]);
        let path = format!("{collection}/{name}");
        let answer = match self.rng.below(4) {
            0 | 1 => {
                let object = other(OTHER_KINDS[kind], &name);
                self.ask(Method::POST, &collection, Some(&object)).await
            }
            2 => {
                self.number += 1;
                let label = format!("{}-{}", self.name, self.number);
                let patch = json!({"metadata": {"labels": {"changed": label}}});
                self.ask(Method::PATCH, &path, Some(&patch)).await
            }
            _ => self.ask(Method::DELETE, &path, None).await,
        };
        self.note(&answer);
    }

    fn note(&self, answer: &Answer) {
        let mut told = self.told.lock();
        match answer {
            Answer::Done(_) => told.writes += 1,
            Answer::Refused(..) => told.refused += 1,
            Answer::Unknown => told.unknown += 1,
        }
    }

    fn acknowledge(&self, name: &str, revision: u64, marker: Option<String>) {
        self.told.lock().acknowledged.writes.push(Write {
            key: key(name),
            revision,
            marker,
        });
    }

    async fn ask(&self, method: Method, path: &str, body: Option<&Value>) -> Answer {
        let servers = self.fronts.members();
        let Some(server) = self.rng.pick(&servers) else {
            return Answer::Unknown;
        };
        let what = format!("{method} {path}");
        let (fronts, net) = (&self.fronts, &self.net);
        let asked = async {
            if self.planted == Some(InjectedBug::HastyRefusal)
                && let Some(refused) = self.refused_hastily(server, &method, path, body).await
            {
                return refused;
            }
            ask(fronts, net, &self.name, server, method, path, body).await
        };
        let answer = timeout(ANSWER_TIMEOUT, asked).await;
        let answer = answer.unwrap_or(Answer::Unknown);
        if let Some(code) = unpromised(&answer) {
            let what = format!("{server} answered {what} with {code}: {answer}");
            let wrong = Violation::new("rejections are justified", what);
            self.told.lock().wrong.get_or_insert(wrong);
        }
        answer
    }

    /// A planted bug: the refusal of a write by what the server has, which may be behind the others.
    async fn refused_hastily(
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
        let (fronts, net) = (&self.fronts, &self.net);
        match ask(fronts, net, &self.name, server, Method::GET, &path, None).await {
            refused @ Answer::Refused(StatusCode::NOT_FOUND, _) => Some(refused),
            Answer::Done(object) => {
                let named = body.map_or(0, revision);
                let moved = named != 0 && named != revision(&object);
                moved.then_some(Answer::Refused(StatusCode::CONFLICT, Value::Null))
            }
            Answer::Refused(..) | Answer::Unknown => None,
        }
    }
}

/// What a refusal of a right request may be: of what is not there or is there already, for want of room, of patience or of a leader. Each
/// says that nothing was done.
const REFUSALS: [StatusCode; 5] = [
    StatusCode::NOT_FOUND,
    StatusCode::CONFLICT,
    StatusCode::TOO_MANY_REQUESTS,
    StatusCode::SERVICE_UNAVAILABLE,
    StatusCode::INSUFFICIENT_STORAGE,
];

/// The code of a refusal that is none of those.
fn unpromised(answer: &Answer) -> Option<StatusCode> {
    match answer {
        Answer::Refused(code, _) if !REFUSALS.contains(code) => Some(*code),
        Answer::Refused(..) | Answer::Done(_) | Answer::Unknown => None,
    }
}
