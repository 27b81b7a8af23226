//! An informer like client-go's: it lists the ConfigMaps, watches from there, resumes on any server, and lists again when the watch expires.
//!
//! Between watches it sometimes lists the present or the past, or watches from an old revision, which the server must read from disk.

use super::{ANSWER_TIMEOUT, Answer, Told, ask, begin, request};
use crate::cluster::Fronts;
use crate::fakes::{Fate, SimNet, SimRng};
use crate::injected_bugs::InjectedBug;
use crate::invariants::Violation;
use crate::invariants::linearizable::{self, Operation};
use crate::invariants::watched::{self, Read, Watched};
use crate::objects::{MAPS, NAMESPACE, revision};
use eventstore::Key;
use http::{Method, StatusCode};
use http_body_util::BodyExt;
use serde_json::Value;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

const PATH: &str = "/api/v1/configmaps";
/// Between two watches.
const PAUSE_MS: (u64, u64) = (50, 1_000);
/// Most are short, so that many begin where another ended; a server sends bookmarks to those that last for more than a minute.
const WATCH_S: [u64; 4] = [5, 5, 5, 70];
/// Which line a planted bug leaves out.
const LOST_LINE: u64 = 20;

pub struct Informer {
    name: String,
    fronts: Fronts,
    net: SimNet,
    rng: SimRng,
    told: Told,
    planted: Option<InjectedBug>,
    /// Lines of watches.
    heard: u64,
}

impl Informer {
    pub fn new(
        index: u64,
        seed: u64,
        fronts: Fronts,
        net: SimNet,
        told: Told,
        planted: Option<InjectedBug>,
    ) -> Self {
        let name = format!("informer-{index}");
        told.lock().watched.insert(name.clone(), Vec::new());
        Self {
            name,
            fronts,
            net,
            rng: SimRng::new(seed, 400 + index),
            told,
            planted,
            heard: 0,
        }
    }

    /// Until it is aborted.
    pub async fn run(mut self) {
        loop {
            let pause = self.rng.between(PAUSE_MS.0, PAUSE_MS.1);
            sleep(Duration::from_millis(pause)).await;
            match self.rng.below(12) {
                0 => {
                    self.list().await;
                }
                1 | 2 => self.look_back().await,
                3 => {
                    if let Some((revision, _)) = self.seen() {
                        self.follow(revision);
                    }
                }
                _ => {}
            }
            let goes_on = self.current(|watched| (!watched.expired).then_some(watched.upto));
            if let Some(revision) = goes_on.flatten() {
                self.watch(revision).await;
            } else if let Some(revision) = self.list().await {
                self.follow(revision);
            }
        }
    }

    /// What it is told from now on is what follows a revision.
    fn follow(&self, revision: u64) {
        let mut told = self.told.lock();
        let watched = told.watched.entry(self.name.clone()).or_default();
        watched.push(Watched::since(revision));
    }

    fn current<T>(&self, look: impl FnOnce(&mut Watched) -> T) -> Option<T> {
        let mut told = self.told.lock();
        told.watched.get_mut(&self.name)?.last_mut().map(look)
    }

    /// One of the changes that it was told of.
    fn seen(&self) -> Option<(u64, Key)> {
        let change = self.current(|watched| self.rng.pick(&watched.changes).cloned());
        let (revision, key, _) = change.flatten()?;
        Some((revision, key))
    }

    /// All there is; gives the revision that it is as of.
    async fn list(&self) -> Option<u64> {
        let asked = Instant::now();
        let Answer::Done(list) = self.ask(PATH).await else {
            return None;
        };
        let at = revision(&list);
        let mut told = self.told.lock();
        told.operations.push(Operation {
            client: self.name.clone(),
            asked,
            answered: Instant::now(),
            key: Key::new(MAPS, "", ""),
            told: linearizable::Told::Listed(at),
        });
        let found = Some(items(&list));
        told.reads.push(Read {
            at,
            of: None,
            found,
        });
        Some(at)
    }

    /// What it was told of, or all there was, as of then.
    async fn look_back(&self) {
        // A client's change is an event of its own; inside a longer one a read is of the event's end.
        let clients = |(_, key): &(u64, Key)| key.namespace == NAMESPACE;
        let Some((at, key)) = self.seen().filter(clients) else {
            return;
        };
        let of = self.rng.happens(500_000).then_some(key);
        let path = match &of {
            Some(Key {
                namespace, name, ..
            }) => format!("/at/{at}/api/v1/namespaces/{namespace}/{MAPS}/{name}"),
            None => format!("/at/{at}{PATH}"),
        };
        let found = match self.ask(&path).await {
            Answer::Done(object) if of.is_some() => Some(vec![version(&object)]),
            Answer::Done(list) => Some(items(&list)),
            Answer::Refused(StatusCode::NOT_FOUND, _) => Some(Vec::new()),
            Answer::Refused(StatusCode::GONE, _) => None,
            // This server can't say: it is not as far, or its disk has lost it.
            Answer::Refused(..) | Answer::Unknown => return,
        };
        self.told.lock().reads.push(Read { at, of, found });
    }

    async fn ask(&self, path: &str) -> Answer {
        let servers = self.fronts.members();
        let Some(server) = self.rng.pick(&servers) else {
            return Answer::Unknown;
        };
        let (fronts, net) = (&self.fronts, &self.net);
        let asked = ask(fronts, net, &self.name, server, Method::GET, path, None);
        let answer = timeout(ANSWER_TIMEOUT, asked).await;
        answer.unwrap_or(Answer::Unknown)
    }

    /// One watch, until it ends, its connection breaks or its server dies.
    async fn watch(&mut self, from: u64) {
        let servers = self.fronts.members();
        let (Some(server), Some(watch_s)) = (self.rng.pick(&servers), self.rng.pick(&WATCH_S))
        else {
            return;
        };
        let path = format!(
            "{PATH}?watch=1&allowWatchBookmarks=1&resourceVersion={from}&timeoutSeconds={watch_s}"
        );
        let Some(request) = request(&self.fronts, Method::GET, &path, None) else {
            return;
        };
        let begun = begin(&self.fronts, &self.net, &self.name, server, request);
        let Ok(Ok((answered, mut dead))) = timeout(ANSWER_TIMEOUT, begun).await else {
            return;
        };
        if !answered.status().is_success() {
            return;
        }
        let mut body = answered.into_body();
        loop {
            let frame = tokio::select! {
                biased;
                _ = dead.wait_for(|dead| *dead) => return,
                frame = body.frame() => frame,
            };
            let Some(Ok(frame)) = frame else {
                return;
            };
            // One that is lost breaks the connection.
            match self.net.fate(server, &self.name) {
                Fate::Arrives(after) => sleep(after).await,
                Fate::Lost | Fate::Cut => return,
            }
            let lines = frame.into_data().unwrap_or_default();
            for line in lines.split(|byte| *byte == b'\n') {
                if !line.is_empty() {
                    self.hear(line);
                }
            }
        }
    }

    fn hear(&mut self, line: &[u8]) {
        self.heard += 1;
        if self.planted == Some(InjectedBug::LostEvent) && self.heard == LOST_LINE {
            return;
        }
        let line: Value = serde_json::from_slice(line).unwrap_or_default();
        let (what, object) = (line["type"].as_str().unwrap_or_default(), &line["object"]);
        let (key, revision) = version(object);
        let heard = self.current(|watched| match what {
            "ADDED" | "MODIFIED" => watched.change((revision, key, true)),
            "DELETED" => watched.change((revision, key, false)),
            "BOOKMARK" => watched.bookmark(revision),
            // The watch ends with it. Of anything but 410 another server may know better.
            "ERROR" => {
                watched.expired = object["code"] == 410;
                Ok(())
            }
            _ => Err(Violation::new(
                watched::INVARIANT,
                format!("unexpected watch event: {line}"),
            )),
        });
        if let Some(Err(wrong)) = heard {
            self.told.lock().wrong.get_or_insert(wrong);
        }
    }
}

/// What an object is, and at which revision it had changed last.
fn version(object: &Value) -> (Key, u64) {
    let text = |field: &str| object["metadata"][field].as_str().unwrap_or_default();
    let key = Key::new(MAPS, text("namespace"), text("name"));
    (key, revision(object))
}

fn items(list: &Value) -> Vec<(Key, u64)> {
    let items = list["items"].as_array();
    items.into_iter().flatten().map(version).collect()
}
