//! The modes and owners in volumes, stop signals, and the resize of a volume in memory.

use agent::StopMode;
use nix::sys::statvfs::statvfs;
use serde_json::{Value, json};
use types::conditions::find;

use crate::node::{Node, with_node};
use crate::{container, is_ready, is_running};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "system"]
async fn full_modes_owners_stop_signals_and_volume_resizes_take_effect() {
    with_node(async |node| {
        volumes_get_their_modes_and_owners(node).await;
        a_stop_signal_is_sent_or_the_pod_says_so(node).await;
        a_volume_in_memory_is_resized(node).await;
    })
    .await;
}

async fn volumes_get_their_modes_and_owners(node: &mut Node) {
    let secret = json!({"data": {"k": "dg=="}});
    node.server.object("secrets", "s", Some(secret));
    let items = json!([{"key": "k", "path": "a"}, {"key": "k", "path": "b", "user": 8}]);
    let volumes = json!([
        {"name": "disk", "emptyDir": {"mode": 0o705}},
        {"name": "fast", "emptyDir": {"mode": 0o1750, "medium": "Memory"}},
        {"name": "keys", "secret": {"secretName": "s", "items": items, "defaultUser": 7, "defaultMode": 0o400}},
    ]);
    let script = "stat -Lc '%a %u:%g' /disk /fast /keys/a /keys/b; cat /keys/a; cat /keys/b 2>/dev/null || echo -";
    let mut reader = container("c", script);
    let mount = |name: &str| json!({"name": name, "mountPath": format!("/{name}")});
    reader["volumeMounts"] = json!(["disk", "fast", "keys"].map(mount));

    for (name, group, expected) in [
        ("owner", None, "705 0:0\n1750 0:0\n400 7:0\n400 8:0\nv-"),
        ("group", Some(9), "2775 0:9\n3770 0:9\n440 7:9\n440 8:9\nvv"),
    ] {
        let context = json!({"runAsUser": 7, "runAsGroup": 7, "fsGroup": group});
        let spec = json!({"containers": [reader], "volumes": volumes, "securityContext": context});
        node.run_once(name, spec);
        assert_eq!(node.output(name).await.trim_end(), expected);
    }
}

/// The outcome depends on the runtime's version, and must agree with what the pod says.
async fn a_stop_signal_is_sent_or_the_pod_says_so(node: &Node) {
    let script = "trap 'exit 10' USR1; trap 'exit 15' TERM; touch /tmp/ready; while true; do sleep 0.1; done";
    let mut trapper = container("c", script);
    trapper["lifecycle"] = json!({"stopSignal": "SIGUSR1"});
    trapper["readinessProbe"] =
        json!({"exec": {"command": ["cat", "/tmp/ready"]}, "periodSeconds": 1});
    let uid = node
        .server
        .create("signal", json!({"containers": [trapper]}));
    let status = node.server.until(&uid, "ready", is_ready).await;
    let is_taken = status["containerStatuses"][0]["stopSignal"] == "SIGUSR1";

    node.server
        .change(&uid, |spec| spec["activeDeadlineSeconds"] = json!(1));
    let failed = |status: &Value| status["phase"] == "Failed";
    let status = node.server.until(&uid, "stopped", failed).await;
    let exit_code = &status["containerStatuses"][0]["state"]["terminated"]["exitCode"];
    if is_taken {
        assert_eq!(exit_code, 10);
        let events = node.server.events(&uid).join("\n");
        assert!(!events.contains("StopSignalIgnored"), "{events}");
    } else {
        assert_eq!(exit_code, 15);
        node.event(
            "signal",
            "StopSignalIgnored",
            "stopSignal SIGUSR1 is not applied",
        )
        .await;
    }
}

async fn a_volume_in_memory_is_resized(node: &mut Node) {
    const UID: &str = "resized-uid";

    let mut idle = container("c", "exec sleep 1000");
    idle["resources"] = json!({"limits": {"memory": "32Mi"}});
    idle["volumeMounts"] = json!([{"name": "v", "mountPath": "/v"}]);
    let volumes = json!([{"name": "v", "emptyDir": {"medium": "Memory", "sizeLimit": "4Mi"}}]);
    node.server
        .create("resized", json!({"containers": [idle], "volumes": volumes}));
    node.server.until(UID, "running", is_running).await;

    let dir = node.data(format!("pods/{UID}/volumes/v"));
    let mebibytes = || {
        let stats = statvfs(&dir).unwrap();
        (stats.blocks() * stats.fragment_size()) >> 20
    };
    let resize = |node: &Node, size_limit: Option<&str>, memory: &str| {
        node.server.change(UID, |spec| {
            spec["volumes"][0]["emptyDir"]["sizeLimit"] = json!(size_limit);
            spec["containers"][0]["resources"]["limits"]["memory"] = json!(memory);
        })
    };
    let progress = |status: &Value| {
        find(status, "PodResizeInProgress")
            .cloned()
            .unwrap_or_default()
    };
    let completed = async |node: &Node, generation: i64| {
        let is_done = |status: &Value| {
            status["observedGeneration"] == generation && progress(status).is_null()
        };
        node.server.until(UID, "resized", is_done).await
    };

    // The memory limit caps the size, with or without a `sizeLimit`.
    for (size_limit, memory, expected) in [
        (Some("8Mi"), "32Mi", 8),
        (Some("64Mi"), "32Mi", 32),
        (None, "48Mi", 48),
        (None, "24Mi", 24),
    ] {
        completed(node, resize(node, size_limit, memory)).await;
        assert_eq!(mebibytes(), expected);
    }

    std::fs::write(dir.join("file"), vec![1; 3 << 20]).unwrap();
    resize(node, Some("2Mi"), "24Mi");
    let has_failed = |status: &Value| progress(status)["reason"] == "Error";
    let status = node.server.until(UID, "refused", has_failed).await;
    assert_eq!(
        progress(&status)["message"],
        "failed to resize volume v: its files take 3145728 bytes, more than the new size of 2097152"
    );
    assert_eq!(mebibytes(), 24);
    completed(node, resize(node, Some("3Mi"), "24Mi")).await;
    assert_eq!(mebibytes(), 3);

    node.stop(StopMode::LeavePods).await;
    let generation = resize(node, Some("6Mi"), "24Mi");
    node.start().await;
    let status = completed(node, generation).await;
    assert_eq!(mebibytes(), 6);
    assert_eq!(status["containerStatuses"][0]["restartCount"], 0);
    assert_eq!(std::fs::metadata(dir.join("file")).unwrap().len(), 3 << 20);
}
