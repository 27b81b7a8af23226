//! Processes abort whenever they work on one object, until that object is set aside.

use std::fs;

use super::{MEMBERS, kubectl};
use crate::harness::cluster::{Cluster, Options, said_by};
use crate::harness::{image, wait};

fn wait_for(expected: &str, look: impl Fn() -> String) {
    wait::until(expected, 120, || {
        let text = look();
        if text.contains(expected) {
            Ok(())
        } else {
            Err(text)
        }
    });
}

#[test]
#[ignore = "long"]
fn full_an_object_that_keeps_killing_leaders_or_its_agent_is_set_aside() {
    let faults = tempfile::tempdir().unwrap();
    let abort_in = |work: &str| fs::write(faults.path().join("abort"), work).unwrap();
    let mut cluster = Cluster::prepare(Options {
        agents: 1,
        simulated_nodes: 0,
        flags: &[],
    });
    cluster.environment(&[("RECKON_FAIL_TASKS", faults.path().to_str().unwrap())]);
    image::provide(&cluster, "v1");
    cluster.up();
    let events = || {
        said_by(&cluster.kubectl_with(&["get", "events", "--field-selector=reason=SetAside"], ""))
    };
    let status = || said_by(&cluster.reckon(&["status"]));
    let pids = || MEMBERS.map(|member| cluster.pid(member));
    let sleeper = format!("--image={} -- sleep 1000", image::reference("v1"));

    abort_in("set-up default/fatal");
    kubectl(&cluster, &format!("run fatal {sleeper}"));
    wait_for("pod/fatal", events);
    wait_for("default/fatal", status);
    let before = pids();
    kubectl(&cluster, &format!("run other {sleeper}"));
    kubectl(
        &cluster,
        "wait pod/other --for=condition=Ready --timeout=90s",
    );
    wait_for("reckon_agent_set_aside_pods 1", || {
        kubectl(&cluster, "get --raw /api/v1/nodes/agent-1/proxy/metrics")
    });
    kubectl(&cluster, "delete pod/fatal --timeout=60s");
    assert_eq!(pids(), before);

    abort_in(&format!(
        "deployment-controller {}",
        eventstore::Key::new("apps/deployments", "default", "web")
    ));
    // The leader may die before it answers.
    cluster.kubectl_with(&["create", "-f=-"], &image::deployment(1, "v1", ""));
    wait_for("deployment/web", events);
    cluster.wait_until_back();
    wait_for("default/web", status);
    let before = pids();
    wait_for("reckon_reconciler_set_aside_decisions 1", || {
        kubectl(
            &cluster,
            &format!("--context={} get --raw /metrics", cluster.leader()),
        )
    });
    kubectl(&cluster, &format!("create deployment other {sleeper}"));
    kubectl(&cluster, "rollout status deployment/other --timeout=90s");
    assert_eq!(pids(), before);

    // An edit has it tried again at once.
    abort_in("");
    kubectl(&cluster, "scale deployment/web --replicas=2");
    kubectl(&cluster, "rollout status deployment/web --timeout=90s");
    assert!(!status().contains("set aside"));
    cluster.stop();
}
