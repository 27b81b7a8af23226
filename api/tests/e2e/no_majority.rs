//! Two of three servers gone: what the last one says, and what became of a write that it took.

use std::time::{Duration, Instant};

use http::Method;
use serde_json::{Value, json};

use crate::harness::cluster::{Cluster, Options, said_by};
use crate::harness::wait;

const MAPS: &str = "/api/v1/namespaces/default/configmaps";
/// What a caller names its request.
const CUT_OFF: &str = "asked-by-a-script-1";

/// A cluster whose followers have just been killed, and its leader's number.
fn leader_alone() -> (Cluster, u16) {
    let cluster = Cluster::start(Options {
        agents: 0,
        simulated_nodes: 0,
        flags: &["--no-restart"],
    });
    cluster.kubectl(&["create", "configmap", "before"]);
    let leader = cluster.leader();
    let number: u16 = leader.trim_start_matches("server-").parse().unwrap();
    let others: Vec<String> = (1..=3)
        .filter(|other| *other != number)
        .map(|other| format!("server-{other}"))
        .collect();
    cluster.kill_9(&[&others[0], &others[1]]);
    (cluster, number)
}

#[test]
#[ignore = "system"]
fn one_server_refuses_within_seconds() {
    let (mut cluster, number) = leader_alone();
    let api = cluster.api(number);

    let began = Instant::now();
    let read = api.get(&format!("{MAPS}/before"));
    assert_eq!(
        (read.code, &read.body["reason"]),
        (503, &json!("ServiceUnavailable")),
        "{read:?}"
    );
    let message = read.body["message"].as_str().unwrap();
    assert!(message.contains("1 of 3 servers answered"), "{message}");
    assert!(
        began.elapsed() < Duration::from_secs(10),
        "{:?}",
        began.elapsed()
    );
    // A command tells that too, and not that the others can't be reached, whichever is the first that it asks.
    let why = said_by(&cluster.reckon(&["why", "configmap/before"]));
    assert!(why.contains("ServiceUnavailable"), "{why}");
    // What needs no majority is served: what this server holds, the past, and that it lives.
    let local = api.get(&format!("{MAPS}/before?resourceVersion=0"));
    assert_eq!(local.code, 200, "{local:?}");
    let past = api.get("/at/1/api/v1/namespaces");
    assert_eq!(past.code, 200, "{past:?}");
    assert_eq!(api.get("/livez").code, 200);
    assert_eq!(api.get("/readyz").code, 500);
    assert_eq!(api.get("/healthz").code, 500);
    let status = cluster.reckon(&["status"]);
    let said = String::from_utf8_lossy(&status.stdout).into_owned();
    assert!(
        status.status.success() && said.contains("No majority"),
        "{said}"
    );
    for step in ["operate/recovery.md", "reckon server --inspect"] {
        assert!(said.contains(step), "{said}");
    }

    let context = format!("--context=server-{number}");
    for request in [&["get", "configmaps"][..], &["create", "configmap", "new"]] {
        let began = Instant::now();
        let said = said_by(&cluster.kubectl_with(&[request, &[&context]].concat(), ""));
        assert!(said.contains("run 'reckon status'"), "{said}");
        let took = began.elapsed();
        assert!(took < Duration::from_secs(10), "{request:?}: {took:?}");
    }

    cluster.stop();
    cluster.up();
    assert_eq!(cluster.api(1).get(&format!("{MAPS}/new")).code, 404);
    cluster.stop();
}

/// A follower goes on naming its dead leader.
#[test]
#[ignore = "system"]
fn a_lone_follower_says_that_there_is_no_majority() {
    let mut cluster = Cluster::start(Options {
        agents: 0,
        simulated_nodes: 0,
        flags: &["--no-restart"],
    });
    cluster.lead("server-2");
    let minified = cluster.kubectl(&["config", "view", "--minify", "--raw"]);
    let only_server_1 = cluster.path("server-1.kubeconfig");
    std::fs::write(&only_server_1, minified).unwrap();
    cluster.kill_9(&["server-2", "server-3"]);

    let began = Instant::now();
    let said = said_by(&cluster.kubectl_with(&["get", "configmaps"], ""));
    assert!(said.contains("run 'reckon status'"), "{said}");
    assert!(began.elapsed() < Duration::from_secs(20), "{said}");
    let flag = format!("--kubeconfig={}", only_server_1.display());
    let said = said_by(&cluster.reckon(&["status", &flag]));
    assert!(said.contains("No majority"), "{said}");
    cluster.stop();
}

#[test]
#[ignore = "system"]
fn outcomes_of_writes_without_a_majority_are_told_later() {
    let (mut cluster, number) = leader_alone();
    let (api, leader) = (cluster.api(number), format!("server-{number}"));
    let map = json!({"metadata": {"name": "unknown"}, "data": {"a": "b"}}).to_string();
    let path = format!("{MAPS}?timeout=2s");
    let write = api
        .send(
            Method::POST,
            &path,
            "application/json",
            map.into_bytes(),
            30,
        )
        .unwrap();
    assert_eq!(
        (write.code, &write.body["reason"]),
        (504, &json!("Timeout")),
        "{write:?}"
    );
    let message = write.body["message"].as_str().unwrap().to_owned();
    let id = message
        .split_once("history?id=")
        .and_then(|(_, rest)| rest.split(' ').next())
        .unwrap_or_else(|| panic!("the answer names no id to ask for: {message}"));

    // One more, whose caller never gets an answer: the server is killed under it. It has given its request a name.
    let cut_off = std::thread::scope(|scope| {
        let (api, path) = (cluster.api(number), format!("{MAPS}?timeout=20s"));
        let write = scope.spawn(move || {
            let map = json!({"metadata": {"name": "cut-off"}}).to_string();
            let (kind, body) = ("application/json", map.into_bytes());
            api.send_called(CUT_OFF, Method::POST, &path, kind, body, 30)
        });
        std::thread::sleep(Duration::from_secs(1));
        cluster.kill_9(&[&leader]);
        write.join().unwrap()
    });
    assert!(cut_off.is_err(), "{cut_off:?}");

    // All of them again, on the same disks: a write is there or is not, and what is told of it says which.
    cluster.stop();
    cluster.up();
    check_told(&cluster, id, "unknown");
    check_told(&cluster, CUT_OFF, "cut-off");
    cluster.stop();
}

/// What is told of a request goes with whether the ConfigMap is there that it was to make.
fn check_told(cluster: &Cluster, id: &str, map: &str) {
    let found = wait::until("the outcome or none", 30, || {
        let outcome = cluster.api(1).get(&format!("/reckon/v1/history?id={id}"));
        match outcome.code {
            200 | 404 => Ok(outcome),
            _ => Err(outcome),
        }
    });
    let there = cluster.api(1).get(&format!("{MAPS}/{map}"));
    assert_eq!(there.code, found.code, "{there:?} but {found:?}");
    if found.code == 200 {
        assert_eq!(found.body["outcome"], "accepted", "{found:?}");
        let version: &Value = &there.body["metadata"]["resourceVersion"];
        assert_eq!(version, &json!(found.body["revision"].to_string()));
    }
    // The same by command: the outcome, or that there is none to tell.
    let told = said_by(&cluster.reckon(&["history", "--id", id]));
    let says = match found.code {
        200 => format!("accepted as revision {}", found.body["revision"]),
        _ => found.body["message"].as_str().unwrap().to_owned(),
    };
    assert!(told.contains(&says), "{told}");
}
