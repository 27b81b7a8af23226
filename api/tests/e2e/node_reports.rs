//! Real servers and agents converge after an overload, and write nothing again and again while a runtime is down.

use std::fs;
use std::thread::sleep;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use serde_json::Value;
use types::conditions;
use types::json::items;

use crate::harness::cluster::{Cluster, Options, said_by};
use crate::harness::{image, wait};

const PODS: &str = "/api/v1/namespaces/default/pods";
const NODES: &str = "/api/v1/nodes";

fn list(cluster: &Cluster, path: &str) -> Vec<Value> {
    items(&cluster.api(1).get(path).body["items"]).to_vec()
}

fn wait_until_ready(cluster: &Cluster, path: &str, count: usize) {
    wait::until(&format!("{count} of {path} to be ready"), 240, || {
        let is_ready = |it: &&Value| {
            conditions::find(&it["status"], "Ready").is_some_and(|it| it["status"] == "True")
        };
        let ready = list(cluster, path).iter().filter(is_ready).count();
        (ready == count).then_some(()).ok_or(ready)
    });
}

fn versions(cluster: &Cluster, path: &str) -> Vec<Value> {
    let objects = list(cluster, path).into_iter();
    objects
        .map(|it| it["metadata"]["resourceVersion"].clone())
        .collect()
}

fn cpu_time(pid: i32) -> Duration {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap();
    let fields = stat.rsplit_once(')').unwrap().1.split_whitespace();
    let ticks = fields.skip(11).take(2).map(|it| it.parse::<u64>().unwrap());
    Duration::from_millis(10 * ticks.sum::<u64>())
}

#[test]
#[ignore = "long"]
fn full_agents_that_restart_under_overload_lose_no_node_and_no_pod() {
    const SHARE_OF_A_CORE: f64 = 0.025;
    let cluster = Cluster::start(Options {
        agents: 0,
        simulated_nodes: 300,
        flags: &["--servers=1", "--node-grace=15s"],
    });
    cluster.apply(&image::deployment(900, "v1", ""));
    wait_until_ready(&cluster, PODS, 900);

    let server = cluster.pid("server-1").unwrap();
    // `reckon up` starts them again.
    cluster.kill_9(&["simulated-nodes"]);
    let (began, used) = (Instant::now(), cpu_time(server));
    while began.elapsed() < Duration::from_secs(65) {
        let is_over_share = cpu_time(server) - used > began.elapsed().mul_f64(SHARE_OF_A_CORE);
        let signal = if is_over_share {
            Signal::SIGSTOP
        } else {
            Signal::SIGCONT
        };
        cluster.signal(server, signal);
        sleep(Duration::from_millis(20));
    }
    cluster.signal(server, Signal::SIGCONT);
    sleep(Duration::from_secs(25));

    wait_until_ready(&cluster, NODES, 300);
    wait_until_ready(&cluster, PODS, 900);
    let unready = list(&cluster, "/api/v1/events?fieldSelector=reason=NodeNotReady");
    assert_eq!(unready.len(), 0);
}

#[test]
#[ignore = "long"]
fn full_a_node_whose_containerd_is_down_causes_no_repeated_write() {
    let mut cluster = Cluster::prepare(Options {
        agents: 1,
        simulated_nodes: 0,
        flags: &["--servers=1"],
    });
    image::provide(&cluster, "v1");
    cluster.up();
    let resources =
        "resources: {requests: {cpu: 0.01, memory: 16Mi}, limits: {cpu: 1500m, memory: 1Gi}}";
    cluster.apply(
        &image::deployment(2, "v1", "").replace("ports:", &format!("{resources}\n        ports:")),
    );
    wait_until_ready(&cluster, PODS, 2);
    sleep(Duration::from_secs(6));
    let log = fs::read_to_string(cluster.path("agent-1.log")).unwrap();
    assert!(log.contains("session opened"), "{log}");
    assert!(!log.contains("reporting it again"), "{log}");

    // The agent replaces a containerd that does not answer, so each new one is stopped too.
    let pid_file = cluster.path("agent-1/containerd/containerd.pid");
    let signal_containerd = |signal| {
        let text = fs::read_to_string(&pid_file).unwrap_or_default();
        if let Some((pid, _)) = text.split_once(' ') {
            cluster.signal(pid.parse().unwrap(), signal);
        }
    };
    let keep_down = |seconds| {
        let began = Instant::now();
        while began.elapsed() < Duration::from_secs(seconds) {
            signal_containerd(Signal::SIGSTOP);
            sleep(Duration::from_millis(5));
        }
    };
    let all_versions = || [PODS, NODES].map(|path| versions(&cluster, path));

    let (before, after) = std::thread::scope(|scope| {
        scope.spawn(|| keep_down(110));
        wait_until_ready(&cluster, NODES, 0);
        wait_until_ready(&cluster, PODS, 0);
        sleep(Duration::from_secs(5));
        let before = all_versions();
        sleep(Duration::from_secs(45));
        (before, all_versions())
    });
    signal_containerd(Signal::SIGCONT);

    let history = cluster.reckon(&["history", "pods", "--unfold", "--limit=8"]);
    assert_eq!(after, before, "{}", said_by(&history));
    wait_until_ready(&cluster, NODES, 1);
    wait_until_ready(&cluster, PODS, 2);
    cluster.stop();
}
