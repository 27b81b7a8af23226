//! Finalizers, grace periods and the garbage collector, through the API and with the real controllers.

use crate::harness::{MAPS, Server, server};
use crate::history::restore::{furnished, gone, map, put};
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::sleep;
use types::json::{items, text};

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
async fn a_write_answers_with_a_revision_that_lists_and_watches_honour() {
    const PODS: &str = "/api/v1/namespaces/default/pods";
    let server = server().await;
    furnished(&server, "default").await;
    put(&server, "/api/v1/nodes", json!({"metadata": {"name": "n"}})).await;
    put(&server, MAPS, map("plain", "1")).await;
    put(
        &server,
        MAPS,
        json!({"metadata": {"name": "held", "finalizers": ["example.com/hold"]}}),
    )
    .await;
    send(&server, "DELETE", &format!("{MAPS}/held"), json!({})).await;
    let spec = json!({"schedulerName": "none", "containers": [{"name": "c", "image": "i"}]});
    for name in ["bound", "unbound"] {
        put(
            &server,
            PODS,
            json!({"metadata": {"name": name}, "spec": spec}),
        )
        .await;
    }

    let release = json!({"metadata": {"finalizers": null}});
    let binding = json!({"metadata": {"name": "bound"}, "target": {"name": "n"}});
    let eviction = |name: &str| json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}});
    // method, list, name, subresource, body, the watch event of the write
    let rows = [
        ("DELETE", MAPS, "plain", "", json!({}), "DELETED"),
        ("PATCH", MAPS, "held", "", release, "DELETED"),
        ("POST", PODS, "bound", "/binding", binding, "MODIFIED"),
        (
            "POST",
            PODS,
            "bound",
            "/eviction",
            eviction("bound"),
            "MODIFIED",
        ),
        (
            "POST",
            PODS,
            "unbound",
            "/eviction",
            eviction("unbound"),
            "DELETED",
        ),
    ];
    let version = |object: &Value| text(&object["metadata"]["resourceVersion"]).to_owned();
    for (method, list, name, subresource, body, event) in rows {
        let path = format!("{list}/{name}{subresource}");
        let before = version(&server.get(&format!("{list}/{name}")).await.1);
        // A deletion with a body takes no option from the query.
        let dry_body = match method {
            "DELETE" => json!({"dryRun": ["All"]}),
            _ => body.clone(),
        };
        let dry = send(&server, method, &format!("{path}?dryRun=All"), dry_body).await;
        assert_eq!(version(&dry), before, "{path}: {dry}");
        let after = version(&send(&server, method, &path, body).await);

        let from = format!("{list}?fieldSelector=metadata.name%3D{name}&resourceVersion=");
        let exact = format!("{from}{after}&resourceVersionMatch=Exact");
        let (code, listed) = server.get(&exact).await;
        let expected = Vec::from_iter((event == "MODIFIED").then(|| after.clone()));
        let found = Vec::from_iter(items(&listed["items"]).iter().map(version));
        assert_eq!((code, found), (200, expected), "{path}");

        let watch = async |start: &str| {
            let (code, body) = server
                .get(&format!("{from}{start}&watch=1&timeoutSeconds=1"))
                .await;
            assert_eq!(code, 200, "{path}: {body}");
            match body {
                Value::String(lines) => lines
                    .lines()
                    .map(|line| serde_json::from_str(line).unwrap())
                    .collect(),
                Value::Null => Vec::new(),
                one => vec![one],
            }
        };
        let events = watch(&before).await;
        let last = events.last().unwrap();
        assert_eq!(
            (text(&last["type"]), &version(&last["object"])),
            (event, &after),
            "{path}"
        );
        assert_eq!(watch(&after).await, [] as [Value; 0], "{path}");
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
