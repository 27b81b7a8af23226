//! Agents come and go, and their pods stay: one that is stopped, one that is run by hand, and those of an `up` that was killed. The `up`
//! that stops for good clears away what any of them left.

use std::time::Duration;

use nix::sys::signal::Signal;

use crate::harness::cluster::{Cluster, Options, reckon};
use crate::harness::process::Process;
use crate::harness::{image, wait};
use crate::machine;
use crate::pods::{Asking, running};

#[test]
#[ignore = "system"]
fn pods_outlive_their_agents() {
    let mut cluster = Cluster::prepare(Options {
        agents: 1,
        simulated_nodes: 0,
        flags: &["--no-restart"],
    });
    image::provide(&cluster, "v1");
    let bare = machine::seen(&cluster);
    cluster.up();
    cluster.apply(&image::deployment(2, "v1", ""));
    cluster.kubectl(&["rollout", "status", "deployment/web", "--timeout=120s"]);
    let before = running(&cluster);
    let asking = Asking::start(&before);

    // Stopped, which is not what `up` does to it.
    cluster.signal(cluster.pid("agent-1").unwrap(), Signal::SIGTERM);
    wait::until("the pid file to go", 30, || {
        cluster.pid("agent-1").map_or(Ok(()), Err)
    });
    std::thread::sleep(Duration::from_secs(1));

    // By hand it takes up what runs, and leaves it when it is stopped.
    for (replicas, signal) in [("3", Signal::SIGINT), ("4", Signal::SIGTERM)] {
        let mut agent = Process::agent(reckon(), &cluster, &[]);
        cluster.kubectl(&["scale", "deployment/web", "--replicas", replicas]);
        let status = ["rollout", "status", "deployment/web", "--timeout=60s"];
        cluster.kubectl(&status);
        let now = running(&cluster);
        assert!(
            before.iter().all(|pod| now.contains(pod)),
            "{before:?} then {now:?}"
        );
        assert_eq!(now.len().to_string(), replicas);
        agent.signal(signal);
        let (has_succeeded, log) = agent.end(30);
        assert!(has_succeeded, "{log}");
    }

    // An `up` that is killed cannot stop anything; the next one carries on with what runs.
    cluster.kill_up();
    cluster.up();
    cluster.kubectl(&["scale", "deployment/web", "--replicas=5"]);
    cluster.kubectl(&["rollout", "status", "deployment/web", "--timeout=60s"]);
    let now = running(&cluster);
    assert!(
        before.iter().all(|pod| now.contains(pod)),
        "{before:?} then {now:?}"
    );
    println!(
        "the pods answered {} requests meanwhile",
        asking.finish_without_a_failure()
    );

    // Nobody runs them now, and the stop ends them all the same.
    cluster.signal(cluster.pid("agent-1").unwrap(), Signal::SIGTERM);
    wait::until("the pid file to go", 30, || {
        cluster.pid("agent-1").map_or(Ok(()), Err)
    });
    cluster.stop();
    let left = machine::left(&cluster, &bare);
    assert!(left.is_empty(), "left behind: {left:#?}");
}
