//! A restore goes through the write path: it validates, but it neither mutates nor calls webhooks.

use super::{furnished, gone, items, map, newest, put, restore};
use crate::harness::webhook::{MUTATING, Mock, on, unreachable};
use crate::harness::{MAPS, Server, server};
use eventstore::{Actor, Body, Cause, Change, Intent, Key, Mutation};
use replica::Draft;
use serde_json::json;
use std::time::Duration;
use tokio::time::Instant;

const POD: &str = "/api/v1/namespaces/default/pods/web";

async fn delete(server: &Server, path: &str) {
    assert_eq!(server.json("DELETE", path, json!({})).await.0, 200);
    gone(server, path).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn restored_pod_is_not_mutated_again_and_no_webhook_is_called() {
    let server = server().await;
    furnished(&server, "default").await;
    let pod =
        json!({"metadata": {"name": "web"}, "spec": {"containers": [{"name": "c", "image": "i"}]}});
    let before = put(&server, "/api/v1/namespaces/default/pods", pod).await;
    let at = newest(&server).await;
    delete(&server, POD).await;
    // Admission would copy these into a new pod.
    let secrets = json!({"imagePullSecrets": [{"name": "registry"}]});
    let account = "/api/v1/namespaces/default/serviceaccounts/default";
    assert_eq!(server.json("PATCH", account, secrets).await.0, 200);
    // The pod may be the one that serves the webhook.
    Mock::install(&server, MUTATING, "mock", on("*", "*/*"), unreachable).await;
    let (code, refused) = server.json("POST", MAPS, map("other", "1")).await;
    assert_eq!(code, 500, "{refused}");

    let asked =
        json!({"at": at.to_string(), "namespace": "default", "resource": "pods", "name": "web"});
    let done = restore(&server, asked).await;
    assert_eq!(items(&done), ["created pods/web"], "{done}");
    assert_eq!(server.get(POD).await.1["spec"], before["spec"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_past_object_is_skipped_and_the_rest_is_restored() {
    let server = server().await;
    furnished(&server, "default").await;
    // Stored without validation, as a release with other rules might have.
    let invalid = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "invalid", "namespace": "default"}, "data": {"a b": "1"}});
    let change = Change {
        key: Key::new("configmaps", "default", "invalid"),
        what: Mutation::Put {
            body: Body::cut(&invalid).unwrap(),
            delete_grace_s: None,
        },
    };
    let replica = server.replica();
    let actor = Actor::Server {
        name: "test".into(),
    };
    let mut request = replica.request(actor, Cause::default());
    let draft = Draft::objects(Intent::Create, Vec::new(), vec![change]);
    let deadline = Instant::now() + Duration::from_secs(60);
    replica
        .propose(&mut request, draft, deadline)
        .await
        .unwrap();
    put(&server, MAPS, map("valid", "1")).await;
    let at = newest(&server).await;
    for name in ["invalid", "valid"] {
        delete(&server, &format!("{MAPS}/{name}")).await;
    }

    let done = restore(
        &server,
        json!({"at": at.to_string(), "namespace": "default"}),
    )
    .await;
    assert_eq!(items(&done), ["created configmaps/valid"], "{done}");
    let [skipped] = &done["left"].as_array().unwrap()[..] else {
        panic!("{done}");
    };
    assert_eq!(skipped["key"], "configmaps/default/invalid");
    let why = skipped["why"].as_str().unwrap();
    assert!(why.contains("is invalid: data[a b]"), "{why}");
}
