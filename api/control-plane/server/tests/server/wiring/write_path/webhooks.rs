//! Admission webhooks see every writer, and delay only what they handle.

use super::*;
use crate::harness::webhook::{MUTATING, Mock, VALIDATING, add, allow, deny, on, when, with};
use crate::harness::{MAPS, map, server};
use http_body_util::BodyExt;

fn inject_sidecar(_: &Value) -> Value {
    let answer = add(
        "/spec/containers/-",
        json!({"name": "sidecar", "image": "proxy:1"}),
    );
    with(answer, "warnings", json!(["a sidecar was added"]))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hanging_webhook_parks_one_key_and_then_mutates_its_pods() {
    let server = server().await;
    let in_default = when(on("CREATE", "pods"), "request.namespace == 'default'");
    let mock = Mock::install(&server, MUTATING, "mock", in_default, inject_sidecar).await;
    mock.answer_up_to(0);
    // Without the token's volume, whose name is random, the pods' reviews are equal.
    let spec = pod_spec(&json!({"automountServiceAccountToken": false}));
    create(&server, REPLICA_SETS, replica_set("web", 2, &spec)).await;
    mock.called(1).await;

    // Meanwhile the ServiceAccount controller, the scheduler and another key of the same controller go on.
    create(
        &server,
        "/api/v1/namespaces",
        json!({"metadata": {"name": "other"}}),
    )
    .await;
    create(
        &server,
        "/apis/apps/v1/namespaces/other/replicasets",
        replica_set("web", 1, &spec),
    )
    .await;
    let other = wait_for(&server, "/api/v1/namespaces/other/pods", |list| {
        let pod = &list["items"][0];
        (pod["status"]["conditions"][0]["reason"] == "Unschedulable").then(|| pod.clone())
    })
    .await;
    assert_eq!(other["spec"]["containers"].as_array().unwrap().len(), 1);
    pods_of(&server, "web", 0).await;
    assert_eq!(mock.calls(), 1, "a parked key is not decided again");

    mock.release();
    for pod in pods_of(&server, "web", 2).await.as_array().unwrap() {
        let sidecar = &pod["spec"]["containers"][1];
        assert_eq!(sidecar["name"], "sidecar");
        assert_eq!(
            sidecar["imagePullPolicy"], "IfNotPresent",
            "defaults follow the mutation"
        );
    }
    assert_eq!(mock.calls(), 2);
    assert_eq!(
        mock.requests()[0]["userInfo"]["username"],
        "system:serviceaccount:kube-system:replicaset-controller"
    );
    let replayed = server
        .open("/reckon/v1/replay?from=1")
        .await
        .collect()
        .await
        .unwrap()
        .to_bytes();
    let lines = serde_json::Deserializer::from_slice(&replayed).into_iter::<Value>();
    let summary = lines.last().unwrap().unwrap();
    assert!(
        summary["rounds"].as_u64() > Some(0) && summary["equal"] == summary["rounds"],
        "{summary}"
    );

    // The delayed create names the round that decided it, and not one that ran in between.
    let store = server.replica().store();
    let events = (1..=server.replica().view().revision)
        .filter_map(|revision| store.event_at(revision).unwrap());
    let mut creates = events.filter(|event| {
        let mut changes = event.objects.iter();
        changes.any(|change| {
            change.key.to_string().starts_with("pods/default/web-") && change.before.is_none()
        })
    });
    let round = store
        .event_at(creates.next().unwrap().envelope.cause.round)
        .unwrap()
        .unwrap();
    let Some((round, _)) = round.envelope.happened.round() else {
        panic!("{round:?} is not a round");
    };
    assert!(
        round
            .decided
            .iter()
            .any(|(_, key)| key.to_string() == "apps/replicasets/default/web"),
        "{round:?}"
    );

    let body = pod("direct", &spec).to_string().into();
    let (code, headers, direct) = server
        .exchange("POST", PODS, "application/json", body)
        .await;
    assert_eq!(
        (code, &direct["spec"]["containers"][1]["name"]),
        (201, &json!("sidecar"))
    );
    assert_eq!(headers["warning"], r#"299 - "a sidecar was added""#);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_decision_that_went_stale_during_the_call_is_made_again() {
    let server = server().await;
    let mock = Mock::install(&server, VALIDATING, "mock", on("CREATE", "pods"), allow).await;
    mock.answer_up_to(0);
    create(
        &server,
        REPLICA_SETS,
        replica_set("web", 3, &pod_spec(&json!({}))),
    )
    .await;
    mock.called(1).await;
    let path = format!("{REPLICA_SETS}/web");
    let (code, _) = server
        .json("PATCH", &path, json!({"spec": {"replicas": 1}}))
        .await;
    assert_eq!(code, 200);
    mock.release();
    wait_for(&server, &path, |set| {
        (set["status"]["observedGeneration"] == 2).then_some(Value::Null)
    })
    .await;
    pods_of(&server, "web", 1).await;
    let (_, events) = server
        .get("/api/v1/namespaces/default/events?fieldSelector=reason%3DSuccessfulDelete")
        .await;
    assert_eq!(
        events["items"],
        json!([]),
        "the three pods were never created"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_denial_reaches_clients_and_controllers() {
    let server = server().await;
    create(&server, MAPS, map("kept", "1")).await;
    Mock::install(
        &server,
        VALIDATING,
        "mock",
        on("*", "pods configmaps"),
        deny,
    )
    .await;
    let kept = format!("{MAPS}/kept");
    for (method, path, body) in [
        ("POST", MAPS, map("new", "1")),
        ("POST", &format!("{MAPS}?dryRun=All"), map("new", "1")),
        ("PUT", &kept, map("kept", "2")),
        ("PATCH", &kept, json!({"data": {"k": "2"}})),
        ("DELETE", &kept, json!({})),
        ("DELETE", MAPS, json!({})),
    ] {
        let (code, status) = server.json(method, path, body).await;
        assert_eq!(code, 403, "{method} {path}: {status}");
    }
    assert_eq!(server.get(&kept).await.1["data"]["k"], "1");
    create(
        &server,
        REPLICA_SETS,
        replica_set("web", 2, &pod_spec(&json!({}))),
    )
    .await;
    assert!(
        replica_failure(&server, "web")
            .await
            .ends_with("denied by the mock")
    );
}

#[tokio::test(start_paused = true)]
async fn a_webhook_that_hangs_on_events_costs_only_the_events() {
    let server = server().await;
    let mock = Mock::install(&server, VALIDATING, "mock", on("*", "events"), allow).await;
    mock.answer_up_to(0);
    create(
        &server,
        REPLICA_SETS,
        replica_set("web", 20, &pod_spec(&json!({"schedulerName": "none"}))),
    )
    .await;
    pods_of(&server, "web", 20).await;
    assert!((1..20).contains(&mock.calls()), "{}", mock.calls());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_delayed_bind_does_not_overcommit_its_node() {
    let server = server().await;
    let slow_bind = when(on("CREATE", "pods/binding"), "request.name == 'slow'");
    let mock = Mock::install(&server, VALIDATING, "mock", slow_bind, allow).await;
    mock.answer_up_to(0);
    let status = json!({
        "allocatable": {"cpu": "1", "memory": "1Gi", "pods": "10"},
        "conditions": [{"type": "Ready", "status": "True"}],
    });
    create(
        &server,
        "/api/v1/nodes",
        json!({"metadata": {"name": "n1"}, "status": status}),
    )
    .await;
    wait_for(&server, "/api/v1/nodes/n1", |node| {
        node["spec"].get("podCIDR").cloned()
    })
    .await;
    let spec = json!({"containers": [{"name": "main", "image": "app", "resources": {"requests": {"cpu": "1"}}}]});
    create(&server, PODS, pod("slow", &spec)).await;
    mock.called(1).await;
    create(&server, PODS, pod("fast", &spec)).await;
    wait_for(&server, &format!("{PODS}/fast"), |pod| {
        pod["spec"].get("nodeName").cloned()
    })
    .await;

    mock.release();
    let slow = wait_for(&server, &format!("{PODS}/slow"), |pod| {
        pod["status"].get("conditions").map(|_| pod.clone())
    })
    .await;
    assert_eq!(
        slow["status"]["conditions"][0]["reason"], "Unschedulable",
        "{slow}"
    );

    // With room again, the bind passes the webhook.
    server
        .json(
            "DELETE",
            &format!("{PODS}/fast"),
            json!({"gracePeriodSeconds": 0}),
        )
        .await;
    wait_for(&server, &format!("{PODS}/slow"), |pod| {
        pod["spec"].get("nodeName").cloned()
    })
    .await;
    let users = mock
        .requests()
        .into_iter()
        .map(|mut request| request["userInfo"]["username"].take());
    assert_eq!(Vec::from_iter(users), ["system:kube-scheduler"; 2]);
}
