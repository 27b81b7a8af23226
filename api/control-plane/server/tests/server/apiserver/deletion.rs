//! Finalizers, grace periods and the garbage collector, through the API and with the real controllers.

use crate::harness::{MAPS, Server, server};
use crate::history::restore::{furnished, gone, map, put};
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::sleep;

async fn send(server: &Server, method: &str, path: &str, body: Value) -> Value {
    let (code, answer) = server.json(method, path, body).await;
    assert!(code < 300, "{method} {path}: {answer}");
    answer
}

#[tokio::test(start_paused = true)]
async fn the_collector_deletes_only_what_has_no_owner_left() {
    let server = server().await;
    put(
        &server,
        "/api/v1/namespaces",
        json!({"metadata": {"name": "other"}}),
    )
    .await;
    let owner = async |name: &str| {
        let uid = put(&server, MAPS, map(name, "1")).await["metadata"]["uid"].take();
        json!({"apiVersion": "v1", "kind": "ConfigMap", "name": name, "uid": uid, "blockOwnerDeletion": true})
    };
    let (first, second) = (owner("first").await, owner("second").await);

    // An owner in another namespace counts as absent.
    let other = "/api/v1/namespaces/other/configmaps";
    for (list, name, owners) in [
        (MAPS, "child", json!([first])),
        (MAPS, "shared", json!([first, second])),
        (other, "stray", json!([first])),
    ] {
        put(
            &server,
            list,
            json!({"metadata": {"name": name, "ownerReferences": owners}}),
        )
        .await;
    }
    gone(&server, &format!("{other}/stray")).await;

    let path = format!("{MAPS}/second");
    send(
        &server,
        "DELETE",
        &path,
        json!({"propagationPolicy": "Foreground"}),
    )
    .await;
    gone(&server, &path).await;
    sleep(Duration::from_secs(30)).await;
    for name in ["child", "shared"] {
        let (_, found) = server.get(&format!("{MAPS}/{name}")).await;
        assert_eq!(
            found["metadata"]["ownerReferences"],
            json!([first]),
            "{found}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_pod_goes_with_its_last_finalizer_after_the_deadline() {
    let server = server().await;
    furnished(&server, "default").await;
    put(&server, "/api/v1/nodes", json!({"metadata": {"name": "n"}})).await;
    let spec = json!({"nodeName": "n", "terminationGracePeriodSeconds": 1, "containers": [{"name": "c", "image": "i"}]});
    let pod = json!({"metadata": {"name": "p", "finalizers": ["example.com/hold"]}, "spec": spec});
    put(&server, "/api/v1/namespaces/default/pods", pod).await;

    let path = "/api/v1/namespaces/default/pods/p";
    send(&server, "DELETE", path, json!({})).await;
    sleep(Duration::from_secs(2)).await;
    send(&server, "DELETE", path, json!({"gracePeriodSeconds": 0})).await;
    assert_eq!(
        server.get(path).await.1["metadata"]["deletionGracePeriodSeconds"],
        0
    );

    send(
        &server,
        "PATCH",
        path,
        json!({"metadata": {"finalizers": null}}),
    )
    .await;
    assert_eq!(server.get(path).await.0, 404);
}
