//! The leader's disk stalls while a client writes. The server stays live, another takes over, and nothing is lost.
//! A follower whose disk stalls does not count towards a majority.

use std::collections::BTreeSet;
use std::fs;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::{scope, sleep};
use std::time::Duration;

use http::Method;
use serde_json::json;

use crate::harness::api::Api;
use crate::harness::cluster::{Cluster, Options, said_by};
use crate::harness::disks::Disk;
use crate::harness::wait;

const MAPS: &str = "/api/v1/namespaces/default/configmaps";
/// How long the client writes before the disk stalls.
const ALONE: Duration = Duration::from_secs(2);

/// Whether it was acknowledged.
fn create(api: &Api, name: &str, limit_s: u64) -> bool {
    let map = json!({"metadata": {"name": name}}).to_string().into_bytes();
    let answer = api.send(Method::POST, MAPS, "application/json", map, limit_s);
    answer.is_ok_and(|answer| answer.code == 201)
}

/// The names of a process's threads that wait for a disk.
fn waiting(pid: i32) -> BTreeSet<String> {
    let threads = fs::read_dir(format!("/proc/{pid}/task")).unwrap().flatten();
    let waits = |thread: fs::DirEntry| {
        let stat = fs::read_to_string(thread.path().join("stat")).ok()?;
        let (name, rest) = stat.split_once('(')?.1.rsplit_once(") ")?;
        rest.starts_with('D').then(|| name.to_owned())
    };
    threads.filter_map(waits).collect()
}

/// Ends the client, also where the test fails.
struct Ends<'a>(&'a AtomicBool);

impl Drop for Ends<'_> {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
    }
}

/// Stalls the disk of server 1, which leads. What was acknowledged, and which threads waited.
fn stall(cluster: &Cluster, disk: &Disk) -> (Vec<String>, BTreeSet<String>) {
    let (lone, stalled, other) = (cluster.api(1), cluster.api(1), cluster.api(2));
    let (acknowledged, ended) = (Mutex::new(Vec::new()), AtomicBool::new(false));
    let write = |api: &Api, name: String, limit_s| {
        let taken = create(api, &name, limit_s);
        acknowledged.lock().unwrap().extend(taken.then_some(name));
        taken.then_some(()).ok_or("not acknowledged")
    };
    let waited = scope(|scope| {
        let _ends = Ends(&ended);
        scope.spawn(|| {
            for number in (0..).take_while(|_| !ended.load(Relaxed)) {
                // What was not acknowledged may be there or not.
                let _ = write(&lone, format!("lone-{number}"), 30);
                sleep(Duration::from_millis(2));
            }
        });
        sleep(ALONE);
        assert!(!acknowledged.lock().unwrap().is_empty());
        let _frozen = disk.freeze();
        sleep(Duration::from_millis(500));
        let waited = waiting(cluster.pid("server-1").unwrap());
        let lives = stalled.send(Method::GET, "/livez", "", Vec::new(), 5);
        assert_eq!(lives.unwrap().code, 200, "{waited:?} wait");
        let mut tries = 0;
        wait::until("another server to take a write", 30, || {
            tries += 1;
            write(&other, format!("meanwhile-{tries}"), 3)
        });
        waited
    });
    (acknowledged.into_inner().unwrap(), waited)
}

#[test]
#[ignore = "system"]
fn the_server_answers_the_others_go_on_and_nothing_is_lost() {
    let mut cluster = Cluster::prepare(Options {
        agents: 0,
        simulated_nodes: 0,
        flags: &[],
    });
    let memory = Disk::in_memory(cluster.path("memory"));
    let disk = memory.within(cluster.path("server-1"));
    cluster.up();
    cluster.lead("server-1");
    let (acknowledged, waited) = stall(&cluster, &disk);
    cluster.wait_until_level();
    println!("{waited:?} waited for the disk");
    for server in 1..=3 {
        let list = cluster.api(server).get(MAPS).body;
        let items = list["items"].as_array().unwrap().iter();
        let there: BTreeSet<_> = items
            .filter_map(|map| map["metadata"]["name"].as_str())
            .collect();
        let lost = acknowledged
            .iter()
            .find(|name| !there.contains(name.as_str()));
        assert_eq!(lost, None, "on server {server}");
    }
    cluster.stop();
}

#[test]
#[ignore = "system"]
fn a_stalled_follower_keeps_a_healthy_one_from_being_removed() {
    let mut cluster = Cluster::prepare(Options {
        agents: 0,
        simulated_nodes: 0,
        flags: &["--election-timeout=1500ms"],
    });
    let memory = Disk::in_memory(cluster.path("memory"));
    let disk = memory.within(cluster.path("server-3"));
    cluster.up();
    cluster.lead("server-1");
    let leader = cluster.api(1);
    let answers_becomes = |expected: bool| {
        wait::until("the leader's view of server-3", 30, || {
            let members = leader.get("/reckon/v1/members").body;
            let answers = &members["members"][2]["answers"];
            (*answers == expected).then_some(()).ok_or(members)
        });
    };
    answers_becomes(true);
    let frozen = disk.freeze();
    assert!(create(&leader, "stalls", 30));
    answers_becomes(false);
    let refusal = said_by(&cluster.reckon(&["member", "remove", "server-2"]));
    assert!(refusal.contains("restart server-3 first"), "{refusal}");
    drop(frozen);
    answers_becomes(true);
    cluster.stop();
}
