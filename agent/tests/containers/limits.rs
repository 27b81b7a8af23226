//! Storage limits, which evict a pod, and limits on the pod as a whole.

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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn limits_are_enforced() {
    with_node(async |node| {
        let within = node.server.create("within", writer("/v/f", "5Mi", "5Mi"));
        node.server.until(&within, "running", is_running).await;
        let mut rows = vec![
            ("volume", writer("/v/f", "1Gi", "1Mi"), "Usage of EmptyDir volume \"v\" exceeds the limit \"1Mi\"."),
            ("total", writer("/v/f", "1Mi", "1Gi"), "Pod ephemeral local storage usage exceeds the total limit of containers, 1048576 bytes."),
        ];
        // With the native snapshotter, what is written before the first measurement does not count.
        if std::fs::read_to_string(node.data("containerd/config.toml")).unwrap().contains("\"overlayfs\"") {
            rows.push(("layer", writer("/tmp/f", "1Mi", "1Gi"), "Container c exceeded its local ephemeral storage limit \"1Mi\"."));
        }
        for (name, spec, _) in &rows {
            node.server.create(name, spec.clone());
        }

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
        }
        assert!(is_running(&node.server.status(&within)));
    })
    .await;
}
