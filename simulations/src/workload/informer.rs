//! An informer like client-go's: it lists the ConfigMaps, watches from there, resumes on any server, and lists again when the watch expires.
//!
//! Between watches it sometimes lists the present or the past, or watches from an old revision, which the server must read from disk.
//! One informer may use a label selector.

use super::{ANSWER_TIMEOUT, Answer, ClientLog, call, deliver, request};
use crate::cluster::Frontends;
use crate::fakes::{Delivery, SimNet, SimRng};
use crate::injected_bugs::InjectedBug;
use crate::invariants::Violation;
use crate::invariants::linearizable::{self, Operation};
use crate::invariants::watched::{self, Read, Received, WatchRecord};
use crate::objects::{CONFIG_MAPS, NAMESPACE, SELECTOR, revision};
use eventstore::Key;
use http::{Method, StatusCode};
use http_body_util::BodyExt;
use serde_json::Value;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

const PATH: &str = "/api/v1/configmaps";
/// The range of the pause between two watches.
const PAUSE_MS: (u64, u64) = (50, 1_000);
/// Watch timeouts. Most are short, to exercise resumption. The long one gets bookmarks, which servers send after a minute.
const WATCH_S: [u64; 4] = [5, 5, 5, 70];
/// The number of the watch event that [`InjectedBug::LostEvent`] drops.
const DROPPED_EVENT: u64 = 20;

pub struct Informer {
    name: String,
    frontends: Frontends,
    net: SimNet,
    rng: SimRng,
    client_log: ClientLog,
    bug: Option<InjectedBug>,
    selects: bool,
    /// The number of watch events received.
    received: u64,
}

impl Informer {
    pub fn new(
        index: u64,
        seed: u64,
        frontends: Frontends,
        net: SimNet,
        client_log: ClientLog,
        bug: Option<InjectedBug>,
        selects: bool,
    ) -> Self {
        let informer = Self {
            name: format!("informer-{index}"),
            frontends,
            net,
            rng: SimRng::new(seed, 400 + index),
            client_log,
            bug,
            selects,
            received: 0,
        };
        informer.record(|received| received.watches.insert(informer.name.clone(), Vec::new()));
        informer
    }

    fn record<T>(&self, access: impl FnOnce(&mut Received) -> T) -> T {
        let mut records = self.client_log.lock();
        if self.selects {
            access(&mut records.selected)
        } else {
            access(&mut records.received)
        }
    }

    /// The path of its lists and watches, with a query to which parameters can be added.
    fn collection(&self) -> String {
        let selector = if self.selects { SELECTOR } else { "" };
        format!("{PATH}?labelSelector={selector}")
    }

    /// Runs until it is aborted.
    pub async fn run(mut self) {
        loop {
            let pause = self.rng.between(PAUSE_MS.0, PAUSE_MS.1);
            sleep(Duration::from_millis(pause)).await;
            match self.rng.below(12) {
                0 => {
                    self.list().await;
                }
                1 | 2 => self.read_history().await,
                3 => {
                    if let Some((revision, _)) = self.random_change() {
                        self.restart_from(revision);
                    }
                }
                _ => {}
            }
            let resume_at = self.current(|watched| (!watched.expired).then_some(watched.upto));
            if let Some(revision) = resume_at.flatten() {
                self.watch(revision).await;
            } else if let Some(revision) = self.list().await {
                self.restart_from(revision);
            }
        }
    }

    /// Starts a new record, so that the next watch begins after `revision`.
    fn restart_from(&self, revision: u64) {
        self.record(|received| {
            let watched = received.watches.entry(self.name.clone()).or_default();
            watched.push(WatchRecord::since(revision));
        });
    }

    fn current<T>(&self, access: impl FnOnce(&mut WatchRecord) -> T) -> Option<T> {
        self.record(|received| received.watches.get_mut(&self.name)?.last_mut().map(access))
    }

    /// A random change from the current record.
    fn random_change(&self) -> Option<(u64, Key)> {
        let change = self.current(|watched| self.rng.pick(&watched.changes).cloned());
        let (revision, key, _) = change.flatten()?;
        Some((revision, key))
    }

    /// Lists the ConfigMaps, and returns the list's revision.
    async fn list(&self) -> Option<u64> {
        let invoked = Instant::now();
        let Answer::Done(list) = self.call(&self.collection()).await else {
            return None;
        };
        let at = revision(&list);
        self.client_log.lock().operations.push(Operation {
            client: self.name.clone(),
            invoked,
            completed: Instant::now(),
            key: Key::new(CONFIG_MAPS, "", ""),
            outcome: linearizable::Outcome::Listed(at),
        });
        let found = Some(items(&list));
        let read = Read {
            at,
            object: None,
            found,
        };
        self.record(|received| received.reads.push(read));
        Some(at)
    }

    /// Reads one object, or lists all, at the revision of a change received earlier.
    async fn read_history(&self) {
        // Use only clients' changes, which are one event each. A read at a revision inside a larger event sees the end of that event.
        let is_from_client = |(_, key): &(u64, Key)| key.namespace == NAMESPACE;
        let Some((at, key)) = self.random_change().filter(is_from_client) else {
            return;
        };
        let object = (!self.selects && self.rng.happens(500_000)).then_some(key);
        let path = match &object {
            Some(Key {
                namespace, name, ..
            }) => format!("/at/{at}/api/v1/namespaces/{namespace}/{CONFIG_MAPS}/{name}"),
            None => format!("/at/{at}{}", self.collection()),
        };
        let found = match self.call(&path).await {
            Answer::Done(body) if object.is_some() => Some(vec![version(&body)]),
            Answer::Done(list) => Some(items(&list)),
            Answer::Refused(StatusCode::NOT_FOUND, _) => Some(Vec::new()),
            Answer::Refused(StatusCode::GONE, _) => None,
            // This server is lagging or failed to read its disk.
            Answer::Refused(..) | Answer::Unknown => return,
        };
        self.record(|received| received.reads.push(Read { at, object, found }));
    }

    async fn call(&self, path: &str) -> Answer {
        let servers = self.frontends.members();
        let Some(server) = self.rng.pick(&servers) else {
            return Answer::Unknown;
        };
        let (frontends, net) = (&self.frontends, &self.net);
        let response = call(frontends, net, &self.name, server, Method::GET, path, None);
        let answer = timeout(ANSWER_TIMEOUT, response).await;
        answer.unwrap_or(Answer::Unknown)
    }

    /// Runs one watch until it ends, its connection breaks or its server crashes.
    async fn watch(&mut self, from: u64) {
        let servers = self.frontends.members();
        let (Some(server), Some(watch_s)) = (self.rng.pick(&servers), self.rng.pick(&WATCH_S))
        else {
            return;
        };
        let path = format!(
            "{}&watch=1&allowWatchBookmarks=1&resourceVersion={from}&timeoutSeconds={watch_s}",
            self.collection()
        );
        let Some(request) = request(&self.frontends, Method::GET, &path, None) else {
            return;
        };
        let delivered = deliver(&self.frontends, &self.net, &self.name, server, request);
        let Ok(Ok((response, mut dead))) = timeout(ANSWER_TIMEOUT, delivered).await else {
            return;
        };
        if !response.status().is_success() {
            return;
        }
        let mut body = response.into_body();
        loop {
            let frame = tokio::select! {
                biased;
                _ = dead.wait_for(|dead| *dead) => return,
                frame = body.frame() => frame,
            };
            let Some(Ok(frame)) = frame else {
                return;
            };
            // A lost frame breaks the connection.
            match self.net.delivery(server, &self.name) {
                Delivery::Arrives(after) => sleep(after).await,
                Delivery::Lost | Delivery::Partitioned => return,
            }
            let lines = frame.into_data().unwrap_or_default();
            for line in lines.split(|byte| *byte == b'\n') {
                if !line.is_empty() {
                    self.handle_event(line);
                }
            }
        }
    }

    fn handle_event(&mut self, line: &[u8]) {
        self.received += 1;
        if self.bug == Some(InjectedBug::LostEvent) && self.received == DROPPED_EVENT {
            return;
        }
        let line: Value = serde_json::from_slice(line).unwrap_or_default();
        let (event_type, object) = (line["type"].as_str().unwrap_or_default(), &line["object"]);
        let (key, revision) = version(object);
        let result = self.current(|watched| match event_type {
            "ADDED" | "MODIFIED" => watched.change((revision, key, true)),
            "DELETED" => watched.change((revision, key, false)),
            "BOOKMARK" => watched.bookmark(revision),
            // An error ends the watch. Unless it is 410, the watch can resume on another server.
            "ERROR" => {
                watched.expired = object["code"] == 410;
                Ok(())
            }
            _ => Err(Violation::new(
                watched::INVARIANT,
                format!("unexpected watch event: {line}"),
            )),
        });
        if let Some(Err(violation)) = result {
            self.client_log.violate(violation);
        }
    }
}

/// An object's key and `resourceVersion`.
fn version(object: &Value) -> (Key, u64) {
    let text = |field: &str| object["metadata"][field].as_str().unwrap_or_default();
    let key = Key::new(CONFIG_MAPS, text("namespace"), text("name"));
    (key, revision(object))
}

fn items(list: &Value) -> Vec<(Key, u64)> {
    let items = list["items"].as_array();
    items.into_iter().flatten().map(version).collect()
}
