//! Stored FlowSchemas and priority levels limit, queue and reject requests.

use crate::harness::{Server, caller_as, map, server};
use bytes::Bytes;
use futures::FutureExt;
use http::{HeaderMap, Request};
use http_body_util::{BodyExt, Full};
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::{sleep, timeout};

const GROUP: &str = "/apis/flowcontrol.apiserver.k8s.io/v1";
const MAPS: &str = "/api/v1/namespaces/default/configmaps";

async fn get_as(server: &Server, user: &str, path: &str) -> (u16, HeaderMap, Value) {
    let request = Request::get(path).body(Full::new(Bytes::new())).unwrap();
    server.ask(request, caller_as(Some((user, "staff")))).await
}

async fn put(server: &Server, plural: &str, kind: &str, spec: Value) -> Value {
    let object = json!({"apiVersion": "flowcontrol.apiserver.k8s.io/v1", "kind": kind, "metadata": {"name": "narrow"}, "spec": spec});
    let path = format!("{GROUP}/{plural}/narrow?fieldManager=test");
    let body = object.to_string().into();
    let (code, stored) = server
        .send("PATCH", &path, "application/apply-patch+yaml", body)
        .await;
    assert!(code < 300, "{stored}");
    stored
}

async fn put_level(server: &Server, shares: u32, response: Value) -> Value {
    let limited = json!({"nominalConcurrencyShares": shares, "borrowingLimitPercent": 0, "limitResponse": response});
    let spec = json!({"type": "Limited", "limited": limited});
    put(
        server,
        "prioritylevelconfigurations",
        "PriorityLevelConfiguration",
        spec,
    )
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_priority_level_rejects_and_queues_only_its_own_requests() {
    let server = server().await;
    let rule = json!({
        "subjects": [{"kind": "User", "user": {"name": "greedy"}}],
        "nonResourceRules": [{"verbs": ["get"], "nonResourceURLs": ["/version"]}],
    });
    let spec = json!({"priorityLevelConfiguration": {"name": "narrow"}, "matchingPrecedence": 50, "rules": [rule]});
    let schema = put(&server, "flowschemas", "FlowSchema", spec).await;
    // A schema without its level is ignored.
    assert_eq!(get_as(&server, "greedy", "/version").await.0, 200);

    let level = put_level(&server, 0, json!({"type": "Reject"})).await;
    let (code, headers, status) = get_as(&server, "greedy", "/version").await;
    assert_eq!((code, &status["reason"]), (429, &json!("TooManyRequests")));
    assert_eq!(headers["retry-after"], "1");
    assert!(status["message"].as_str().unwrap().contains("narrow"));
    for (header, object) in [("flowschema", &schema), ("prioritylevel", &level)] {
        let uid = object["metadata"]["uid"].as_str().unwrap();
        assert_eq!(headers[format!("x-kubernetes-pf-{header}-uid")], uid);
    }
    assert_eq!(get_as(&server, "modest", "/version").await.0, 200);
    assert_eq!(get_as(&server, "greedy", "/apis").await.0, 200);

    let queue =
        json!({"type": "Queue", "queuing": {"queues": 1, "handSize": 1, "queueLengthLimit": 1}});
    put_level(&server, 0, queue.clone()).await;
    assert_eq!(
        get_as(&server, "greedy", "/version?timeout=200ms").await.0,
        429
    );
    let mut waiting = Box::pin(get_as(&server, "greedy", "/version"));
    assert!(
        timeout(Duration::from_millis(100), &mut waiting)
            .await
            .is_err()
    );
    assert_eq!(get_as(&server, "greedy", "/version").await.0, 429);
    put_level(&server, 1, queue).await;
    // Any request makes the server read the new configuration.
    let (_, metrics) = server.get("/metrics").await;
    assert_eq!(waiting.await.0, 200);
    for reason in ["concurrency-limit", "time-out", "queue-full"] {
        let sample =
            format!(r#"rejected_requests_total{{priority_level="narrow",reason="{reason}"}} 1"#);
        assert!(metrics.as_str().unwrap().contains(&sample), "{sample}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn heavy_requests_are_bounded_even_for_administrators_and_leave_light_ones_alone() {
    let server = server().await;
    let creates = (0..101).map(|number| {
        let (server, body) = (&server, map(&format!("m{number}"), "v").to_string());
        server
            .send("POST", MAPS, "application/json", body.into())
            .map(|(code, _)| assert_eq!(code, 201))
    });
    futures::future::join_all(creates).await;
    let mut unread = Vec::new();
    for _ in 0..1_000 {
        unread.push(server.open(MAPS).await);
    }
    let (code, status) = server.get(MAPS).await;
    assert_eq!(code, 429, "{status}");
    assert_eq!(server.get(&format!("{MAPS}?limit=100")).await.0, 200);
    let small = map("small", "v").to_string().into();
    assert_eq!(
        server.send("POST", MAPS, "application/json", small).await.0,
        201
    );

    let list = unread.pop().unwrap().collect().await.unwrap().to_bytes();
    let list: Value = serde_json::from_slice(&list).unwrap();
    assert!(list["items"].as_array().unwrap().len() > 101);
    let admitted = async {
        while server.get(MAPS).await.0 != 200 {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(Duration::from_secs(10), admitted).await.unwrap();
}
