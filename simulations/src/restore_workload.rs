//! The restore workload: restores a namespace or one object to a recent revision, and holds history against pruning, under faults.
//!
//! It uses a namespace of its own, so that it does not undo other clients' acknowledged writes. A rejected request is a valid result.
//! An accepted one is checked against the servers' stores.

use crate::cluster::SimCluster;
use crate::fakes::SimRng;
use crate::invariants::{Violation, held, restored};
use crate::objects::HOLD;
use crate::workload::Answer;
use crate::workload::requester::{OPERATOR, Requester};
use eventstore_disk::Store;
use http::{Method, StatusCode};
use serde_json::{Value, json};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::sleep;

const HOLDS: &str = "/reckon/v1/holds";
const NAMESPACE: &str = "operator";
const KINDS: [&str; 2] = ["configmaps", "services"];
/// The maximum number of objects of each kind.
const OBJECTS: u64 = 3;
/// The range of the number of writes before the restored revision, and again after it.
const WRITES: (u64, u64) = (3, 5);
/// The chance that a restore covers a single object, in parts per million.
const SINGLE_OBJECT_PPM: u64 = 300_000;

/// The range of the pause between two restores.
const PAUSE_MS: (u64, u64) = (50_000, 110_000);
const HOLD_DURATION_MS: (u64, u64) = (100_000, 200_000);
const HOLD_PAUSE_MS: (u64, u64) = (40_000, 80_000);
/// After this long, a request with an unknown outcome can no longer be applied.
const SETTLE_TIME: Duration = Duration::from_secs(60);
/// How many revisions after the horizon a hold is placed: close enough that the next compaction would pass it.
const HOLD_OFFSET: (u64, u64) = (1, 99);

pub struct RestoreWorkload {
    log: RestoreLog,
    tasks: Vec<JoinHandle<()>>,
}

/// The acknowledged restores and holds, shared between the tasks and the checks.
#[derive(Clone, Default)]
struct RestoreLog(Arc<Mutex<Records>>);

#[derive(Default)]
struct Records {
    /// The restores that have not been checked yet.
    restores: Vec<Restore>,
    /// The revision of the current hold.
    held: Option<u64>,
    restored: u64,
    holds: u64,
}

/// A completed restore: the desired state at revision `completed_at` must equal that at revision `at`.
struct Restore {
    at: u64,
    completed_at: u64,
    /// The restored object; `None` for the whole namespace.
    name: Option<String>,
}

impl RestoreWorkload {
    /// Spawns the workload. `streams` are the seed's random streams for restores and for holds.
    pub fn begin(seed: u64, streams: [u64; 2], cluster: &SimCluster, with_holds: bool) -> Self {
        let log = RestoreLog::default();
        let task = |stream| {
            let rng = SimRng::new(seed, stream);
            Task {
                requester: Requester::new(rng.clone(), cluster),
                rng,
                log: log.clone(),
            }
        };
        let [restores, holds] = streams.map(task);
        let mut tasks = vec![tokio::spawn(restores.restore())];
        if with_holds {
            tasks.push(tokio::spawn(holds.hold()));
        }
        Self { log, tasks }
    }

    /// Stops the workload. A current hold stays in place.
    pub fn stop(&self) {
        self.tasks.iter().for_each(JoinHandle::abort);
    }

    /// Checks the current hold, and the completed restores that a running server has applied.
    pub fn check(&self, cluster: &SimCluster) -> Result<(), Violation> {
        let held = self.log.lock().held;
        for (_, server, parts) in cluster.alive() {
            let horizon = parts.replica.store().horizon();
            held::check(&server.name, horizon, held)?;
        }
        let stores = cluster.alive().map(|(_, _, parts)| parts.replica.store());
        let Some(store) = stores.max_by_key(|store| store.view().revision) else {
            return Ok(());
        };
        let (revision, horizon) = (
            store.view().revision,
            store.view().retention.complete_from(),
        );
        let restores = std::mem::take(&mut self.log.lock().restores);
        let (applied, pending): (Vec<_>, Vec<_>) = restores
            .into_iter()
            .partition(|restore| restore.completed_at <= revision);
        self.log.lock().restores.extend(pending);
        let mut readable = applied.iter().filter(|restore| restore.at >= horizon);
        readable.try_for_each(|restore| restore.check(store))
    }

    /// How many restores and holds there were.
    pub fn counts(&self) -> (u64, u64) {
        let records = self.log.lock();
        (records.restored, records.holds)
    }
}

impl RestoreLog {
    fn lock(&self) -> MutexGuard<'_, Records> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records a restore for checking. Nothing in this namespace is a reason to skip an object, so `left` excuses no difference.
    fn record_restore(&self, response: &Value, name: Option<String>) {
        let revisions = response["revisions"].as_array().into_iter().flatten();
        let completed_at = revisions.filter_map(Value::as_u64).max();
        let (Some(at), Some(completed_at)) = (response["at"].as_u64(), completed_at) else {
            return;
        };
        let mut records = self.lock();
        records.restored += 1;
        records.restores.push(Restore {
            at,
            completed_at,
            name,
        });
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
        restored::check_equal(&desired(self.at)?, &desired(self.completed_at)?)
    }
}

/// The state of one of the two tasks, which run restores and holds.
struct Task {
    rng: SimRng,
    requester: Requester,
    log: RestoreLog,
}

impl Task {
    async fn restore(self) {
        self.pause(PAUSE_MS).await;
        let namespace = json!({"metadata": {"name": NAMESPACE}});
        let create = (Method::POST, "/api/v1/namespaces", namespace);
        let created = |answer| match answer {
            Answer::Done(_) | Answer::Refused(StatusCode::CONFLICT, _) => Some(()),
            Answer::Refused(..) | Answer::Unknown => None,
        };
        self.requester.until(OPERATOR, create, created).await;
        loop {
            if self.write_and_restore().await.is_none() {
                sleep(SETTLE_TIME).await;
            }
            self.pause(PAUSE_MS).await;
        }
    }

    /// Writes objects, notes the revision, writes more, and restores that revision. Returns `None` if it was interrupted, in which case a
    /// request may still be applied later.
    async fn write_and_restore(&self) -> Option<()> {
        self.write().await?;
        let all = format!("/api/v1/namespaces/{NAMESPACE}/{}", KINDS[0]);
        let Answer::Done(list) = self.call(Method::GET, &all, &Value::Null).await else {
            return None;
        };
        self.write().await?;
        let at = &list["metadata"]["resourceVersion"];
        let mut body = json!({"at": at, "namespace": NAMESPACE});
        let single_object = self.rng.happens(SINGLE_OBJECT_PPM);
        let name = single_object.then(|| self.name(KINDS[0]));
        if let Some(name) = &name {
            body["resource"] = json!(KINDS[0]);
            body["name"] = json!(name);
        }
        match self.call(Method::POST, "/reckon/v1/restore", &body).await {
            Answer::Done(response) => self.log.record_restore(&response, name),
            Answer::Refused(..) => {}
            Answer::Unknown => return None,
        }
        Some(())
    }

    /// Creates, patches and deletes objects. Returns `None` if the outcome of a write is unknown.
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
                    self.call(Method::POST, &all, &object).await
                }
                2 => {
                    let patch = json!({"metadata": {"labels": label}});
                    self.call(Method::PATCH, &one, &patch).await
                }
                _ => self.call(Method::DELETE, &one, &Value::Null).await,
            };
            if matches!(answer, Answer::Unknown) {
                return None;
            }
        }
        Some(())
    }

    async fn hold(self) {
        loop {
            self.pause(HOLD_PAUSE_MS).await;
            let Answer::Done(list) = self.call(Method::GET, HOLDS, &Value::Null).await else {
                continue;
            };
            let offset = self.rng.between(HOLD_OFFSET.0, HOLD_OFFSET.1);
            let at = list["horizon"].as_u64().unwrap_or(0) + offset;
            let hold = json!({"name": HOLD, "at": at.to_string()});
            match self.call(Method::POST, HOLDS, &hold).await {
                Answer::Done(response) => {
                    self.log.lock().held = response["revision"].as_u64();
                    self.log.lock().holds += 1;
                    self.pause(HOLD_DURATION_MS).await;
                    self.log.lock().held = None;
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
            self.requester.until(OPERATOR, release, released).await;
        }
    }

    fn name(&self, kind: &str) -> String {
        format!("{kind}-{}", self.rng.below(OBJECTS))
    }

    async fn call(&self, method: Method, path: &str, body: &Value) -> Answer {
        self.requester.once(OPERATOR, method, path, body).await
    }

    async fn pause(&self, (min, max): (u64, u64)) {
        let pause = self.rng.between(min, max);
        sleep(Duration::from_millis(pause)).await;
    }
}
