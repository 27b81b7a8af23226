//! An agent that moves to another server is sent only what has changed.

use agent_protocol::proto::agents_server::Agents;
use agent_protocol::proto::{ClusterUpdate, Held, WatchClusterRequest};
use futures::StreamExt;
use std::assert_matches;
use std::collections::BTreeMap;

use super::*;
use crate::harness::{cluster, map};

const MAPS: &str = "/api/v1/namespaces/default/configmaps";
const SERVICES: &str = "/api/v1/namespaces/default/services";

#[derive(Default)]
struct Snapshot {
    /// The tags of what was sent, by name.
    sent: BTreeMap<String, u64>,
    unchanged_pods: Vec<u64>,
}

async fn snapshot(server: &Server, hello: Hello) -> Snapshot {
    let mut agent = Agent::greet(server, hello).await.unwrap();
    let mut snapshot = Snapshot::default();
    loop {
        match agent.receive(Some).await {
            Down::PodAssigned(it) => {
                let (_, name, _) = identity(&serde_json::from_slice(&it.pod).unwrap());
                snapshot.sent.insert(name, it.tag);
            }
            Down::Object(it) => drop(snapshot.sent.insert(it.name, it.tag)),
            Down::SnapshotEnd(end) => {
                snapshot.unchanged_pods = end.unchanged_pods;
                return snapshot;
            }
            _ => {}
        }
    }
}

fn hello(server: &Server, second: u8, held: Option<Vec<u64>>) -> Hello {
    let time = format!("2020-01-01T00:00:0{second}Z");
    let ready = json!({"type": "Ready", "status": "True", "lastHeartbeatTime": time});
    Hello {
        node_name: "n".into(),
        node: json!({"status": {"conditions": [ready]}})
            .to_string()
            .into_bytes(),
        cluster_id: server.replica().view().cluster.to_string(),
        held: held.map(|tags| Held { tags }),
        ..Hello::default()
    }
}

async fn write(server: &Server, method: &str, path: &str, body: Value) {
    let (code, answer) = server.json(method, path, body).await;
    assert!(code < 300, "{answer}");
}

async fn create_reader(server: &Server, name: &str, config_map: &str) {
    let mut pod = pod(name, "n");
    pod["spec"]["automountServiceAccountToken"] = json!(false);
    pod["spec"]["volumes"] = json!([{"name": "v", "configMap": {"name": config_map}}]);
    write(server, "POST", PODS, pod).await;
}

#[tokio::test(start_paused = true)]
async fn a_resumed_snapshot_has_only_the_changes() {
    let servers = cluster(3).await;
    let first = &servers[0];
    let second = &servers[1];
    snapshot(first, hello(first, 1, None)).await;
    for (pod, config_map) in [("a", "same"), ("b", "edited"), ("c", "unused")] {
        write(first, "POST", MAPS, map(config_map, "1")).await;
        create_reader(first, pod, config_map).await;
    }
    let before = snapshot(first, hello(first, 1, None)).await.sent;
    write(first, "PUT", &format!("{MAPS}/edited"), map("edited", "2")).await;
    write(
        first,
        "DELETE",
        &format!("{PODS}/c"),
        json!({"gracePeriodSeconds": 0}),
    )
    .await;
    create_reader(first, "d", "unused").await;

    let resuming = hello(second, 2, Some(before.values().copied().collect()));
    let resumed = snapshot(second, resuming.clone()).await;
    assert_eq!(
        Vec::from_iter(resumed.sent.keys()),
        ["d", "edited", "unused"]
    );
    assert_eq!(resumed.unchanged_pods, [before["a"], before["b"]]);
    let (_, node) = second.get("/api/v1/nodes/n").await;
    assert_eq!(
        node["status"]["conditions"][0]["lastHeartbeatTime"],
        "2020-01-01T00:00:01Z"
    );

    let mut agent = Agent::greet(second, resuming.clone()).await.unwrap();
    agent
        .receive(|it| matches!(it, Down::SnapshotEnd(_)).then_some(()))
        .await;
    write(first, "PUT", &format!("{MAPS}/same"), map("same", "2")).await;
    assert_matches!(agent.receive(Some).await, Down::Object(it) if it.name == "same");

    // A recovery from one disk keeps the first half of the cluster's id.
    let mut recovered = resuming;
    recovered.cluster_id.replace_range(24.., "000000000000");
    let afresh = snapshot(second, recovered).await;
    assert_eq!(afresh.sent.len(), 6);
    assert!(afresh.unchanged_pods.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_node_that_was_taken_for_lost_is_ready_once_it_resumes() {
    let server = server().await;
    snapshot(&server, hello(&server, 1, None)).await;
    let lost = json!({"metadata": {"name": "n"}, "status": {"conditions": [{"type": "Ready", "status": "Unknown"}]}});
    write(&server, "PUT", "/api/v1/nodes/n/status", lost).await;
    snapshot(&server, hello(&server, 2, Some(Vec::new()))).await;
    let (_, node) = server.get("/api/v1/nodes/n").await;
    assert_eq!(node["status"]["conditions"][0]["status"], "True");
}

/// The node controller may have decided while the previous session was lost.
#[tokio::test(start_paused = true)]
async fn a_node_that_is_marked_as_lost_after_it_has_resumed_is_repaired() {
    let server = server().await;
    snapshot(&server, hello(&server, 1, None)).await;
    let resuming = hello(&server, 2, Some(Vec::new()));
    let agent = Agent::greet(&server, resuming).await.unwrap();
    let unknown = json!({"type": "Ready", "status": "Unknown", "reason": "NodeStatusUnknown"});
    let lost = json!({"metadata": {"name": "n"}, "status": {"conditions": [unknown]}});

    // The other writer never gives up, and is fought ever more slowly.
    let mut repairs = Vec::new();
    write(&server, "PUT", "/api/v1/nodes/n/status", lost.clone()).await;
    for beat in 1..=20 {
        sleep(Duration::from_secs(2)).await;
        agent.send(Up::Heartbeat(Default::default()));
        sleep(Duration::from_millis(100)).await;
        let (_, node) = server.get("/api/v1/nodes/n").await;
        if node["status"]["conditions"][0]["status"] == "True" {
            repairs.push(beat);
            write(&server, "PUT", "/api/v1/nodes/n/status", lost.clone()).await;
        }
    }
    assert_eq!(repairs, [1, 3, 7, 15]);
}

async fn network(server: &Server, held: Vec<u64>) -> ClusterUpdate {
    server.get(SERVICES).await;
    let mut request = tonic::Request::new(WatchClusterRequest {
        node_name: "n".into(),
        cluster_id: server.replica().view().cluster.to_string(),
        held,
        ..WatchClusterRequest::default()
    });
    request.extensions_mut().insert(AgentIdentity {
        common_name: "system:node:n".into(),
        organizations: vec!["system:nodes".into()],
    });
    let updates = server.hub().watch_cluster(request).await.unwrap();
    let mut update = updates.into_inner().next().await.unwrap().unwrap();
    update.objects.retain(|it| !it.name.starts_with("kube"));
    update
}

#[tokio::test(start_paused = true)]
async fn a_resumed_watch_of_the_network_has_only_the_changes() {
    let servers = cluster(3).await;
    let first = &servers[0];
    let service = |name| json!({"metadata": {"name": name}, "spec": {"ports": [{"port": 80}]}});
    snapshot(first, hello(first, 1, None)).await;
    write(first, "POST", SERVICES, service("same")).await;
    write(first, "POST", SERVICES, service("gone")).await;
    let whole = network(first, Vec::new()).await;
    assert!(!whole.is_resumed);
    let before = BTreeMap::from_iter(whole.objects.into_iter().map(|it| (it.name, it.tag)));
    assert_eq!(Vec::from_iter(before.keys()), ["gone", "n", "same"]);
    snapshot(first, hello(first, 2, None)).await;
    write(first, "DELETE", &format!("{SERVICES}/gone"), json!({})).await;
    write(first, "POST", SERVICES, service("new")).await;

    let resumed = network(&servers[1], before.values().copied().collect()).await;
    assert!(resumed.is_resumed && resumed.synced);
    assert_eq!(
        Vec::from_iter(resumed.objects.iter().map(|it| &it.name)),
        ["new"]
    );
    assert_eq!(resumed.outdated, [before["gone"]]);
}
