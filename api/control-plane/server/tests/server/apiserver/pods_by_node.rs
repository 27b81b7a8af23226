//! Lists and watches of one node's pods, which an index serves.

use super::slow_watchers::events;
use crate::harness::server;
use serde_json::{Value, json};

const PODS: &str = "/api/v1/namespaces/default/pods";
const ON: &str = "fieldSelector=spec.nodeName";

fn name(object: &Value) -> &str {
    object["metadata"]["name"].as_str().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn lists_and_watches_follow_creates_binds_and_deletions() {
    let server = server().await;
    let mut watch = server.open(&format!("/api/v1/pods?watch=1&{ON}=n1")).await;
    for (name, node) in [("a", "n1"), ("b", "n10"), ("c", ""), ("d", "n1"), ("e", "")] {
        let spec = json!({"nodeName": node, "schedulerName": "another", "containers": [{"name": "c", "image": "i:1"}]});
        let pod = json!({"metadata": {"name": name, "labels": {"own": name}}, "spec": spec});
        let (code, answer) = server.json("POST", PODS, pod).await;
        assert_eq!(code, 201, "{answer}");
    }
    let before = server.replica().view().revision;
    let binding = json!({"metadata": {"name": "c"}, "target": {"name": "n1"}});
    assert_eq!(
        server
            .json("POST", &format!("{PODS}/c/binding"), binding)
            .await
            .0,
        201
    );
    assert_eq!(
        server
            .json(
                "DELETE",
                &format!("{PODS}/d"),
                json!({"gracePeriodSeconds": 0})
            )
            .await
            .0,
        200
    );

    let page = format!("{PODS}?{ON}=n1&limit=1");
    let (_, first) = server.json("GET", &page, Value::Null).await;
    let token = first["metadata"]["continue"].as_str().unwrap();
    for (path, expected) in [
        (format!("/api/v1/pods?{ON}=n1"), "ac"),
        (format!("/api/v1/namespaces/a/pods?{ON}=n1"), ""),
        (format!("{PODS}?{ON}="), "e"),
        (format!("{PODS}?{ON}!=n1"), "be"),
        (format!("{PODS}?{ON}=n1&labelSelector=own=c"), "c"),
        (format!("{PODS}?{ON}=n1,status.phase=Pending"), "ac"),
        (format!("{PODS}?{ON}=n1,metadata.name=b"), ""),
        (format!("/at/{before}{PODS}?{ON}=n1"), "ad"),
        (format!("{page}&continue={token}"), "c"),
        (page, "a"),
    ] {
        let (_, list) = server.json("GET", &path, Value::Null).await;
        let names: String = list["items"].as_array().unwrap().iter().map(name).collect();
        assert_eq!(names, expected, "{path}");
    }

    let seen = events(&mut watch, 5).await;
    let seen = Vec::from_iter(
        seen.iter()
            .map(|event| (event["type"].as_str().unwrap(), name(&event["object"]))),
    );
    assert_eq!(
        seen,
        [
            ("ADDED", "a"),
            ("ADDED", "d"),
            ("ADDED", "c"),
            ("MODIFIED", "d"),
            ("DELETED", "d")
        ]
    );
}
