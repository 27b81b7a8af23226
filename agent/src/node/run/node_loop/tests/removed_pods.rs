//! How long a removed pod may take to stop, who waits for it, and how an operator ends that wait.

use super::continuity::database;
use super::*;

/// A pod with a grace period of 600 s that mounts a directory of the node.
fn with_host_path(uid: &str, path: &std::path::Path) -> Value {
    let mut pod = database(uid, uid, "");
    pod["spec"]["volumes"] = json!([{"name": "v", "hostPath": {"path": path}}]);
    pod["spec"]["containers"][0]["volumeMounts"] = json!([{"name": "v", "mountPath": "/v"}]);
    pod
}

fn released(mut pod: Value) -> Value {
    pod["metadata"]["annotations"][agent_protocol::STOP_WAITING] = pod["metadata"]["uid"].clone();
    pod
}

#[tokio::test(start_paused = true)]
async fn a_recovery_leaves_only_stateful_pods_their_whole_grace_period() {
    let mut member = database("member", "member", "");
    member["metadata"]["ownerReferences"] = json!([{"kind": "StatefulSet"}]);
    let pods = [
        member,
        database("claim", "claim", "shared"),
        database("worker", "worker", ""),
    ];

    for restarts in [false, true] {
        let mut bench = Bench::running(&pods).await;
        if restarts {
            bench = bench.restart();
        }
        bench.cluster_id = "recovered";
        bench.snapshot(&[]);
        bench.run(3).await;

        let mut stops = bench.runtime.calls();
        stops.retain(|call| call.starts_with("stop"));
        stops.sort();
        assert_eq!(
            stops,
            ["stop claim-0 600", "stop member-0 600", "stop worker-0 30"]
        );
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_recovery_makes_a_pod_wait_for_a_shared_path() {
    let data = tempfile::tempdir().unwrap();
    let elsewhere = tempfile::tempdir().unwrap();
    let same = with_host_path("new", data.path());
    let mut read_only = same.clone();
    read_only["spec"]["containers"][0]["volumeMounts"][0]["readOnly"] = json!(true);
    let mut other_namespace = same.clone();
    other_namespace["metadata"]["namespace"] = json!("other");

    // The cluster that removes the old pod, the new pod, and whether that waits.
    for (cluster_id, new, waits) in [
        ("recovered", same.clone(), true),
        ("first", same, false),
        ("recovered", read_only, false),
        ("recovered", other_namespace, false),
        ("recovered", with_host_path("new", elsewhere.path()), false),
    ] {
        let mut bench = Bench::running(&[with_host_path("old", data.path())]).await;
        bench.runtime.obeys_after(20);
        bench.cluster_id = cluster_id;
        bench.snapshot(std::slice::from_ref(&new));
        bench.run(15).await;
        assert_eq!(bench.has_called("create new"), !waits, "{cluster_id} {new}");
        assert_eq!(
            bench
                .waits_for("new")
                .contains("may write to the host path"),
            waits
        );

        bench.run(10).await;
        assert_eq!(bench.state("new"), "Running");
    }
}

#[tokio::test(start_paused = true)]
async fn the_printed_command_ends_the_wait_for_a_container_that_the_runtime_cannot_stop() {
    for is_deleted_by_force in [true, false] {
        let mut old = database("old", "old", "exclusive");
        old["spec"]["terminationGracePeriodSeconds"] = json!(20);
        let mut bench = Bench::running(std::slice::from_ref(&old)).await;
        bench.runtime.hang("old-0");
        if is_deleted_by_force {
            bench.node.remove("old");
        } else {
            old["metadata"]["deletionTimestamp"] = json!("1970-01-01T00:00:23Z");
            bench.node.assign(&old, 2);
        }

        let new = database("new", "new", "exclusive");
        bench.node.assign(&new, 3);
        bench.run(10).await;
        let message = bench.waits_for("new");
        assert!(message.contains("until its grace period ends"), "{message}");

        bench.run(60).await;
        let message = bench.waits_for("new");
        assert!(message.contains("its grace period is over"), "{message}");
        assert!(
            message.ends_with("reckon.dev/stop-waiting=new"),
            "{message}"
        );

        // A healthy runtime would end the old container in this time.
        bench.node.assign(&released(new), 4);
        bench.run(8).await;
        assert!(bench.has_called("stop old-0 0"));
        assert!(!bench.has_called("create new"));

        bench.run(5).await;
        assert_eq!(bench.state("new"), "Running");
    }
}

#[tokio::test(start_paused = true)]
async fn the_annotation_takes_no_exclusive_claim_from_a_pod_that_is_meant_to_run() {
    let mut bench = Bench::running(&[database("old", "old", "exclusive")]).await;

    let new = released(database("new", "new", "exclusive"));
    bench.node.assign(&new, 2);
    bench.run(30).await;

    assert!(!bench.has_called("stop old") && !bench.has_called("create new"));
    assert!(
        bench
            .waits_for("new")
            .ends_with("kubectl delete -n d pod old")
    );
}
