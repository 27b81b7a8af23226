//! What becomes of a deleted Node when the same agent process connects again. The simulation's scenarios run whole agents.

use super::*;

const NODE: &str = "/api/v1/nodes/n";

fn hello(server: &Server, is_reconnect: bool) -> Hello {
    let node = json!({"status": {"conditions": [{"type": "Ready", "status": "True"}]}});
    Hello {
        node_name: "n".into(),
        node: node.to_string().into_bytes(),
        cluster_id: server.replica().view().cluster.to_string(),
        is_reconnect,
        ..Hello::default()
    }
}

async fn write(server: &Server, method: &str, path: &str, body: Value) -> Value {
    let (code, answer) = server.json(method, path, body).await;
    assert!(code < 300, "{answer}");
    answer
}

/// A labelled Node with one pod of a DaemonSet, and with one other if `has_workload`.
async fn node_with_pods(server: &Server, has_workload: bool) -> Agent {
    let agent = Agent::greet(server, hello(server, false)).await.unwrap();
    let labelled = json!({"metadata": {"name": "n", "labels": {"pool": "db"}}});
    write(server, "PUT", NODE, labelled).await;

    let labels = json!({"app": "daemon"});
    let template = json!({"metadata": {"labels": labels}, "spec": pod("", "n")["spec"]});
    let daemons = json!({"metadata": {"name": "daemon"}, "spec": {"selector": {"matchLabels": labels}, "template": template}});
    write(
        server,
        "POST",
        "/apis/apps/v1/namespaces/default/daemonsets",
        daemons,
    )
    .await;
    wait_for(server, PODS, |pods| pods["items"] != json!([])).await;
    if has_workload {
        create_pod(server, "workload", "n").await;
    }
    agent
}

#[tokio::test(start_paused = true)]
async fn only_a_node_with_a_workload_returns_also_after_its_pods_were_collected() {
    for (has_workload, is_lost) in [(true, false), (true, true), (false, false), (false, true)] {
        let server = server().await;
        drop(node_with_pods(&server, has_workload).await);
        write(&server, "DELETE", NODE, json!({})).await;
        if is_lost {
            sleep(Duration::from_secs(60)).await;
            wait_for(&server, PODS, |pods| pods["items"] == json!([])).await;
        }

        let _agent = Agent::greet(&server, hello(&server, true)).await.unwrap();

        let (code, node) = server.get(NODE).await;
        let expected = if has_workload {
            (200, json!("db"))
        } else {
            (404, json!(null))
        };
        let found = (code, node["metadata"]["labels"]["pool"].clone());
        assert_eq!(found, expected, "workload {has_workload}, lost {is_lost}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_pods_of_a_node_that_stays_away_are_disrupted_with_their_grace_periods() {
    let server = server().await;
    drop(node_with_pods(&server, true).await);
    let cordoned = json!({"metadata": {"name": "n"}, "spec": {"unschedulable": true}});
    write(&server, "PUT", NODE, cordoned).await;
    write(&server, "DELETE", NODE, json!({})).await;

    let agent = Agent::greet(&server, hello(&server, true)).await.unwrap();
    for _ in 0..8 {
        agent.send(Up::Heartbeat(Default::default()));
        sleep(Duration::from_secs(5)).await;
    }
    let (_, spared) = server.get(&format!("{PODS}/workload")).await;
    assert_eq!(spared["metadata"].get("deletionTimestamp"), None);
    agent.send(Up::Heartbeat(Default::default()));

    let is_leaving = |pod: &Value| pod["metadata"]["deletionGracePeriodSeconds"] == 30;
    let pod = wait_for(&server, &format!("{PODS}/workload"), is_leaving).await;
    let disrupted = types::conditions::find(&pod["status"], "DisruptionTarget").unwrap();
    assert_eq!(disrupted["reason"], "DeletionByPodGC");
}
