//! The catalog of CustomResourceDefinitions on a server that lags, and conversion where outbound calls are disabled.

use crate::harness::{Server, Setup, cluster_on, lead, server};
use crate::history::restore::{put, there};
use apiserver::registry::{WebhookClient, outbound};
use async_trait::async_trait;
use bytes::Bytes;
use eventstore::{Actor, Cause, Intent};
use kinds::kind::ClientConfig;
use replica::Draft;
use seams::MemoryHub;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

pub(crate) const DEFINITIONS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
pub(crate) const BOXES: &str = "/apis/example.com/v1/namespaces/default/boxes";
pub(crate) const BOXES_V2: &str = "/apis/example.com/v2/namespaces/default/boxes";

/// A version whose objects have these integer fields.
pub(crate) fn version(name: &str, storage: bool, fields: &[&str]) -> Value {
    let properties = Value::from_iter(
        fields
            .iter()
            .map(|field| (*field, json!({"type": "integer"}))),
    );
    let schema = json!({"type": "object", "properties": properties});
    json!({"name": name, "served": true, "storage": storage, "schema": {"openAPIV3Schema": schema}})
}

pub(crate) async fn define(server: &Server, mut spec: Value) {
    spec["group"] = json!("example.com");
    spec["scope"] = json!("Namespaced");
    spec["names"] = json!({"plural": "boxes", "kind": "Box"});
    put(
        server,
        DEFINITIONS,
        json!({"metadata": {"name": "boxes.example.com"}, "spec": spec}),
    )
    .await;
    there(server, BOXES).await;
}

pub(crate) fn a_box(name: &str) -> Value {
    json!({"apiVersion": "example.com/v1", "kind": "Box", "metadata": {"name": name}, "width": 1, "height": 2})
}

#[tokio::test(start_paused = true)]
async fn a_lagging_server_does_not_deny_an_established_resource() {
    let hub = MemoryHub::default();
    let servers = cluster_on(&hub, vec![Setup::default(); 3]).await;
    lead(&servers, 0).await;
    hub.cut("server-3", true);
    define(
        &servers[0],
        json!({"versions": [version("v1", true, &["width"])]}),
    )
    .await;
    for path in [BOXES, "/apis/example.com/v1"] {
        assert_eq!(
            servers[2].get(&format!("{path}?timeout=200ms")).await.0,
            503,
            "{path}"
        );
    }
    assert_eq!(servers[2].get("/apis?timeout=200ms").await.0, 200);
    hub.cut("server-3", false);
    assert_eq!(servers[2].get(BOXES).await.0, 200);
}

struct Unreachable;

#[async_trait]
impl WebhookClient for Unreachable {
    async fn post(&self, _: &ClientConfig, _: Bytes, _: usize) -> Result<Bytes, String> {
        Err("the client was called".to_owned())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_conversion_webhook_is_called_once_outbound_calls_are_disabled() {
    let server = server().await;
    server
        .api
        .registry()
        .set_webhook_client(Arc::new(Unreachable));
    let webhook = json!({"conversionReviewVersions": ["v1"], "clientConfig": {"url": "https://webhook.test/"}});
    let versions = [
        version("v1", true, &["width"]),
        version("v2", false, &["width"]),
    ];
    define(
        &server,
        json!({"versions": versions, "conversion": {"strategy": "Webhook", "webhook": webhook}}),
    )
    .await;
    put(&server, BOXES, a_box("a")).await;
    let failure = |why| {
        json!(format!(
            "conversion webhook for example.com/v1, Kind=Box failed: {why}"
        ))
    };
    assert_eq!(
        server.get(BOXES_V2).await.1["message"],
        failure("the client was called")
    );

    let replica = server.replica();
    let mut request = replica.request(
        Actor::Server {
            name: "test".into(),
        },
        Cause::default(),
    );
    let draft = Draft::objects(Intent::Create, Vec::new(), vec![outbound::disable()]);
    let deadline = Instant::now() + Duration::from_secs(30);
    replica
        .propose(&mut request, draft, deadline)
        .await
        .unwrap();
    assert_eq!(
        server.get(BOXES_V2).await.1["message"],
        failure("this server makes no outbound calls")
    );
    assert_eq!(server.get(BOXES).await.0, 200);
}
