//! Admission webhooks. `wiring/write_path/webhooks.rs` has those of controllers' writes, and `wiring/agent_reports.rs` those of agents'.

mod failures;
mod mutation;
mod requests;
mod retries;

use crate::harness::webhook::{
    MUTATING, Mock, VALIDATING, add, allow, deny, on, unreachable, when, with,
};
use crate::harness::{MAPS, Server, map, server};
use serde_json::{Value, json};
use std::time::Duration;
use types::json::{items, text};

const PODS: &str = "/api/v1/namespaces/default/pods";

/// No scheduler takes it, so only the test changes it.
fn pod(metadata: Value) -> Value {
    json!({"metadata": metadata, "spec": {"schedulerName": "none", "containers": [{"name": "main", "image": "app"}]}})
}

async fn ok(server: &Server, method: &str, path: &str, body: Value) -> Value {
    let (code, answer) = server.json(method, path, body).await;
    assert!(code < 300, "{method} {path}: {answer}");
    answer
}

async fn wait_for(server: &Server, path: &str, is_done: fn(&Value) -> bool) -> Value {
    let mut last = Value::Null;
    for _ in 0..1_000 {
        (_, last) = server.get(path).await;
        if is_done(&last) {
            return last;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    panic!("timed out waiting for {path}: {last}");
}
