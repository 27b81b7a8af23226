//! The restore workload: restores a namespace or one object to a recent revision, and holds history against pruning, under faults.
//!
//! It uses a namespace of its own, so that it does not undo other clients' acknowledged writes. A rejected request is a valid result.
//! An accepted one is checked against the servers' stores.

use crate::cluster::SimCluster;
use crate::fakes::SimRng;
use crate::invariants::{Violation, held, restored};
use crate::members::OPERATOR;
use crate::objects::HOLD;
use crate::workload::Answer;
use crate::workload::asks::Asks;
use eventstore_disk::Store;
use http::{Method, StatusCode};
use replica::config::Retain;
use serde_json::{Value, json};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::sleep;

const HOLDS: &str = "/reckon/v1/holds";
const NAMESPACE: &str = "operator";
const KINDS: [&str; 2] = ["configmaps", "services"];
/// Of each kind there are so many objects at most.
const OBJECTS: u64 = 3;
/// Before the moment that is restored, and behind it.
const WRITES: (u64, u64) = (3, 5);
/// Restores of one object alone, in a million.
const ALONE: u64 = 300_000;

/// Between two restores; and for how long history is held, and is not.
const PAUSE_MS: (u64, u64) = (50_000, 110_000);
const HELD_MS: (u64, u64) = (100_000, 200_000);
const FREE_MS: (u64, u64) = (40_000, 80_000);
/// After so long nothing is under way any more that nobody heard the outcome of.
const SETTLES: Duration = Duration::from_secs(60);
/// A hold is so many revisions beyond the horizon: the next move of that would pass it.
const BEYOND: (u64, u64) = (1, 99);

pub struct RestoreWorkload {
    done: Done,
    tasks: Vec<JoinHandle<()>>,
}

/// What it was told that it has done.
#[derive(Clone, Default)]
struct Done(Arc<Mutex<Books>>);

#[derive(Default)]
struct Books {
    /// Not looked at yet.
    restores: Vec<Restore>,
    /// From this revision on history is held now.
    held: Option<u64>,
    restored: u64,
    holds: u64,
}

/// By revision `by` all was as of `at`.
struct Restore {
    at: u64,
    by: u64,
    /// None: the whole namespace.
    name: Option<String>,
}

impl RestoreWorkload {
    /// `streams`: of the seed, one for restores and one for holds.
    pub fn begin(seed: u64, streams: [u64; 2], cluster: &SimCluster) -> Self {
        let done = Done::default();
        let part = |stream| {
            let rng = SimRng::new(seed, stream);
            Part {
                asks: Asks::new(rng.clone(), cluster),
                rng,
                done: done.clone(),
            }
        };
        let [restores, holds] = streams.map(part);
        let mut tasks = vec![tokio::spawn(restores.restore())];
        if cluster.retention.all != Retain::Forever {
            tasks.push(tokio::spawn(holds.hold()));
        }
        Self { done, tasks }
    }

    /// It does no more. What is held stays held.
    pub fn rest(&self) {
        self.tasks.iter().for_each(JoinHandle::abort);
    }

    /// What it has done is so.
    pub fn check(&self, cluster: &SimCluster) -> Result<(), Violation> {
        let held = self.done.lock().held;
        for (_, server, parts) in cluster.alive() {
            let horizon = parts.replica.store().horizon();
            held::check(&server.name, horizon, held)?;
        }
        let stores = cluster.alive().map(|(_, _, parts)| parts.replica.store());
        let Some(store) = stores.max_by_key(|store| store.view().revision) else {
            return Ok(());
        };
        let (revision, horizon) = (store.view().revision, store.horizon());
        let restores = std::mem::take(&mut self.done.lock().restores);
        let (there, to_come): (Vec<_>, Vec<_>) = restores
            .into_iter()
            .partition(|restore| restore.by <= revision);
        self.done.lock().restores.extend(to_come);
        let mut readable = there.iter().filter(|restore| restore.at >= horizon);
        readable.try_for_each(|restore| restore.check(store))
    }

    /// How many restores and holds there were.
    pub fn counts(&self) -> (u64, u64) {
        let books = self.done.lock();
        (books.restored, books.holds)
    }
}

impl Done {
    fn lock(&self) -> MutexGuard<'_, Books> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records a restore for checking. Nothing in this namespace is a reason to skip an object, so `left` excuses no difference.
    fn restored(&self, told: &Value, name: Option<String>) {
        let revisions = told["revisions"].as_array().into_iter().flatten();
        let by = revisions.filter_map(Value::as_u64).max();
        let (Some(at), Some(by)) = (told["at"].as_u64(), by) else {
            return;
        };
        let mut books = self.lock();
        books.restored += 1;
        books.restores.push(Restore { at, by, name });
    }
}

impl Restore {
    fn check(&self, store: &Store) -> Result<(), Violation> {
        let desired = |revision| -> Result<_, Violation> {
            // This namespace has no Secrets.
            let secrets = &apiserver::secrets::Secrets::default();
            let mut desired = restored::desired_in(store, secrets, Some(NAMESPACE), revision)?;
            if let Some(name) = &self.name {
                desired.retain(|key, _| key.name.as_str() == name);
            }
            Ok(desired)
        };
        restored::same(&desired(self.at)?, &desired(self.by)?)
    }
}

/// One of the two things that it does.
struct Part {
    rng: SimRng,
    asks: Asks,
    done: Done,
}

impl Part {
    async fn restore(self) {
        self.pause(PAUSE_MS).await;
        let namespace = json!({"metadata": {"name": NAMESPACE}});
        let make = (Method::POST, "/api/v1/namespaces", namespace);
        let made = |answer| match answer {
            Answer::Done(_) | Answer::Refused(StatusCode::CONFLICT, _) => Some(()),
            Answer::Refused(..) | Answer::Unknown => None,
        };
        self.asks.until(OPERATOR, make, made).await;
        loop {
            if self.go_back().await.is_none() {
                sleep(SETTLES).await;
            }
            self.pause(PAUSE_MS).await;
        }
    }

    /// Writes, writes more, and takes that back. None: it did not come through, and some of it may be done yet.
    async fn go_back(&self) -> Option<()> {
        self.write().await?;
        let all = format!("/api/v1/namespaces/{NAMESPACE}/{}", KINDS[0]);
        let Answer::Done(list) = self.ask(Method::GET, &all, &Value::Null).await else {
            return None;
        };
        self.write().await?;
        let at = &list["metadata"]["resourceVersion"];
        let mut asked = json!({"at": at, "namespace": NAMESPACE});
        let alone = self.rng.happens(ALONE);
        let name = alone.then(|| self.name(KINDS[0]));
        if let Some(name) = &name {
            asked["resource"] = json!(KINDS[0]);
            asked["name"] = json!(name);
        }
        match self.ask(Method::POST, "/reckon/v1/restore", &asked).await {
            Answer::Done(told) => self.done.restored(&told, name),
            Answer::Refused(..) => {}
            Answer::Unknown => return None,
        }
        Some(())
    }

    /// Makes, changes and deletes objects. None: of one the outcome is not known.
    async fn write(&self) -> Option<()> {
        for _ in 0..self.rng.between(WRITES.0, WRITES.1) {
            let kind = KINDS[self.rng.below(KINDS.len() as u64) as usize];
            let name = self.name(kind);
            let all = format!("/api/v1/namespaces/{NAMESPACE}/{kind}");
            let one = format!("{all}/{name}");
            let label = json!({"changed": self.rng.below(1_000).to_string()});
            let answer = match self.rng.below(4) {
                0 | 1 => {
                    let mut object = json!({"metadata": {"name": name, "labels": label}});
                    if kind == "services" {
                        object["spec"] =
                            json!({"selector": {"app": name}, "ports": [{"port": 80}]});
                    }
                    self.ask(Method::POST, &all, &object).await
                }
                2 => {
                    let patch = json!({"metadata": {"labels": label}});
                    self.ask(Method::PATCH, &one, &patch).await
                }
                _ => self.ask(Method::DELETE, &one, &Value::Null).await,
            };
            if matches!(answer, Answer::Unknown) {
                return None;
            }
        }
        Some(())
    }

    async fn hold(self) {
        loop {
            self.pause(FREE_MS).await;
            let Answer::Done(list) = self.ask(Method::GET, HOLDS, &Value::Null).await else {
                continue;
            };
            let beyond = self.rng.between(BEYOND.0, BEYOND.1);
            let at = list["horizon"].as_u64().unwrap_or(0) + beyond;
            let hold = json!({"name": HOLD, "at": at.to_string()});
            match self.ask(Method::POST, HOLDS, &hold).await {
                Answer::Done(told) => {
                    self.done.lock().held = told["revision"].as_u64();
                    self.done.lock().holds += 1;
                    self.pause(HELD_MS).await;
                    self.done.lock().held = None;
                }
                Answer::Refused(..) => continue,
                Answer::Unknown => {}
            }
            let path = format!("{HOLDS}/{HOLD}");
            let released = |answer| match answer {
                Answer::Done(_) | Answer::Refused(StatusCode::CONFLICT, _) => Some(()),
                Answer::Refused(..) | Answer::Unknown => None,
            };
            let release = (Method::DELETE, path.as_str(), Value::Null);
            self.asks.until(OPERATOR, release, released).await;
        }
    }

    fn name(&self, kind: &str) -> String {
        format!("{kind}-{}", self.rng.below(OBJECTS))
    }

    async fn ask(&self, method: Method, path: &str, body: &Value) -> Answer {
        self.asks.once(OPERATOR, method, path, body).await
    }

    async fn pause(&self, (least, most): (u64, u64)) {
        let pause = self.rng.between(least, most);
        sleep(Duration::from_millis(pause)).await;
    }
}
