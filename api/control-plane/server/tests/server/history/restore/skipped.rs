//! What is not made as it was: what would not be the same again, and what nobody would look after.

use super::{PODS, furnished, gone, items, map, newest, notes, pod, put, restore};
use crate::harness::{MAPS, server};
use serde_json::{Value, json};

fn left(done: &Value) -> Vec<String> {
    notes(&done["left"])
}

/// It went with them, and made again it would be nobody's for good.
#[tokio::test(flavor = "multi_thread")]
async fn what_belonged_to_a_pod_that_had_ended_does_not_come_back() {
    let server = server().await;
    furnished(&server, "default").await;
    for (name, phase) in [("done", "Succeeded"), ("runs", "Running")] {
        let owner = put(&server, PODS, pod(name, "i", "a")).await;
        let mut owned = map(&format!("of-{name}"), "1");
        owned["metadata"]["ownerReferences"] = json!([{
            "apiVersion": "v1", "kind": "Pod", "name": name, "uid": owner["metadata"]["uid"],
        }]);
        put(&server, MAPS, owned).await;
        let status = json!({"status": {"phase": phase}});
        let path = format!("{PODS}/{name}/status");
        assert_eq!(server.json("PATCH", &path, status).await.0, 200);
    }
    let at = newest(&server).await;
    for name in ["done", "runs"] {
        let path = format!("{PODS}/{name}");
        assert_eq!(server.json("DELETE", &path, json!({})).await.0, 200);
        gone(&server, &format!("{MAPS}/of-{name}")).await;
    }
    let asked = json!({"at": at.to_string(), "namespace": "default"});
    let done = restore(&server, asked).await;
    let back = ["created configmaps/of-runs", "created pods/runs"];
    assert_eq!(items(&done), back, "{done}");
    assert_eq!(done["left"], json!([]));
    // A named object returns without its owner.
    let asked = json!({"at": at.to_string(), "namespace": "default", "resource": "configmaps", "name": "of-done"});
    let done = restore(&server, asked).await;
    assert_eq!(items(&done), ["created configmaps/of-done"]);
    let owners = super::field(
        &server,
        &format!("{MAPS}/of-done"),
        "/metadata/ownerReferences",
    )
    .await;
    assert!(owners.is_null(), "{owners}");
}

/// There were none yet at the first revisions.
#[tokio::test(flavor = "multi_thread")]
async fn the_first_namespaces_stay() {
    let server = server().await;
    let shop = json!({"metadata": {"name": "shop"}});
    put(&server, "/api/v1/namespaces", shop).await;
    let shown = restore(&server, json!({"at": "1", "dryRun": true})).await;
    let mut namespaces = items(&shown);
    namespaces.retain(|item| item.contains(" namespaces/"));
    assert_eq!(namespaces, ["deleted namespaces/shop"], "{shown}");
    let asked = json!({"at": "1", "resource": "namespaces", "name": "default"});
    let done = restore(&server, asked).await;
    let why = "namespaces/default: the object is built in, and a restore never deletes it";
    assert_eq!((items(&done), left(&done)), (vec![], vec![why.to_owned()]));
}
