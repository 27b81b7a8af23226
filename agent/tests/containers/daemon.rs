//! The agent's containerd: restart after a change of configuration, stale state, readiness, OOM scores and compressed archives.

use std::fs;
use std::io::Write;

use agent::StopMode;
use agent::runtime::images;
use serde_json::{Value, json};

use crate::node::{Node, eventually, with_node};
use crate::{container, get, is_ready};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "system"]
async fn containerd_is_managed() {
    with_node(async |node| {
        compressed_archives_are_imported(node).await;
        the_node_is_ready_only_with_the_runtime_network(node).await;
        a_changed_configuration_restarts_only_the_daemon(node).await;
        state_without_containers_is_cleared(node).await;
    })
    .await;
}

fn pid(node: &Node) -> String {
    let text = fs::read_to_string(node.data("containerd/containerd.pid")).unwrap();
    text.split(' ').next().unwrap().to_owned()
}

async fn compressed_archives_are_imported(node: &mut Node) {
    let image = images::busybox_image("reckon.local/compressed:1", "gz").unwrap();
    let (plain, compressed) = (node.root.join("plain.tar"), node.root.join("image.tar.gz"));
    images::build_archive(&image, &plain).unwrap();
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(&fs::read(plain).unwrap()).unwrap();
    fs::write(&compressed, encoder.finish().unwrap()).unwrap();
    fs::rename(compressed, node.root.join("images/image.tar.gz")).unwrap();
    let mut container = container("c", "cat /www/version /proc/self/oom_score_adj");
    container["image"] = json!(image.reference);
    node.run_once(
        "compressed",
        json!({"priorityClassName": "system-node-critical", "containers": [container]}),
    );

    // The agent runs in this process. Without CAP_SYS_RESOURCE, nothing can get a lower score than it has.
    let score = |pid: &str| fs::read_to_string(format!("/proc/{pid}/oom_score_adj")).unwrap();
    let own = score("self");
    assert_eq!(score(&pid(node)), own);
    let expected = if own == "-999\n" { "-997\n" } else { &own };
    assert_eq!(node.output("compressed").await, format!("gz\n{expected}"));
}

fn ready_condition(node: &Node) -> Value {
    let object = node.server.node();
    let mut conditions = object["status"]["conditions"].as_array().unwrap().iter();
    conditions
        .find(|condition| condition["type"] == "Ready")
        .unwrap()
        .clone()
}

async fn the_node_is_ready_only_with_the_runtime_network(node: &mut Node) {
    eventually("the node is ready", async || {
        ready_condition(node)["status"] == "True"
    })
    .await;
    let config: toml::Table = fs::read_to_string(node.data("containerd/config.toml"))
        .unwrap()
        .parse()
        .unwrap();
    let mut plugins = config["plugins"].as_table().unwrap().values();
    let dir = plugins
        .find_map(|plugin| plugin.get("cni")?["conf_dir"].as_str())
        .unwrap();
    let mut files = fs::read_dir(dir)
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let file = files
        .find(|file| file.extension().is_some_and(|end| end == "conflist"))
        .unwrap();
    let content = fs::read(&file).unwrap();
    fs::remove_file(&file).unwrap();
    eventually("the node is not ready", async || {
        ready_condition(node)["status"] == "False"
    })
    .await;
    let message = ready_condition(node)["message"].to_string();
    assert!(message.contains("NetworkReady=false"), "{message}");
    fs::write(&file, content).unwrap();
    eventually("the node is ready again", async || {
        ready_condition(node)["status"] == "True"
    })
    .await;
}

async fn a_changed_configuration_restarts_only_the_daemon(node: &mut Node) {
    let secret = |value: &str| Some(json!({"data": {"k": value}}));
    node.server.object("secrets", "s", secret("b2xk"));
    let mut web = container("c", "exec httpd -f -p 8080 -h /");
    web["volumeMounts"] = json!([{"name": "s", "mountPath": "/s"}]);
    web["readinessProbe"] = json!({"tcpSocket": {"port": 8080}, "periodSeconds": 1});
    let volumes = json!([{"name": "s", "secret": {"secretName": "s"}}]);
    let uid = node.server.create(
        "web",
        json!({"containers": [web], "volumes": volumes, "terminationGracePeriodSeconds": 0}),
    );
    let before = node.server.until(&uid, "ready", is_ready).await;
    let ip = before["podIP"].as_str().unwrap();

    let config = node.data("containerd/config.toml");
    let current = fs::read_to_string(&config).unwrap();
    let outdated = current.replace("config_path", "# config_path");
    for (text, restarts, encoded, value) in [
        (&current, false, "b25l", "one"),
        (&outdated, true, "dHdv", "two"),
    ] {
        let daemon = pid(node);
        node.stop(StopMode::LeavePods).await;
        fs::write(&config, text).unwrap();
        node.start().await;
        assert_eq!(pid(node) != daemon, restarts);
        assert_eq!(fs::read_to_string(&config).unwrap(), current);
        node.server.object("secrets", "s", secret(encoded));
        eventually("the Secret is updated", async || {
            get(ip, 8080, "/s/k").await == value
        })
        .await;
        assert_eq!(
            node.server.status(&uid)["containerStatuses"],
            before["containerStatuses"]
        );
    }
}

async fn state_without_containers_is_cleared(node: &mut Node) {
    let stale = node.data("containerd/state/stale");
    fs::write(&stale, "").unwrap();
    for name in ["web-uid", "compressed-uid"] {
        node.server.delete(name, 0);
        node.server.until_gone(name).await;
    }
    node.stop(StopMode::RemoveAll).await;
    assert!(stale.exists());
    node.start().await;
    assert!(!stale.exists());
}
