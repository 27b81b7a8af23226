//! The commands and `reckon console` leave a server that SIGSTOP has frozen. The client's own tests have the other cases.

use std::process::{Command, Output};
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use serde_json::json;

use crate::harness::cluster::{Cluster, reckon, run, said_by};
use crate::harness::process::Process;

const LIMIT: Duration = Duration::from_secs(10);
const MAPS: &str = "/api/v1/namespaces/default/configmaps";

fn start(cluster: &Cluster, line: &str, log: &str) -> Process {
    let mut command = Command::new(reckon());
    command.env("KUBECONFIG", cluster.kubeconfig());
    command.args(line.split(' '));
    Process::spawn(command, cluster.path(log))
}

fn create_map(cluster: &Cluster, name: &str) {
    let map = json!({"metadata": {"name": name}}).to_string().into_bytes();
    let answer = cluster
        .api(2)
        .send(http::Method::POST, MAPS, "application/json", map, 10);
    assert_eq!(answer.unwrap().code, 201);
}

/// The request by which the page follows the present.
fn poll(console: &Process) -> Output {
    let log = console.log();
    let link = log
        .lines()
        .find_map(|line| line.strip_prefix("The console is at "));
    let (origin, key) = link.unwrap().split_once("/console/#key=").unwrap();

    let mut curl = Command::new("curl");
    curl.args(["--silent", "--fail", "--noproxy", "*", "--max-time", "10"]);
    curl.args(["--header", &format!("Authorization: Bearer {key}")]);
    run(curl.arg(format!("{origin}/reckon/v1/revision")), "")
}

#[test]
#[ignore = "system"]
fn commands_and_the_console_use_another_server() {
    let cluster = Cluster::three_servers();
    // An election would add its own time.
    cluster.lead("server-2");
    create_map(&cluster, "early-map");
    let follower = start(
        &cluster,
        "history configmaps --unfold --follow -o json",
        "follow.log",
    );
    let console = start(&cluster, "console --no-browser --port 0", "console.log");
    follower.wait_for_line(&["early-map"]);
    console.wait_for_line(&["Press Ctrl-C"]);
    create_map(&cluster, "followed-map");
    follower.wait_for_line(&["followed-map"]);

    let frozen = cluster.pid("server-1").unwrap();
    cluster.signal(frozen, Signal::SIGSTOP);
    let frozen_at = Instant::now();
    let read = start(&cluster, "history configmaps --unfold", "read.log");
    let write = start(&cluster, "hold incident --at now", "write.log");
    create_map(&cluster, "late-map");

    let polls = [poll(&console), poll(&console)];
    let (has_read, listed) = read.end(60);
    let (has_written, held) = write.end(60);
    follower.wait_for_line(&["late-map"]);
    let took = frozen_at.elapsed();
    cluster.signal(frozen, Signal::SIGCONT);

    assert!(took < LIMIT, "{took:?}");
    for answer in &polls {
        assert!(answer.status.success(), "{}", said_by(answer));
    }
    assert!(has_read && listed.contains("late-map"), "{listed}");
    assert!(has_written, "{held}");
    let holds = cluster.reckon_json(&["hold", "list"]);
    assert_eq!(holds["items"][0]["name"], "incident", "{holds}");

    let followed = follower.log();
    for name in ["early-map", "followed-map", "late-map"] {
        let lines = followed.lines().filter(|line| line.contains(name));
        assert_eq!(lines.count(), 1, "{name}: {followed}");
    }
}
