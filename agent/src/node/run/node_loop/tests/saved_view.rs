//! What a restarted agent starts and kills before a server has answered.

use super::*;
use crate::Timestamp;
use crate::session::objects::{Objects, Source};

impl Bench {
    /// The containers that were created or stopped after the first `skipped` calls.
    fn changes_after(&self, skipped: usize) -> Vec<String> {
        let mut calls = self.runtime.calls().split_off(skipped);
        calls.retain(|call| call.starts_with("create") || call.starts_with("stop"));
        calls.sort();
        calls
    }
}

fn with_liveness_probe(uid: &str) -> Value {
    let mut pod = pod(uid, "1");
    pod["spec"]["containers"][0]["livenessProbe"] =
        json!({"exec": {"command": [uid]}, "periodSeconds": 5, "failureThreshold": 2});
    pod
}

#[tokio::test(start_paused = true)]
async fn a_container_that_ended_while_the_agent_was_down_waits_for_a_server() {
    let mut two = pod("two", "1");
    two["spec"]["containers"] =
        json!([{"name": "db", "image": "i:1"}, {"name": "exporter", "image": "i:1"}]);
    let pods = [two, pod("moved", "1")];
    let mut bench = Bench::running(&pods).await.restart();
    bench.runtime.exit("db", 137, Timestamp::UNIX_EPOCH);
    bench.runtime.exit("moved", 137, Timestamp::UNIX_EPOCH);
    let before = bench.runtime.calls().len();

    bench.run(2).await;
    bench.runtime.exit("exporter", 1, Timestamp::UNIX_EPOCH);
    bench.run(60).await;
    assert_eq!(bench.changes_after(before), ["create exporter-1"]);

    bench.snapshot(&pods[..1]);
    bench.run(3).await;
    assert_eq!(
        bench.changes_after(before),
        ["create db-1", "create exporter-1"]
    );
}

#[tokio::test(start_paused = true)]
async fn the_end_of_an_init_container_starts_nothing() {
    let mut initializing = pod("db", "1");
    initializing["spec"]["initContainers"] = json!([{"name": "init", "image": "i:1"}]);
    let pods = [initializing];
    let mut bench = Bench::running(&pods).await.restart();

    bench.run(2).await;
    bench.runtime.exit("init", 0, Timestamp::UNIX_EPOCH);
    bench.run(30).await;
    assert_eq!(bench.creates(), ["create init-0"]);

    bench.snapshot(&pods);
    bench.run(3).await;
    assert_eq!(bench.creates(), ["create init-0", "create db-0"]);
}

#[tokio::test(start_paused = true)]
async fn a_probe_kills_only_what_can_restart_without_a_server() {
    let mut pods = ["plain", "sick", "recovers"].map(with_liveness_probe);
    for pod in &mut pods[1..] {
        pod["spec"]["containers"][0]["envFrom"] = json!([{"secretRef": {"name": "login"}}]);
    }
    let mut bench = Bench::running(&pods).await.restart();
    let before = bench.runtime.calls().len();

    for name in ["plain", "sick", "recovers"] {
        bench.runtime.answer_exec(name, Ok(1));
    }
    bench.run(8).await;
    bench.runtime.answer_exec("plain", Ok(0));
    bench.run(60).await;
    assert_eq!(
        bench.changes_after(before),
        ["create plain-1", "stop plain-0 30"]
    );

    // A failure from before the server's answer does not count against a container that is healthy again.
    bench.runtime.answer_exec("recovers", Ok(0));
    bench.run(6).await;
    let before = bench.runtime.calls().len();
    bench.snapshot(&pods);
    bench.send_objects();
    bench.run(11).await;
    let changes = bench.changes_after(before);
    assert!(bench.has_called("stop sick-0") && bench.has_called("create sick-1"));
    assert!(changes.iter().all(|it| it.contains("sick")), "{changes:?}");
}

#[tokio::test(start_paused = true)]
async fn a_restart_of_all_containers_kills_none_that_could_not_start_again() {
    let rule =
        json!({"action": "RestartAllContainers", "exitCodes": {"operator": "In", "values": [7]}});
    let mut all = pod("all", "1");
    all["spec"]["containers"] = json!([
        {"name": "db", "image": "i:1", "envFrom": [{"secretRef": {"name": "login"}}]},
        {"name": "watcher", "image": "i:1", "restartPolicy": "Never", "restartPolicyRules": [rule]},
    ]);
    let pods = [all];
    let mut bench = Bench::running(&pods).await.restart();
    let before = bench.runtime.calls().len();

    bench.run(2).await;
    bench.runtime.exit("watcher", 7, Timestamp::UNIX_EPOCH);
    bench.run(30).await;
    assert_eq!(bench.changes_after(before), [""; 0]);

    bench.snapshot(&pods);
    bench.send_objects();
    bench.run(5).await;
    assert_eq!(
        bench.changes_after(before),
        ["create db-1", "create watcher-1", "stop db-0 0"]
    );
}

#[test]
fn the_saved_pods_of_0_6_open() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("pods");
    let released = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../api/tests/data/released/agent/6ac9190b.view/pods"
    );
    std::fs::copy(released, &file).unwrap();
    let objects = Objects::default();

    let saved = SavedPods::open(file, &objects);

    let pods = Vec::from_iter(saved.unconfirmed.values().map(|it| it.pod.path()));
    assert_eq!(pods, ["default/web"]);
    let settings = objects
        .get(Source::ConfigMap, "default", "settings")
        .unwrap();
    assert_eq!(settings["mode"], b"blue");
}
