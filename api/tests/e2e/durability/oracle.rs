//! Records every acknowledged write, and compares past reads, history and recoveries with that record.
//!
//! Meanwhile: packing, pruning, expiry of renewals and of the archive, kill -9, a replaced member, new keys, a shred and three recoveries.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;

use hyper::Method;
use seams::{Entropy, SystemEntropy};
use serde_json::{Value, json};

use super::lab::{ARCHIVE, Lab, MAPS, call, noise, revision_of};
use crate::harness::api::{Answer, Api};
use crate::harness::wait;

const SECRETS: &str = "/api/v1/namespaces/default/secrets";
const LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces/default/leases";
const EVENTS: &str = "/api/v1/namespaces/default/events";
const COLLECTIONS: [&str; 4] = [MAPS, SECRETS, LEASES, EVENTS];
const ROTATE: &str = "reckon secrets new-key s1/data/pki/secrets.key; for d in s[23]/data; do [ ! -d $d ] || cp s1/data/pki/secrets.key $d/pki; done; reckon secrets rotate";
const BASE: &str = "reckon backup create --to $URL --new-base";

/// A deletion's revision is known only to lie in `from..=certain`. Its content is null.
#[derive(Clone, Default)]
struct Version {
    from: u64,
    certain: u64,
    content: Value,
}

enum Step {
    Crash(&'static [u8]),
    Run(&'static str),
    ReplaceThird,
}

struct Oracle {
    lab: Lab,
    servers: u8,
    /// By collection and name.
    record: BTreeMap<(&'static str, String), Vec<Version>>,
}

fn below(end: usize) -> usize {
    SystemEntropy.next_u64() as usize % end
}

fn content(object: &Value) -> Value {
    json!([
        object["metadata"]["uid"],
        object["metadata"]["creationTimestamp"],
        object["data"],
        object["message"],
        object["spec"]["holderIdentity"]
    ])
}

fn version_at(versions: &[Version], moment: u64) -> Version {
    versions
        .iter()
        .rfind(|it| it.from <= moment)
        .cloned()
        .unwrap_or_default()
}

/// Asks random servers until one gives a definite answer.
fn ask(apis: &[Api], method: Method, path: &str, body: &Value) -> Answer {
    wait::until(path, 180, || {
        let answer = call(&apis[below(apis.len())], method.clone(), path, body);
        if [200, 201, 404, 409].contains(&answer.code) {
            Ok(answer)
        } else {
            Err(answer)
        }
    })
}

fn now(apis: &[Api]) -> u64 {
    revision_of(&ask(apis, Method::GET, &format!("{MAPS}?limit=1"), &Value::Null).body)
}

fn write(apis: &[Api], collection: &str, name: &str) -> Version {
    let path = format!("{collection}/{name}");
    let found = ask(apis, Method::GET, &path, &Value::Null);
    let exists = found.code == 200;
    if exists && below(25) == 0 {
        let from = now(apis) + 1;
        ask(
            apis,
            Method::DELETE,
            &path,
            &json!({"preconditions": {"uid": found.body["metadata"]["uid"]}}),
        );
        return Version {
            from,
            certain: now(apis),
            content: Value::Null,
        };
    }
    let (mut object, word) = (
        if exists {
            found.body
        } else {
            json!({"metadata": {"name": name}})
        },
        json!(noise(32)),
    );
    match collection {
        LEASES if !exists || below(12) == 0 => object["spec"]["holderIdentity"] = word,
        LEASES => {
            object["spec"]["renewTime"] =
                json!(format!("2026-01-01T00:00:00.{:06}Z", below(1_000_000)))
        }
        EVENTS => {
            (object["message"], object["involvedObject"]) = (
                word,
                json!({"kind": "Pod", "namespace": "default", "name": "x"}),
            )
        }
        MAPS if !exists => object["data"]["bulk"] = json!(noise([100, 3_000, 24_000][below(3)])),
        _ => object["data"][format!("k{}", below(6))] = word,
    }
    let mut stored = if exists {
        ask(apis, Method::PUT, &path, &object)
    } else {
        ask(apis, Method::POST, collection, &object)
    };
    // An earlier attempt without an answer took effect.
    if stored.code == 409 {
        stored = ask(apis, Method::GET, &path, &Value::Null);
    }
    object["metadata"] = stored.body["metadata"].take();
    Version {
        from: revision_of(&object),
        certain: revision_of(&object),
        content: content(&object),
    }
}

impl Oracle {
    fn apis(&self) -> Vec<Api> {
        (1..=self.servers).map(|it| self.lab.api(it)).collect()
    }

    fn under_load(&mut self, steps: &[Step]) {
        let start = |collection| {
            let (apis, (running, stopped)) = (self.apis(), channel::<()>());
            let writer = std::thread::spawn(move || {
                let mut written = Vec::new();
                while stopped.recv_timeout(Duration::from_millis(60))
                    == Err(RecvTimeoutError::Timeout)
                {
                    let name = format!("o-{}", below(if below(20) == 0 { 60 } else { 8 }));
                    written.push((write(&apis, collection, &name), (collection, name)));
                }
                written
            });
            (running, writer)
        };
        let (running, writers): (Vec<_>, Vec<_>) = COLLECTIONS.into_iter().map(start).unzip();
        for step in steps {
            self.lab.sh("sleep 5");
            self.take(step);
        }
        self.lab.sh("sleep 5");
        drop(running);
        for (version, key) in writers.into_iter().flat_map(|it| it.join().unwrap()) {
            self.record.entry(key).or_default().push(version);
        }
    }

    fn take(&self, step: &Step) {
        let lab = &self.lab;
        match step {
            Step::Run(line) => {
                lab.eventually(&format!("{line}; echo it succeeded"), "it succeeded")
            }
            Step::Crash(machines) => {
                for action in [Lab::kill, Lab::start, Lab::wait_until_ready] {
                    machines.iter().for_each(|it| action(lab, *it));
                }
            }
            Step::ReplaceThird => {
                lab.kill(3);
                self.take(&Step::Run("reckon member remove s3; rm -r s3/data"));
                lab.join(3);
            }
        }
    }

    fn compare(&self, machine: u8, moment: u64, prefix: &str) {
        for collection in COLLECTIONS {
            let list = self.lab.get(
                machine,
                &format!("{prefix}{collection}?fieldSelector=metadata.name!=leaked"),
            );
            if list.code == 410
                && (collection == EVENTS
                    || Some(moment) < self.lab.status(machine)["horizon"].as_u64())
            {
                continue;
            }
            assert_eq!(list.code, 200, "{list:?}");
            for name in (0..60).map(|it| format!("o-{it}")) {
                let found = list.body["items"]
                    .as_array()
                    .unwrap()
                    .iter()
                    .find(|it| it["metadata"]["name"] == name)
                    .map(content);
                let wanted = version_at(
                    self.record
                        .get(&(collection, name.clone()))
                        .map_or(&[], Vec::as_slice),
                    moment,
                );
                if wanted.certain <= moment {
                    assert_eq!(
                        found.unwrap_or_default(),
                        wanted.content,
                        "s{machine}: {collection}/{name} at {moment}"
                    );
                }
            }
        }
    }

    /// The revision of a random write, at which no deletion is in doubt.
    fn moment_after(&self, after: u64) -> u64 {
        let (exact, vague): (Vec<_>, Vec<_>) = self
            .record
            .values()
            .flatten()
            .partition(|it| it.from == it.certain);
        let moments = Vec::from_iter(exact.iter().map(|it| it.from).filter(|at| {
            *at > after && !vague.iter().any(|it| (it.from..it.certain).contains(at))
        }));
        moments[below(moments.len())]
    }

    fn check(&self) {
        for machine in 1..=self.servers {
            self.lab.wait_until_ready(machine);
            self.compare(machine, now(&self.apis()), "");
            let horizon = self.lab.status(machine)["horizon"].as_u64().unwrap();
            for moment in (0..25).map(|_| self.moment_after(horizon)) {
                self.compare(machine, moment, &format!("/at/{moment}"));
            }
        }
        let (mut seen, mut page) = (BTreeSet::new(), json!({"continue": ""}));
        while let Some(token) = page["continue"].as_str() {
            page = self.lab.get(1, &format!("/reckon/v1/changes?resource=configmaps&namespace=default&unfold=true&limit=200&continue={token}")).body;
            seen.extend(
                page["items"]
                    .as_array()
                    .unwrap()
                    .iter()
                    .map(|it| it["changeRevision"].as_u64().unwrap()),
            );
        }
        for version in self
            .record
            .iter()
            .filter(|((of, _), _)| *of == MAPS)
            .flat_map(|(_, versions)| versions)
        {
            let is_retained =
                version.from == version.certain && Some(version.from) > page["horizon"].as_u64();
            assert!(
                !is_retained || seen.contains(&version.from),
                "revision {} is not in history",
                version.from
            );
        }
        self.lab.proved(1);
        self.lab.sh("reckon verify; reckon backup verify $BACKUP");
    }

    /// Returns the new cluster's first revision.
    fn recover(&mut self, after: u64) -> u64 {
        let moment = self.moment_after(after);
        (2..=3).for_each(|it| self.lab.kill(it));
        self.lab.recover(&format!("--at {moment}"));
        self.servers = 1;
        self.compare(1, moment, "");
        let first = now(&self.apis());
        for versions in self.record.values_mut() {
            versions.push(Version {
                from: first - 1,
                certain: first,
                ..version_at(versions, moment)
            });
        }
        first
    }
}

#[test]
#[ignore = "long"]
fn full_every_acknowledged_write_is_in_the_past_and_in_each_recovery() {
    use Step::{Crash, ReplaceThird, Run};
    let lab = Lab::new(
        3,
        &format!("{ARCHIVE} --snapshot-log-bytes 1000000 --snapshot-keep-entries 50"),
    )
    .form(3);
    lab.sh("reckon retention set --renewals 5s --resource events=20s; kubectl create secret generic leaked --from-literal=v=old");
    let mut oracle = Oracle {
        lab,
        servers: 3,
        record: BTreeMap::new(),
    };
    let leaked = now(&oracle.apis());
    let shred = r#"kubectl patch secret leaked -p '{"stringData":{"v":"new"}}'; reckon shred secret/leaked"#;
    oracle.under_load(&[
        Crash(&[1]),
        Crash(&[2]),
        Run(ROTATE),
        Crash(&[1, 2, 3]),
        Run(shred),
        ReplaceThird,
        Run("reckon recovery-key replace new.key; mv new.key recovery.key"),
        Crash(&[1]),
    ]);
    oracle.check();
    assert_eq!(
        [1, 2, 3].map(|it| oracle
            .lab
            .get(it, &format!("/at/{leaked}{SECRETS}/leaked"))
            .code),
        [410; 3]
    );
    oracle.lab.sh(BASE);
    let mut start = now(&oracle.apis());
    oracle.under_load(&[
        Run("reckon retention set --all 1200revisions"),
        Crash(&[2]),
        Run("reckon backup expire --backup $URL --retention 1s"),
        Crash(&[1, 2, 3]),
    ]);
    oracle.check();
    for _ in 0..2 {
        start = oracle.recover(start);
        oracle.under_load(&[Crash(&[1]), Run(ROTATE), Run(BASE), Crash(&[1])]);
        oracle.check();
    }
    oracle.recover(start);
    println!(
        "{} versions were recorded",
        oracle.record.values().flatten().count()
    );
}
