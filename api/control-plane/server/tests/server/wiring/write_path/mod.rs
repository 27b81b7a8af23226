//! Clients, controllers, agents and bootstrap all go through one write path.

mod contention;
mod same_admission;
mod webhooks;

use crate::harness::Server;
use serde_json::{Value, json};
use std::time::Duration;

const PODS: &str = "/api/v1/namespaces/default/pods";
const REPLICA_SETS: &str = "/apis/apps/v1/namespaces/default/replicasets";

/// A pod spec with one container, and these fields.
fn pod_spec(fields: &Value) -> Value {
    let mut spec = json!({"containers": [{"name": "main", "image": "app"}]});
    for (field, value) in fields.as_object().unwrap() {
        spec[field] = value.clone();
    }
    spec
}

fn pod(name: &str, spec: &Value) -> Value {
    json!({"kind": "Pod", "apiVersion": "v1", "metadata": {"name": name}, "spec": spec})
}

/// Its pods have the label `app=NAME`.
fn replica_set(name: &str, replicas: u32, spec: &Value) -> Value {
    let labels = json!({"app": name});
    json!({
        "kind": "ReplicaSet", "apiVersion": "apps/v1", "metadata": {"name": name},
        "spec": {"replicas": replicas, "selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": spec}},
    })
}

async fn create(server: &Server, path: &str, object: Value) -> Value {
    let (code, created) = server.json("POST", path, object).await;
    assert_eq!(code, 201, "{created}");
    created
}

/// Polls until `pick` finds something in the answer.
async fn wait_for(server: &Server, path: &str, pick: impl Fn(&Value) -> Option<Value>) -> Value {
    let mut last = Value::Null;
    for _ in 0..1_000 {
        (_, last) = server.get(path).await;
        if let Some(found) = pick(&last) {
            return found;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    panic!("timed out waiting for {path}: {last}");
}

/// Waits until the ReplicaSet has exactly `count` pods, and returns them.
async fn pods_of(server: &Server, name: &str, count: usize) -> Value {
    let path = format!("{PODS}?labelSelector=app%3D{name}");
    let has_count = |items: &Value| items.as_array().unwrap().len() == count;
    wait_for(server, &path, |list| {
        Some(list["items"].clone()).filter(has_count)
    })
    .await
}

/// Waits for the ReplicaSet's condition ReplicaFailure, and returns its message.
async fn replica_failure(server: &Server, name: &str) -> String {
    let condition = wait_for(server, &format!("{REPLICA_SETS}/{name}"), |set| {
        types::conditions::find(&set["status"], "ReplicaFailure").cloned()
    })
    .await;
    assert_eq!(
        (&condition["status"], &condition["reason"]),
        (&json!("True"), &json!("FailedCreate"))
    );
    condition["message"].as_str().unwrap().to_owned()
}
