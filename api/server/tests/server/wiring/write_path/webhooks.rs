//! Admission plugins that answer asynchronously: they see every writer, and delay only what they handle.

use super::*;
use crate::harness::webhook::Mock;
use crate::harness::{MAPS, map, server};
use apiserver::registry::{Phase, Verdict};
use kinds::admission::{Attributes, Origin, Verb};
use kinds::error::StatusError;

fn allow(_: &Value) -> Result<Verdict, StatusError> {
    Ok(Verdict::default())
}

fn deny(_: &Value) -> Result<Verdict, StatusError> {
    Err(StatusError::forbidden("", "", "", "denied by the mock"))
}

fn inject_sidecar(pod: &Value) -> Result<Verdict, StatusError> {
    let mut pod = pod.clone();
    let containers = pod["spec"]["containers"].as_array_mut().unwrap();
    containers.push(json!({"name": "sidecar", "image": "proxy:1"}));
    Ok(Verdict {
        object: Some(pod),
        warnings: vec!["a sidecar was added".to_owned()],
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hanging_webhook_parks_one_key_and_then_mutates_its_pods() {
    let server = server().await;
    let in_default =
        |request: &Attributes| request.creates("pods") && request.key.namespace == "default";
    let mock = Mock::install(&server, Phase::Mutating, in_default, inject_sidecar);
    mock.gate.send_replace(false);
    let spec = pod_spec(&json!({}));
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
    assert_eq!(*mock.calls.borrow(), 1, "a parked key is not decided again");

    mock.gate.send_replace(true);
    for pod in pods_of(&server, "web", 2).await.as_array().unwrap() {
        let sidecar = &pod["spec"]["containers"][1];
        assert_eq!(sidecar["name"], "sidecar");
        assert_eq!(
            sidecar["imagePullPolicy"], "IfNotPresent",
            "defaults follow the mutation"
        );
    }
    assert_eq!(*mock.calls.borrow(), 2);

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
    let mock = Mock::install(
        &server,
        Phase::Validating,
        |request| request.creates("pods"),
        allow,
    );
    mock.gate.send_replace(false);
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
    mock.gate.send_replace(true);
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
    let handles =
        |request: &Attributes| request.creates("pods") || &*request.key.resource == "configmaps";
    Mock::install(&server, Phase::Validating, handles, deny);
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

#[tokio::test(flavor = "multi_thread")]
async fn a_late_or_bad_answer_refuses_the_write() {
    let server = server().await;
    let maps = |request: &Attributes| request.creates("configmaps");
    let mock = Mock::install(&server, Phase::Mutating, maps, allow);
    mock.gate.send_replace(false);
    let (code, status) = server
        .json("POST", &format!("{MAPS}?timeout=200ms"), map("a", "1"))
        .await;
    assert_eq!(code, 504, "{status}");
    assert!(
        status["message"]
            .as_str()
            .unwrap()
            .contains("mock.example.com"),
        "{status}"
    );

    fn replace(object: Value) -> Result<Verdict, StatusError> {
        Ok(Verdict {
            object: Some(object),
            ..Verdict::default()
        })
    }
    type Answer = fn(&Value) -> Result<Verdict, StatusError>;
    let rows: [(Phase, Answer, u16); 4] = [
        (Phase::Validating, |object| replace(object.clone()), 500),
        (Phase::Mutating, |_| replace(json!([])), 500),
        (
            Phase::Mutating,
            |_| replace(json!({"metadata": {"name": "a", "namespace": "kube-system"}})),
            500,
        ),
        (
            Phase::Mutating,
            |_| replace(json!({"metadata": {"name": "Not A Name", "namespace": "default"}})),
            422,
        ),
    ];
    for (phase, answer, expected) in rows {
        Mock::install(&server, phase, maps, answer);
        let (code, status) = server.json("POST", MAPS, map("a", "1")).await;
        assert_eq!(code, expected, "{status}");
    }
    assert_eq!(server.get(&format!("{MAPS}/a")).await.0, 404);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_delayed_bind_does_not_overcommit_its_node() {
    let server = server().await;
    let slow_bind = |request: &Attributes| {
        request.verb == Verb::Update
            && request.subresource == "binding"
            && request.key.name == "slow"
    };
    let mock = Mock::install(&server, Phase::Validating, slow_bind, allow);
    mock.gate.send_replace(false);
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

    mock.gate.send_replace(true);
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
    assert_eq!(*mock.origins.lock().unwrap(), [Origin::Controller; 2]);
}
