//! A ConfigMap, a Secret and a custom object that clients count up through every server, and the check of all that they saw.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{JoinHandle, sleep, spawn};
use std::time::{Duration, Instant};

use base64::{Engine, engine::general_purpose::STANDARD};
use http::Method;
use serde_json::{Value, json};

use super::servers::{ALL, Servers};
use crate::harness::api::Api;
use crate::harness::wait;

const COLLECTIONS: [&str; 3] = [
    "/api/v1/namespaces/default/configmaps",
    "/api/v1/namespaces/default/secrets",
    "/apis/example.com/v1/namespaces/default/counters",
];
const JSON: &str = "application/json";
const WATCHERS: usize = 2;
const PAUSE: Duration = Duration::from_millis(150);
const TIMEOUT_S: u64 = 6;

/// One version of a counter. No two writes have the same `id`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Version {
    revision: u64,
    count: u64,
    id: u64,
}

/// A read that succeeded, or a write that was answered.
#[derive(Debug)]
struct Operation {
    counter: usize,
    is_write: bool,
    began: Instant,
    ended: Instant,
    code: u16,
    version: Version,
}

#[derive(Default)]
struct Shared {
    operations: Mutex<Vec<Operation>>,
    /// For each counter and watcher, every version from the first on.
    watched: Mutex<BTreeMap<(usize, usize), Vec<Version>>>,
    last_id: AtomicU64,
    clients_stop: AtomicBool,
    watchers_stop: AtomicBool,
}

pub struct Counters {
    shared: Arc<Shared>,
    clients: Vec<JoinHandle<()>>,
    watchers: Vec<JoinHandle<()>>,
}

impl Counters {
    /// Creates the counters, and starts a writer and a reader on each server, and two watchers of each counter.
    pub fn start(servers: &Servers) -> Self {
        define_counter(servers);
        let shared = Arc::new(Shared::default());
        let (mut clients, mut watchers) = (Vec::new(), Vec::new());
        for counter in 0..COLLECTIONS.len() {
            let first = create(&servers.api(0), counter);
            for watcher in 0..WATCHERS {
                shared
                    .watched
                    .lock()
                    .unwrap()
                    .insert((counter, watcher), vec![first]);
                let (shared, apis) = (shared.clone(), ALL.map(|server| servers.api(server)));
                watchers.push(spawn(move || {
                    shared.watch(&apis, counter, watcher, first.revision)
                }));
            }
        }
        for server in ALL {
            for writes in [true, false] {
                let (shared, api) = (shared.clone(), servers.api(server));
                clients.push(spawn(move || shared.count(&api, writes)));
            }
        }
        Self {
            shared,
            clients,
            watchers,
        }
    }

    pub fn wait_for_write_after(&self, time: Instant, cause: &str) {
        wait::until(&format!("a write after: {cause}"), 90, || {
            let operations = self.shared.operations.lock().unwrap();
            let mut writes = operations.iter().filter(|it| it.is_write && it.code == 200);
            writes.any(|it| it.began > time).then_some(()).ok_or("none")
        });
    }

    /// Stops the clients. Every watcher must have seen each counter go up by one at a time, and every response must fit that history.
    pub fn check(mut self, servers: &Servers) {
        self.shared.clients_stop.store(true, Ordering::Relaxed);
        self.clients
            .drain(..)
            .for_each(|client| client.join().unwrap());
        let shared = &self.shared;
        let histories = [0, 1, 2].map(|counter| {
            wait::until("the watchers to reach the last version", 60, || {
                let last = version(&servers.get(0, &format!("{}/c", COLLECTIONS[counter]))?);
                let watched = shared.watched.lock().unwrap();
                let histories: [_; WATCHERS] =
                    std::array::from_fn(|it| watched[&(counter, it)].clone());
                let ends = histories
                    .each_ref()
                    .map(|history| history[history.len() - 1]);
                (ends == [last; WATCHERS])
                    .then_some(histories)
                    .ok_or(format!("{ends:?}, not {last:?}"))
            })
        });
        shared.watchers_stop.store(true, Ordering::Relaxed);
        self.watchers
            .drain(..)
            .for_each(|watcher| watcher.join().unwrap());
        let operations = shared.operations.lock().unwrap();
        for (counter, [history, other]) in histories.iter().enumerate() {
            assert_eq!(
                history, other,
                "the watchers of {} differ",
                COLLECTIONS[counter]
            );
            let own = Vec::from_iter(operations.iter().filter(|it| it.counter == counter));
            println!(
                "{}: {} versions, {} operations",
                COLLECTIONS[counter],
                history.len(),
                own.len()
            );
            assert!(
                history.len() > super::FAULTS.len(),
                "too few writes to tell anything"
            );
            assert_eq!(
                check_counter(history, &own),
                Ok(()),
                "{}",
                COLLECTIONS[counter]
            );
        }
    }
}

impl Drop for Counters {
    fn drop(&mut self) {
        self.shared.clients_stop.store(true, Ordering::Relaxed);
        self.shared.watchers_stop.store(true, Ordering::Relaxed);
    }
}

impl Shared {
    /// Reads each counter in turn, by name or by label, and increments it if `writes`.
    fn count(&self, api: &Api, writes: bool) {
        for turn in (0..).take_while(|_| !self.clients_stop.load(Ordering::Relaxed)) {
            sleep(PAUSE);
            let (counter, lists) = (turn % COLLECTIONS.len(), turn % 4 == 0);
            let record = |is_write, began, code, version| {
                let ended = Instant::now();
                let operation = Operation {
                    counter,
                    is_write,
                    began,
                    ended,
                    code,
                    version,
                };
                self.operations.lock().unwrap().push(operation);
            };
            let path = format!("{}/c", COLLECTIONS[counter]);
            let list = format!("{}?labelSelector=counter", COLLECTIONS[counter]);
            let began = Instant::now();
            let read = if lists { &list } else { &path };
            let mut object = match api.send(Method::GET, read, JSON, Vec::new(), TIMEOUT_S) {
                Ok(answer) if answer.code == 200 && lists => answer.body["items"][0].clone(),
                Ok(answer) if answer.code == 200 => answer.body,
                Ok(answer) if answer.code == 404 => panic!("{read} is missing: {answer:?}"),
                Ok(_) | Err(_) => continue,
            };
            let current = version(&object);
            record(false, began, 200, current);
            if writes {
                object["data"] = data(
                    current.count + 1,
                    1 + self.last_id.fetch_add(1, Ordering::Relaxed),
                );
                let (began, body) = (Instant::now(), object.to_string().into_bytes());
                if let Ok(answer) = api.send(Method::PUT, &path, JSON, body, TIMEOUT_S) {
                    let written = if answer.code == 200 {
                        &answer.body
                    } else {
                        &object
                    };
                    record(true, began, answer.code, version(written));
                }
            }
        }
    }

    /// Watches one counter in short watches, each on the next server.
    fn watch(&self, apis: &[Api], counter: usize, watcher: usize, mut from: u64) {
        let apis = apis.iter().cycle().skip(watcher);
        for api in apis.take_while(|_| !self.watchers_stop.load(Ordering::Relaxed)) {
            sleep(PAUSE);
            let query = "watch=1&labelSelector=counter&allowWatchBookmarks=true&timeoutSeconds=3";
            let path = format!("{}?{query}&resourceVersion={from}", COLLECTIONS[counter]);
            let events = match api.send(Method::GET, &path, JSON, Vec::new(), TIMEOUT_S) {
                Ok(answer) if answer.code == 200 => answer.body,
                Ok(_) | Err(_) => continue,
            };
            let events = events
                .as_array()
                .map_or(std::slice::from_ref(&events), Vec::as_slice);
            for event in events.iter().take_while(|event| event["type"] != "ERROR") {
                let revision = revision(&event["object"]);
                assert!(revision >= from, "a watch went back from {from}: {event}");
                from = revision;
                if event["type"] != "BOOKMARK" {
                    let mut watched = self.watched.lock().unwrap();
                    watched
                        .get_mut(&(counter, watcher))
                        .unwrap()
                        .push(version(&event["object"]));
                }
            }
        }
    }
}

fn check_counter(history: &[Version], operations: &[&Operation]) -> Result<(), String> {
    if let Some((count, version)) = (0..).zip(history).find(|(count, it)| it.count != *count) {
        return Err(format!("version {count} is {version:?}"));
    }
    let succeeded = || operations.iter().filter(|it| it.code == 200);
    for operation in operations {
        let Version {
            revision,
            count,
            id,
        } = operation.version;
        let stored = history.get(count as usize);
        let problem = match operation.code {
            200 if stored != Some(&operation.version) => "lost",
            200 if succeeded()
                .any(|it| it.ended < operation.began && it.version.revision > revision) =>
            {
                "stale"
            }
            400..500 if stored.is_some_and(|stored| stored.id == id) => "refused but applied",
            _ => continue,
        };
        return Err(format!("{problem}: {operation:?}"));
    }
    Ok(())
}

fn define_counter(servers: &Servers) {
    let schema = json!({"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}});
    let definition = json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": {"name": "counters.example.com"},
        "spec": {
            "group": "example.com", "scope": "Namespaced", "names": {"plural": "counters", "kind": "Counter"},
            "versions": [{"name": "v1", "served": true, "storage": true, "schema": schema}],
        },
    });
    servers.hosts.apply(&definition.to_string());
    wait::until("counters to be served", 60, || {
        servers.get(0, COLLECTIONS[2])
    });
}

fn create(api: &Api, counter: usize) -> Version {
    // Large enough for the versions to go into blob files.
    let metadata = json!({"name": "c", "labels": {"counter": "yes"}, "annotations": {"padding": "x".repeat(2_000)}});
    let (api_version, kind) = [
        ("v1", "ConfigMap"),
        ("v1", "Secret"),
        ("example.com/v1", "Counter"),
    ][counter];
    let object =
        json!({"apiVersion": api_version, "kind": kind, "metadata": metadata, "data": data(0, 0)});
    let answer = api.send(
        Method::POST,
        COLLECTIONS[counter],
        JSON,
        object.to_string().into(),
        30,
    );
    version(&answer.unwrap().body)
}

/// In base64, so that it is also valid in a Secret.
fn data(count: u64, id: u64) -> Value {
    json!({"v": STANDARD.encode(format!("{count} {id}"))})
}

fn revision(object: &Value) -> u64 {
    let revision = object["metadata"]["resourceVersion"].as_str();
    revision
        .unwrap_or_else(|| panic!("expected an object: {object}"))
        .parse()
        .unwrap()
}

fn version(object: &Value) -> Version {
    let revision = revision(object);
    let value = STANDARD
        .decode(object["data"]["v"].as_str().unwrap())
        .unwrap();
    let value = String::from_utf8(value).unwrap();
    let (count, id) = value.split_once(' ').unwrap();
    Version {
        revision,
        count: count.parse().unwrap(),
        id: id.parse().unwrap(),
    }
}

#[test]
fn the_check_finds_lost_stale_and_refused_writes() {
    let version = |count, id| Version {
        revision: 10 + count,
        count,
        id,
    };
    let (history, start) = ([version(0, 0), version(1, 7)], Instant::now());
    let operation = |began_s, code, version| Operation {
        counter: 0,
        is_write: true,
        began: start + Duration::from_secs(began_s),
        ended: start + Duration::from_secs(began_s + 2),
        code,
        version,
    };
    let write = operation(0, 200, version(1, 7));
    // Rows: (a second operation, the start of the problem)
    for (second, expected) in [
        (operation(1, 200, version(0, 0)), None),
        (operation(3, 200, version(0, 0)), Some("stale")),
        (operation(1, 200, version(1, 8)), Some("lost")),
        (operation(3, 200, version(2, 8)), Some("lost")),
        (operation(1, 409, version(1, 8)), None),
        (
            operation(1, 409, version(1, 7)),
            Some("refused but applied"),
        ),
    ] {
        let problem = check_counter(&history, &[&write, &second]).err();
        assert_eq!(
            problem.as_deref().and_then(|it| it.split(':').next()),
            expected
        );
    }
    assert!(check_counter(&[version(0, 0), version(2, 7)], &[]).is_err());
}
