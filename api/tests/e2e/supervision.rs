//! A background task that panics or ends takes its process with it, and the restarted process carries on.

use std::fs;

use crate::harness::cluster::{Cluster, Options};
use crate::harness::wait;

#[test]
#[ignore = "system"]
fn a_failed_background_task_ends_its_process() {
    let faults = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::prepare(Options {
        agents: 1,
        simulated_nodes: 0,
        flags: &["--servers=1"],
    });
    cluster.environment(&[("RECKON_FAIL_TASKS", faults.path().to_str().unwrap())]);
    cluster.up();
    cluster.kubectl(&["create", "configmap", "kept"]);
    for (member, task, fault, verb) in [
        ("server-1", "catalog", "panic", "panicked"),
        ("server-1", "proposal-batcher", "panic", "panicked"),
        ("server-1", "pruning", "end", "ended unexpectedly"),
        ("agent-1", "session", "panic", "panicked"),
        ("agent-1", "eviction", "end", "ended unexpectedly"),
    ] {
        let (pid, printed) = (cluster.pid(member), cluster.said().len());
        fs::write(faults.path().join(format!("{task}.{fault}")), "").unwrap();
        wait::until("the process to be restarted", 60, || {
            cluster
                .pid(member)
                .filter(|now| Some(*now) != pid)
                .ok_or(task)
        });
        let output = cluster.said().split_off(printed);
        assert!(
            output.contains(&format!("{member} exited (exit status: 1)")),
            "{output}"
        );
        let log = fs::read_to_string(cluster.path(&format!("{member}.log"))).unwrap();
        assert!(
            log.contains(&format!("error: the background task {task} {verb}")),
            "{log}"
        );
        cluster.wait_until_serving(1);
    }
    cluster.kubectl(&["get", "configmap", "kept"]);
    cluster.kubectl(&[
        "wait",
        "node/agent-1",
        "--for=condition=Ready",
        "--timeout=60s",
    ]);
    cluster.stop();
}
