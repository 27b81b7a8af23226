//! A different object has taken the name. It is updated if its immutable fields agree, and otherwise deleted and created again.

use super::*;
use crate::harness::MAPS;

fn sealed(text: &str) -> Value {
    let mut sealed = map("sealed", text);
    sealed["immutable"] = json!(true);
    sealed
}

#[tokio::test(flavor = "multi_thread")]
async fn objects_with_other_immutable_fields_are_replaced() {
    let server = server().await;
    furnished(&server, "default").await;
    // The collection, the past object, and the one that takes its name.
    let rows = [
        (PODS, pod("same", "i:1", "a"), pod("same", "i:1", "a")),
        (PODS, pod("image", "i:1", "a"), pod("image", "i:2", "a")),
        (PODS, pod("mode", "i:1", "a"), pod("mode", "i:1", "b")),
        (DEPLOYMENTS, deployment("old", 0), deployment("new", 0)),
        (MAPS, sealed("1"), sealed("2")),
    ];
    for (collection, past, _) in &rows {
        put(&server, collection, past.clone()).await;
    }
    let at = newest(&server).await.to_string();
    for (collection, _, later) in rows {
        let name = later["metadata"]["name"].as_str().unwrap();
        delete(&server, &format!("{collection}/{name}")).await;
        put(&server, collection, later).await;
    }

    let expected = [
        "created apps/deployments/web",
        "created configmaps/sealed",
        "created pods/mode",
        "deleted apps/deployments/web",
        "deleted configmaps/sealed",
        "deleted pods/mode",
        "updated pods/image",
    ];
    for dry_run in [true, false] {
        let asked = json!({"at": at, "namespace": "default", "dryRun": dry_run});
        let done = restore(&server, asked).await;
        assert_eq!(items(&done), expected, "{done}");
        assert_eq!(done["left"], json!([]));
    }
    for (path, field, value) in [
        (format!("{PODS}/image"), "/spec/containers/0/image", "i:1"),
        (
            format!("{PODS}/mode"),
            "/spec/containers/0/env/0/value",
            "a",
        ),
        (
            format!("{DEPLOYMENTS}/web"),
            "/spec/selector/matchLabels/app",
            "old",
        ),
        (format!("{MAPS}/sealed"), "/data/text", "1"),
    ] {
        let (_, object) = server.get(&path).await;
        assert_eq!(object.pointer(field), Some(&json!(value)), "{object}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn dependent_of_a_replaced_owner_gets_the_final_uid() {
    let server = server().await;
    furnished(&server, "default").await;
    let owner = put(&server, MAPS, sealed("1")).await;
    put(&server, MAPS, owned_by(&owner, false, map("owned", "1"))).await;
    let at = newest(&server).await.to_string();
    delete(&server, &format!("{MAPS}/sealed")).await;
    gone(&server, &format!("{MAPS}/owned")).await;
    put(&server, MAPS, sealed("2")).await;

    let done = restore(&server, json!({"at": at, "namespace": "default"})).await;
    assert_eq!(done["left"], json!([]), "{done}");
    let (_, owner) = server.get(&format!("{MAPS}/sealed")).await;
    let (_, owned) = server.get(&format!("{MAPS}/owned")).await;
    assert_eq!(owner["data"]["text"], "1");
    assert_eq!(
        owned["metadata"]["ownerReferences"][0]["uid"],
        owner["metadata"]["uid"]
    );
}

/// No agent runs here, so the bound pod stays terminating until the test removes it.
#[tokio::test(flavor = "multi_thread")]
async fn replacement_of_a_running_pod_is_finished_by_resuming() {
    let server = server().await;
    furnished(&server, "default").await;
    put(
        &server,
        "/api/v1/nodes",
        json!({"metadata": {"name": "n"}, "spec": {"unschedulable": true}}),
    )
    .await;
    let path = format!("{PODS}/p");
    put(&server, PODS, pod("p", "i", "a")).await;
    let at = newest(&server).await.to_string();
    delete(&server, &path).await;
    let mut running = pod("p", "i", "b");
    running["spec"]["nodeName"] = json!("n");
    put(&server, PODS, running).await;

    let both = ["created pods/p", "deleted pods/p"];
    let shown = restore(
        &server,
        json!({"at": at, "namespace": "default", "dryRun": true}),
    )
    .await;
    assert_eq!(items(&shown), both, "{shown}");
    let mut asked = json!({"at": at, "namespace": "default", "waitSeconds": 0});
    let done = restore(&server, asked.clone()).await;
    assert_eq!(items(&done), ["deleted pods/p"], "{done}");
    assert_eq!(done["left"][0]["key"], "pods/default/p", "{done}");
    assert_eq!(
        server.get(&path).await.1["metadata"]["deletionGracePeriodSeconds"],
        25
    );

    let (code, _) = server
        .json("DELETE", &path, json!({"gracePeriodSeconds": 0}))
        .await;
    assert_eq!(code, 200);
    asked["id"] = done["id"].clone();
    let done = restore(&server, asked).await;
    assert_eq!(items(&done), both, "{done}");
    assert_eq!(done["left"], json!([]));
}
