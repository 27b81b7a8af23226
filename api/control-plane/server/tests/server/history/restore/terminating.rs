//! A restore waits for a terminating namespace or object, and reports it if it does not go.

use super::*;
use crate::harness::MAPS;
use http_body_util::BodyExt;
use tokio::time::Instant;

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

#[tokio::test(flavor = "multi_thread")]
async fn namespace_that_stays_terminating_is_reported_with_its_contents() {
    let (server, mut asked) = terminating_shop().await;
    asked["waitSeconds"] = json!(1);
    let started = Instant::now();
    let done = restore(&server, asked).await;
    assert!(started.elapsed() >= Duration::from_secs(1));
    assert_eq!(done["items"], json!([]));
    let expected = [
        "configmaps/shop/held: the object is being deleted (finalizers: example.com/hold)",
        "configmaps/shop/kube-root-ca.crt: its namespace is being deleted",
        "configmaps/shop/plain: its namespace is being deleted",
        "namespaces/shop: the object is being deleted, and did not go within 1 s; restore again after it is gone",
        "serviceaccounts/shop/default: its namespace is being deleted",
    ];
    assert_eq!(notes(&done["left"]), expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn namespace_that_goes_during_the_wait_is_restored() {
    let (server, asked) = terminating_shop().await;
    let mut dry_run = asked.clone();
    dry_run["dryRun"] = json!(true);
    let shown = restore(&server, dry_run).await;
    assert_eq!(
        (items(&shown).len(), &shown["left"]),
        (5, &json!([])),
        "{shown}"
    );
    let warning = "namespaces/shop: the object is being deleted; the restore would wait up to 30 s for it to go";
    assert_eq!(notes(&shown["warnings"]), [warning]);

    let held = format!("{SHOP}/configmaps/held");
    let done = release_while_waiting(&server, &asked, "namespaces/shop", &held).await;
    assert_eq!(done["left"], json!([]), "{done}");
    let (_, shop) = server.get(SHOP).await;
    assert_eq!(shop["status"]["phase"], "Active");
    assert_eq!(shop["metadata"]["labels"]["team"], "red");
    assert_eq!(maps(&server).await.len(), 2);
}

/// Its desired state equals the past, but it is about to disappear.
#[tokio::test(flavor = "multi_thread")]
async fn terminating_object_is_waited_for_while_the_rest_is_restored() {
    let server = server().await;
    furnished(&server, "default").await;
    put(&server, MAPS, held()).await;
    put(&server, MAPS, map("plain", "1")).await;
    let at = newest(&server).await.to_string();
    let held = format!("{MAPS}/held");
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
