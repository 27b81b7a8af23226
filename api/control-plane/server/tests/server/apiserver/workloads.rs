//! The built-in kinds that need more than their hooks: Jobs' uids, two groups of Events, two versions of autoscalers, and subresources.

use crate::harness::{Server, server};
use crate::history::restore::{gone, items, newest, put, restore};
use bytes::Bytes;
use serde_json::{Value, json};

const PODS: &str = "/api/v1/namespaces/default/pods";

fn template(restart_policy: &str) -> Value {
    let containers =
        json!([{"name": "c", "image": "i:1", "resources": {"requests": {"cpu": "1"}}}]);
    let spec = json!({"restartPolicy": restart_policy, "schedulerName": "another", "containers": containers});
    json!({"metadata": {"labels": {"app": "a"}}, "spec": spec})
}

async fn patch(server: &Server, path: &str, patch: Value) -> Value {
    let (code, answer) = server.json("PATCH", path, patch).await;
    assert_eq!(code, 200, "{path}: {answer}");
    answer
}

async fn apply(server: &Server, path: &str, object: Value) -> Value {
    let path = format!("{path}?fieldManager=test&force=true");
    let (code, answer) = server
        .send(
            "PATCH",
            &path,
            "application/apply-patch+yaml",
            object.to_string().into(),
        )
        .await;
    assert!(matches!(code, 200 | 201), "{path}: {answer}");
    answer
}

/// The `Warning` header of a request without a body.
async fn warning(server: &Server, method: &str, path: &str) -> String {
    let (_, headers, _) = server.exchange(method, path, "", Bytes::new()).await;
    headers["warning"].to_str().unwrap().to_owned()
}

async fn running_pod(server: &Server, name: &str) {
    let mut pod = template("Always");
    pod["metadata"]["name"] = json!(name);
    put(server, PODS, pod).await;
    let status = json!({"status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}});
    patch(server, &format!("{PODS}/{name}/status"), status).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_job_selects_by_its_own_uid_also_after_a_restore() {
    let server = server().await;
    let jobs = "/apis/batch/v1/namespaces/default/jobs";
    // Suspended, because the restore would also delete a pod that was created after `at`.
    let spec = json!({"suspend": true, "template": template("Never")});
    let job = json!({"metadata": {"name": "j", "uid": "mine"}, "spec": spec});
    let uid = |job: &Value| {
        let selected =
            &job["spec"]["selector"]["matchLabels"]["batch.kubernetes.io/controller-uid"];
        assert_eq!(*selected, job["metadata"]["uid"], "{job}");
        selected.as_str().unwrap().to_owned()
    };
    uid(&put(&server, &format!("{jobs}?dryRun=All"), job.clone()).await);
    let first = uid(&put(&server, jobs, job).await);
    assert_ne!(first, "mine");
    let (at, path) = (newest(&server).await, format!("{jobs}/j"));
    assert!(
        warning(&server, "DELETE", &path)
            .await
            .contains("child pods are preserved")
    );
    gone(&server, &path).await;
    let request = json!({"at": at.to_string(), "namespace": "default"});
    assert_eq!(
        items(&restore(&server, request.clone()).await),
        ["created batch/jobs/j"]
    );
    assert_eq!(uid(&server.get(&path).await.1), first);
    assert_eq!(items(&restore(&server, request).await), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn both_groups_serve_the_same_events() {
    let server = server().await;
    let (core, group) = (
        "/api/v1/namespaces/default/events",
        "/apis/events.k8s.io/v1/namespaces/default/events",
    );
    let from = newest(&server).await;
    let about = |name: &str| json!({"kind": "Pod", "namespace": "default", "name": name});
    put(&server, core, json!({"metadata": {"name": "old"}, "involvedObject": about("a"), "message": "first", "count": 2})).await;
    let event = json!({"apiVersion": "events.k8s.io/v1", "kind": "Event", "metadata": {"name": "new"}, "regarding": about("b"), "note": "second",
        "eventTime": "2026-01-01T00:00:00.000000Z", "type": "Normal", "reason": "R", "action": "A", "reportingController": "c", "reportingInstance": "i"});
    let applied = apply(&server, &format!("{group}/new"), event.clone()).await;
    assert_eq!(
        apply(&server, &format!("{group}/new"), event).await,
        applied
    );
    assert_eq!(
        server.get(&format!("{core}/new")).await.1["message"],
        "second"
    );
    let labelled = patch(
        &server,
        &format!("{group}/old"),
        json!({"metadata": {"labels": {"a": "b"}}}),
    )
    .await;
    assert_eq!(
        (&labelled["note"], &labelled["deprecatedCount"]),
        (&json!("first"), &json!(2))
    );
    assert_eq!(
        server
            .json("PATCH", &format!("{group}/new"), json!({"note": "third"}))
            .await
            .0,
        422
    );

    let selected = format!("{group}?fieldSelector=regarding.name%3Db");
    let (_, list) = server.get(&selected).await;
    assert_eq!(
        (
            list["items"].as_array().unwrap().len(),
            &list["items"][0]["note"]
        ),
        (1, &json!("second"))
    );
    let (_, watched) = server
        .get(&format!(
            "{selected}&watch=1&timeoutSeconds=1&resourceVersion={from}"
        ))
        .await;
    assert_eq!(watched, json!({"type": "ADDED", "object": applied}));
    let (_, history) = server
        .get("/reckon/v1/history?resource=events.events.k8s.io&namespace=default&name=new")
        .await;
    assert_eq!(
        history["items"].as_array().map(Vec::len),
        Some(1),
        "{history}"
    );
    assert_eq!(
        server
            .json("DELETE", &format!("{group}/old"), json!({}))
            .await
            .0,
        200
    );
    assert_eq!(server.get(&format!("{core}/old")).await.0, 404);
}

#[tokio::test(flavor = "multi_thread")]
async fn workloads_are_scaled_and_autoscalers_keep_their_metrics_through_v1() {
    let server = server().await;
    for (path, selector) in [
        (
            "/apis/apps/v1/namespaces/default/statefulsets",
            json!({"matchLabels": {"app": "a"}}),
        ),
        (
            "/api/v1/namespaces/default/replicationcontrollers",
            json!({"app": "a"}),
        ),
    ] {
        put(&server, path, json!({"metadata": {"name": "w"}, "spec": {"selector": selector, "template": template("Always")}})).await;
        let scale = patch(
            &server,
            &format!("{path}/w/scale"),
            json!({"spec": {"replicas": 3}}),
        )
        .await;
        assert_eq!(scale["status"]["selector"], "app=a");
        assert_eq!(
            server.get(&format!("{path}/w")).await.1["spec"]["replicas"],
            3
        );
        let scale = json!({"apiVersion": "autoscaling/v1", "kind": "Scale", "metadata": {"name": "w"}, "spec": {"replicas": 0}});
        let unforced = format!("{path}/w/scale?fieldManager=other");
        let sent = server.send(
            "PATCH",
            &unforced,
            "application/apply-patch+yaml",
            scale.to_string().into(),
        );
        assert_eq!(sent.await.0, 409, "the number has another owner");
        assert_eq!(
            apply(&server, &format!("{path}/w/scale"), scale).await["spec"],
            json!({})
        );
    }
    let path = |version: &str| {
        format!("/apis/autoscaling/{version}/namespaces/default/horizontalpodautoscalers/h")
    };
    let metric = |name: &str| json!({"type": "Resource", "resource": {"name": name, "target": {"type": "Utilization", "averageUtilization": 50}}});
    let mut spec = json!({"scaleTargetRef": {"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "w"}, "minReplicas": 1, "maxReplicas": 4, "metrics": [metric("cpu"), metric("memory")]});
    apply(&server, &path("v2"), json!({"apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler", "metadata": {"name": "h"}, "spec": spec})).await;
    let changed = patch(&server, &path("v1"), json!({"spec": {"maxReplicas": 9}})).await;
    assert_eq!(changed["spec"]["targetCPUUtilizationPercentage"], 50);
    // An empty patch changes nothing. The controller may write the status in between, which starts the comparison again.
    let mut before = changed;
    for attempt in 0.. {
        assert!(
            attempt < 10,
            "the status changes with every patch: {before}"
        );
        let after = patch(&server, &path("v1"), json!({})).await;
        let conditions = |hpa: &Value| {
            hpa["metadata"]["annotations"]["autoscaling.alpha.kubernetes.io/conditions"].clone()
        };
        if after["status"] == before["status"] && conditions(&after) == conditions(&before) {
            assert_eq!(after, before);
            break;
        }
        before = after;
    }
    spec["maxReplicas"] = json!(9);
    let (_, stored) = server.get(&path("v2")).await;
    assert_eq!(
        (&stored["spec"], &stored["metadata"]["annotations"]),
        (&spec, &Value::Null)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn pod_subresources_and_deprecated_kinds_are_served() {
    let server = server().await;
    running_pod(&server, "p").await;
    let change = json!({"spec": {"ephemeralContainers": [{"name": "d", "image": "i:1"}], "containers": [{"name": "c", "image": "i:1", "resources": {"requests": {"cpu": "2"}}}]}});
    let shown = |pod: Value| {
        let spec = &pod["spec"];
        json!([
            spec["containers"][0]["resources"]["requests"]["cpu"],
            spec["ephemeralContainers"][0]["name"]
        ])
    };
    assert_eq!(
        shown(patch(&server, &format!("{PODS}/p/resize"), change.clone()).await),
        json!(["2", null])
    );
    assert_eq!(
        shown(patch(&server, &format!("{PODS}/p/ephemeralcontainers"), change).await),
        json!(["2", "d"])
    );
    patch(
        &server,
        &format!("{PODS}/p"),
        json!({"metadata": {"labels": {"b": "c"}}}),
    )
    .await;

    let components = "/api/v1/componentstatuses";
    assert_eq!(
        server.get(components).await.1["items"]
            .as_array()
            .unwrap()
            .len(),
        3
    );
    assert_eq!(
        server.get(&format!("{components}/scheduler")).await.1["conditions"][0]["status"],
        "True"
    );
    assert_eq!(server.get(&format!("{components}/other")).await.0, 404);
    assert!(
        warning(&server, "GET", "/api/v1/endpoints")
            .await
            .contains("v1 Endpoints is deprecated")
    );
}
