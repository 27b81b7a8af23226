//! A restore cancels a pending deletion, and fences the controllers. It waits for a terminating object that only has the same name.

use super::*;
use crate::harness::MAPS;
use crate::harness::webhook::{Mock, VALIDATING, allow, on};
use http_body_util::BodyExt;

fn held() -> Value {
    let mut held = map("held", "1");
    held["metadata"]["finalizers"] = json!(["example.com/hold"]);
    held
}

/// A server whose namespace `shop` is held in deletion by `held`, and the request that restores the namespace.
async fn terminating_shop() -> (Server, Value) {
    let server = server().await;
    let shop = json!({"metadata": {"name": "shop", "labels": {"team": "red"}}});
    put(&server, NAMESPACES, shop).await;
    furnished(&server, "shop").await;
    let maps = format!("{SHOP}/configmaps");
    put(&server, &maps, held()).await;
    put(&server, &maps, map("plain", "1")).await;
    let at = newest(&server).await.to_string();
    delete(&server, SHOP).await;
    listed(&server, &maps, |maps| {
        maps.len() == 1 && maps[0]["metadata"]["deletionTimestamp"].is_string()
    })
    .await;
    (server, json!({"at": at, "namespace": "shop"}))
}

/// Streams the restore, removes the finalizer of `path` once the restore says that it waits for `key`, and returns the last line.
async fn release_while_waiting(server: &Server, asked: &Value, key: &str, path: &str) -> Value {
    let mut body = server
        .open_post("/reckon/v1/restore?lines=true", asked)
        .await;
    let (mut last, mut has_waited) = (Value::Null, false);
    while let Some(frame) = body.frame().await {
        let Ok(line) = serde_json::from_slice(frame.unwrap().data_ref().unwrap()) else {
            continue;
        };
        last = line;
        if last["waitingFor"] == json!([key]) && !has_waited {
            has_waited = true;
            patch(server, path, json!({"metadata": {"finalizers": null}})).await;
        }
    }
    assert!(has_waited, "{last}");
    last
}

#[tokio::test(start_paused = true)]
async fn a_terminating_namespace_lives_on_and_is_watched() {
    let (server, asked) = terminating_shop().await;
    let (uid, started) = (
        field(&server, SHOP, "/metadata/uid").await,
        tokio::time::Instant::now(),
    );
    let shown = restore(&server, with(&asked, "dryRun", json!(true))).await;
    let done = restore(&server, asked).await;
    assert!(started.elapsed() >= Duration::from_secs(10));
    assert_eq!(
        (items(&shown), items(&done).len(), &done["exitCode"]),
        (items(&done), 5, &json!(0)),
        "{done}"
    );
    let (_, shop) = server.get(SHOP).await;
    assert_eq!(
        (&shop["status"], &shop["metadata"]["uid"]),
        (&json!({"phase": "Active"}), &uid)
    );
    put(&server, &format!("{SHOP}/configmaps"), map("new", "1")).await;
    assert_eq!(maps(&server).await.len(), 3);
}

/// A webhook holds the controller's deletion back until the restore is done.
#[tokio::test(start_paused = true)]
async fn an_earlier_decision_of_a_controller_deletes_nothing_afterwards() {
    let (secrets, maps) = (format!("{SHOP}/secrets"), format!("{SHOP}/configmaps"));
    for deleted in [SHOP, &format!("{maps}/owner")] {
        let server = server().await;
        put(&server, NAMESPACES, json!({"metadata": {"name": "shop"}})).await;
        furnished(&server, "shop").await;
        let owner = put(&server, &maps, map("owner", "1")).await;
        let secret = put(
            &server,
            &secrets,
            owned_by(&owner, true, json!({"metadata": {"name": "s"}})),
        )
        .await;
        let hook = Mock::install(&server, VALIDATING, "slow", on("DELETE", "secrets"), allow).await;
        hook.answer_up_to(0);
        let at = newest(&server).await.to_string();
        delete(&server, deleted).await;
        hook.called(1).await;
        restore(&server, json!({"at": at, "namespace": "shop"})).await;
        hook.release();
        tokio::time::sleep(Duration::from_secs(5)).await;
        assert_eq!(server.get(&format!("{secrets}/s")).await.1, secret);
        // Later decisions are carried out.
        delete(&server, deleted).await;
        gone(&server, &format!("{secrets}/s")).await;
    }
}

/// Its desired state equals the past, but it is about to disappear.
#[tokio::test(flavor = "multi_thread")]
async fn terminating_namesake_is_waited_for_while_the_rest_is_restored() {
    let server = server().await;
    furnished(&server, "default").await;
    put(&server, MAPS, held()).await;
    put(&server, MAPS, map("plain", "1")).await;
    let at = newest(&server).await.to_string();
    let held = format!("{MAPS}/held");
    delete(&server, &held).await;
    patch(&server, &held, json!({"metadata": {"finalizers": null}})).await;
    put(&server, MAPS, self::held()).await;
    delete(&server, &held).await;
    delete(&server, &format!("{MAPS}/plain")).await;

    let done = restore(
        &server,
        json!({"at": at, "namespace": "default", "waitSeconds": 0}),
    )
    .await;
    assert_eq!(items(&done), ["created configmaps/plain"], "{done}");
    assert_eq!(done["left"][0]["key"], "configmaps/default/held", "{done}");

    let asked = json!({"at": at, "namespace": "default"});
    let done = release_while_waiting(&server, &asked, "configmaps/default/held", &held).await;
    assert_eq!(done["left"], json!([]), "{done}");
    let metadata = server.get(&held).await.1["metadata"].take();
    assert_eq!(metadata["finalizers"], json!(["example.com/hold"]));
    assert_eq!(metadata["deletionTimestamp"], Value::Null);
}
