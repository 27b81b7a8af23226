//! Storage limits, which evict a pod, limits on the pod as a whole, and the cgroups of QoS classes.

use std::path::Path;

use agent::network::cni::Names;
use serde_json::{Value, json};

use crate::node::{eventually, with_node};
use crate::{container, is_running};

/// A pod that writes 4 MiB to `file`.
fn writer(file: &str, container_limit: &str, volume_limit: &str) -> Value {
    let mut writer = container(
        "c",
        &format!("dd if=/dev/zero of={file} bs=1M count=4; exec sleep 1000"),
    );
    writer["resources"] = json!({"limits": {"ephemeral-storage": container_limit}});
    writer["volumeMounts"] = json!([{"name": "v", "mountPath": "/v"}]);
    json!({
        "containers": [writer], "terminationGracePeriodSeconds": 0,
        "volumes": [{"name": "v", "emptyDir": {"sizeLimit": volume_limit}}],
    })
}

/// A file of a cgroup below the node's, under either cgroup version.
fn cgroup_file(cgroup: &str, controller: &str, v1: &str, v2: &str) -> Option<String> {
    let root = Names::derive(&format!("test-{}", std::process::id()), "node-1").cgroup_parent();
    let file = if Path::new("/sys/fs/cgroup/cgroup.controllers").exists() {
        format!("/sys/fs/cgroup{root}/{cgroup}/{v2}")
    } else {
        format!("/sys/fs/cgroup/{controller}{root}/{cgroup}/{v1}")
    };
    let text = std::fs::read_to_string(file).ok()?;
    text.split_whitespace().next().map(str::to_owned)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "system"]
async fn limits_are_enforced() {
    with_node(async |node| {
        let within = node.server.create("within", writer("/v/f", "5Mi", "5Mi"));
        node.server.until(&within, "running", is_running).await;
        let mut rows = vec![
            ("volume", writer("/v/f", "1Gi", "1Mi"), "Usage of EmptyDir volume \"v\" exceeds the limit \"1Mi\". "),
            ("total", writer("/v/f", "1Mi", "1Gi"), "Pod ephemeral local storage usage exceeds the total limit of containers 1Mi. "),
        ];
        // With the native snapshotter, what is written before the first measurement does not count.
        if std::fs::read_to_string(node.data("containerd/config.toml")).unwrap().contains("\"overlayfs\"") {
            // The second container keeps the pod as a whole within its limit.
            let (mut spec, mut idle) = (writer("/tmp/f", "1Mi", "1Gi"), container("idle", "exec sleep 1000"));
            idle["resources"] = json!({"limits": {"ephemeral-storage": "1Gi"}});
            spec["containers"].as_array_mut().unwrap().push(idle);
            rows.push(("layer", spec, "Container c exceeded its local ephemeral storage limit \"1Mi\". "));
        }
        for (name, spec, _) in &rows {
            node.server.create(name, spec.clone());
        }

        let mut burstable = container("c", "exec sleep 1000");
        burstable["resources"] = json!({"requests": {"cpu": "250m"}, "limits": {"cpu": "500m", "memory": "40Mi"}});
        let spec = json!({"containers": [burstable], "overhead": {"cpu": "250m", "memory": "8Mi"}, "terminationGracePeriodSeconds": 0});
        let uid = node.server.create("burstable", spec);
        node.server.until(&uid, "running", is_running).await;
        let cgroup = format!("burstable/pod{uid}");
        assert_eq!(cgroup_file(&cgroup, "memory", "memory.limit_in_bytes", "memory.max").unwrap(), (48 << 20).to_string());
        assert_eq!(cgroup_file(&cgroup, "cpu", "cpu.cfs_quota_us", "cpu.max").unwrap(), "75000");
        let pids = |uid: &str| cgroup_file(&format!("besteffort/pod{uid}"), "pids", "pids.max", "pids.max");
        assert_ne!(pids(&within).unwrap(), "max");
        eventually("the class weighs as much as its requests", async || {
            matches!(cgroup_file("burstable", "cpu", "cpu.shares", "cpu.weight").as_deref(), Some("512" | "20"))
        })
        .await;

        let hungry = container("c", "exec dd if=/dev/zero of=/dev/null bs=200M count=1");
        let limits = json!({"limits": {"memory": "48Mi", "cpu": "500m"}});
        node.run_once("pod-level", json!({"resources": limits, "containers": [hungry]}));
        let failed = |status: &Value| status["phase"] == "Failed";
        let status = node.server.until("pod-level-uid", "killed", failed).await;
        assert_eq!(status["containerStatuses"][0]["state"]["terminated"]["exitCode"], 137);

        for (name, _, message) in rows {
            let uid = format!("{name}-uid");
            let status = node.server.until(&uid, "evicted", failed).await;
            assert_eq!((&status["reason"], &status["message"]), (&json!("Evicted"), &json!(message)));
            node.event(name, "Evicted", message).await;
            eventually("the files are removed", async || !node.data("pods").join(&uid).exists()).await;
            eventually("the cgroup is removed", async || pids(&uid).is_none()).await;
        }
        assert!(is_running(&node.server.status(&within)));
    })
    .await;
}
