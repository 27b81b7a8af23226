//! A kind that is registered at run time takes part in a restore through its own hooks.

use super::{furnished, items, newest, put, restore};
use crate::harness::{Server, server};
use kinds::kind::{Resource, Strategy, Version};
use kinds::restore::RestoreHooks;
use schema::SchemaSet;
use serde_json::{Value, json};
use std::sync::Arc;
use types::json::take_from;

const TASKS: &str = "/apis/example.com/v1/namespaces/default/tasks";

/// `spec.worker` is assigned by the cluster, and the command `done` marks a finished task.
#[derive(Debug)]
struct Task;

impl Strategy for Task {
    fn restore(&self) -> &dyn RestoreHooks {
        self
    }
}

impl RestoreHooks for Task {
    fn keep_assigned(&self, current: &Value, restored: &mut Value) {
        take_from(&current["spec"], &mut restored["spec"], "worker");
    }

    fn prepare_recreate(&self, task: &mut Value) {
        task["spec"]["worker"] = json!("unassigned");
    }

    fn has_completed(&self, task: &Value) -> bool {
        task["spec"]["command"] == "done"
    }

    fn is_permanent(&self, name: &str) -> bool {
        name == "builtin"
    }
}

async fn server_with_tasks() -> Server {
    let server = server().await;
    furnished(&server, "default").await;
    let fields = json!({"command": {"type": "string"}, "worker": {"type": "string"}});
    let openapi =
        json!({"type": "object", "properties": {"spec": {"type": "object", "properties": fields}}});
    let schemas = SchemaSet::from_openapi("example.com", "v1", "Task", &openapi).unwrap();
    let tasks = Resource {
        strategy: Arc::new(Task),
        ..Resource::new(
            "example.com",
            "Task",
            "tasks",
            vec![Version::new("v1", schemas)],
        )
    };
    let revision = newest(&server).await;
    server.api.catalogs().register(revision, tasks).unwrap();
    server
}

fn task(name: &str, command: &str, worker: &str) -> Value {
    json!({"apiVersion": "example.com/v1", "kind": "Task", "metadata": {"name": name}, "spec": {"command": command, "worker": worker}})
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_uses_the_hooks_of_a_registered_kind() {
    let server = server_with_tasks().await;
    for (name, command) in [("changed", "old"), ("deleted", "old"), ("finished", "done")] {
        put(&server, TASKS, task(name, command, "w1")).await;
    }
    let at = newest(&server).await;
    let changed = task("changed", "new", "w2");
    let (code, answer) = server
        .json(
            "PATCH",
            &format!("{TASKS}/changed"),
            json!({"spec": changed["spec"]}),
        )
        .await;
    assert_eq!(code, 200, "{answer}");
    for name in ["deleted", "finished"] {
        let path = format!("{TASKS}/{name}");
        assert_eq!(server.json("DELETE", &path, json!({})).await.0, 200);
    }
    for name in ["builtin", "newer"] {
        put(&server, TASKS, task(name, "new", "w2")).await;
    }

    let done = restore(
        &server,
        json!({"at": at.to_string(), "namespace": "default"}),
    )
    .await;
    let expected = [
        "created example.com/tasks/deleted",
        "deleted example.com/tasks/newer",
        "updated example.com/tasks/changed",
    ];
    assert_eq!(items(&done), expected, "{done}");
    let (_, list) = server.get(TASKS).await;
    let tasks = list["items"].as_array().unwrap().iter();
    let tasks: Value = tasks
        .map(|task| {
            json!([
                task["metadata"]["name"],
                task["spec"]["command"],
                task["spec"]["worker"]
            ])
        })
        .collect();
    let expected = json!([
        ["builtin", "new", "w2"],
        ["changed", "old", "w2"],
        ["deleted", "old", "unassigned"]
    ]);
    assert_eq!(tasks, expected);
}
