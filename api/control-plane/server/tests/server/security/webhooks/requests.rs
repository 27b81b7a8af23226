//! What a webhook is told about each kind of request.

use super::*;

const BY_ADMIN: &str = "request.userInfo.username == 'admin'";
const SETS: &str = "/apis/apps/v1/namespaces/default/replicasets";

/// `OPERATION resource/subresource Kind name object oldObject options`, with the last three by their kinds.
fn summary(request: &Value) -> String {
    let pointers = "/operation /resource/resource /subResource /kind/kind /name /object/kind /oldObject/kind /options/kind";
    let words = pointers.split(' ').map(|pointer| {
        request
            .pointer(pointer)
            .and_then(Value::as_str)
            .unwrap_or("-")
    });
    Vec::from_iter(words).join(" ")
}

fn replica_set() -> Value {
    let labels = json!({"app": "web"});
    json!({"metadata": {"name": "web"}, "spec": {"replicas": 0, "selector": {"matchLabels": labels}, "template": pod(json!({"labels": labels}))}})
}

#[tokio::test(flavor = "multi_thread")]
async fn each_request_is_reviewed_once_with_the_kinds_of_kubernetes() {
    let server = server().await;
    ok(&server, "POST", SETS, replica_set()).await;
    let fields = || when(on("*", "*/*"), BY_ADMIN);
    let mocks = [
        Mock::install(&server, MUTATING, "w", fields(), allow).await,
        Mock::install(&server, VALIDATING, "w", fields(), allow).await,
    ];
    let (none, debugger) = (
        Value::Null,
        json!({"spec": {"ephemeralContainers": [{"name": "debug", "image": "i"}]}}),
    );
    let rows = [
        (
            "POST pods?fieldManager=m&dryRun=All",
            pod(json!({"name": "p"})),
            "CREATE pods - Pod p Pod - CreateOptions",
        ),
        (
            "POST pods",
            pod(json!({"name": "p"})),
            "CREATE pods - Pod p Pod - CreateOptions",
        ),
        (
            "PATCH pods/p",
            json!({"metadata": {"labels": {"a": "b"}}}),
            "UPDATE pods - Pod p Pod Pod UpdateOptions",
        ),
        (
            "PATCH pods/p/status",
            json!({"status": {"message": "m"}}),
            "UPDATE pods status Pod p Pod Pod UpdateOptions",
        ),
        (
            "PATCH pods/p/ephemeralcontainers",
            debugger,
            "UPDATE pods ephemeralcontainers Pod p Pod Pod UpdateOptions",
        ),
        (
            "PATCH pods/p/resize",
            json!({}),
            "UPDATE pods resize Pod p Pod Pod UpdateOptions",
        ),
        (
            "POST pods/p/exec?command=ls&stdout=1",
            none.clone(),
            "CONNECT pods exec PodExecOptions p PodExecOptions - -",
        ),
        (
            "POST pods/p/attach?stdout=1",
            none.clone(),
            "CONNECT pods attach PodAttachOptions p PodAttachOptions - -",
        ),
        (
            "POST pods/p/portforward?ports=80",
            none.clone(),
            "CONNECT pods portforward PodPortForwardOptions p PodPortForwardOptions - -",
        ),
        (
            "GET pods/p/proxy/a%20b",
            none.clone(),
            "CONNECT pods proxy PodProxyOptions p PodProxyOptions - -",
        ),
        (
            "GET services/s/proxy/",
            none.clone(),
            "CONNECT services proxy ServiceProxyOptions s ServiceProxyOptions - -",
        ),
        (
            "POST pods/p/binding",
            json!({"metadata": {"name": "p"}, "target": {"name": "n"}}),
            "CREATE pods binding Binding p Binding - CreateOptions",
        ),
        (
            "POST pods/p/eviction",
            json!({"metadata": {"name": "p"}}),
            "CREATE pods eviction Eviction p Eviction - CreateOptions",
        ),
        (
            "POST serviceaccounts/default/token",
            json!({"spec": {}}),
            "CREATE serviceaccounts token TokenRequest default TokenRequest - CreateOptions",
        ),
        (
            "PATCH replicasets/web/scale",
            json!({"spec": {"replicas": 0}}),
            "UPDATE replicasets scale Scale web Scale Scale UpdateOptions",
        ),
        (
            "DELETE replicasets/web",
            json!({"gracePeriodSeconds": 3}),
            "DELETE replicasets - ReplicaSet web - ReplicaSet DeleteOptions",
        ),
    ];
    for (index, (line, body, expected)) in rows.into_iter().enumerate() {
        let (method, path) = line.split_once(' ').unwrap();
        let group = if path.starts_with("replicasets") {
            "apis/apps"
        } else {
            "api"
        };
        let (_, answer) = server
            .json(
                method,
                &format!("/{group}/v1/namespaces/default/{path}"),
                body,
            )
            .await;
        for mock in &mocks {
            let seen = Vec::from_iter(mock.requests()[index..].iter().map(summary));
            assert_eq!(seen, [expected], "{line}: {answer}");
        }
    }
    let requests = mocks[0].requests();
    let options = json!({"kind": "CreateOptions", "apiVersion": "meta.k8s.io/v1", "dryRun": ["All"], "fieldManager": "m"});
    for (index, pointer, expected) in [
        (0, "/options", options),
        (0, "/dryRun", json!(true)),
        (
            0,
            "/userInfo/groups",
            json!(["system:masters", "system:authenticated"]),
        ),
        (6, "/object/command", json!(["ls"])),
        (8, "/object/ports", json!([80])),
        (9, "/object/path", json!("/a b")),
        (11, "/object/target/name", json!("n")),
        (15, "/options/gracePeriodSeconds", json!(3)),
    ] {
        assert_eq!(
            requests[index].pointer(pointer),
            Some(&expected),
            "{index} {pointer}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn subresources_with_a_kind_of_their_own_are_mutated_and_denied() {
    let server = server().await;
    ok(&server, "POST", SETS, replica_set()).await;
    ok(&server, "POST", PODS, pod(json!({"name": "p"}))).await;
    let mutate = |request: &Value| match text(&request["subResource"]) {
        "scale" => add("/spec/replicas", json!(1)),
        "binding" => add("/metadata/labels", json!({"zone": "z"})),
        "eviction" => add("/deleteOptions", json!({"gracePeriodSeconds": 77})),
        _ => add("/container", json!("chosen")),
    };
    let fields = on("*", "*/scale pods/binding pods/eviction pods/exec");
    Mock::install(&server, MUTATING, "w", fields, mutate).await;
    Mock::install(&server, VALIDATING, "w", on("CONNECT", "pods/attach"), deny).await;
    let scale = ok(
        &server,
        "PATCH",
        &format!("{SETS}/web/scale"),
        json!({"spec": {"replicas": 9}}),
    )
    .await;
    assert_eq!(scale["spec"]["replicas"], 1);
    ok(
        &server,
        "POST",
        &format!("{PODS}/p/binding"),
        json!({"metadata": {"name": "p"}, "target": {"name": "n"}}),
    )
    .await;
    for (path, part) in [
        ("exec?command=ls&stdout=1", "container chosen is not valid"),
        ("attach?stdout=1", "denied by the mock"),
    ] {
        let (_, status) = server
            .json("POST", &format!("{PODS}/p/{path}"), Value::Null)
            .await;
        assert!(text(&status["message"]).contains(part), "{status}");
    }
    ok(
        &server,
        "POST",
        &format!("{PODS}/p/eviction"),
        json!({"metadata": {"name": "p"}}),
    )
    .await;
    let metadata = server.get(&format!("{PODS}/p")).await.1["metadata"].take();
    assert_eq!(
        (
            &metadata["labels"]["zone"],
            &metadata["deletionGracePeriodSeconds"]
        ),
        (&json!("z"), &json!(77))
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn each_object_of_an_atomic_apply_or_a_collection_is_reviewed() {
    let server = server().await;
    Mock::install(&server, MUTATING, "w", on("CREATE", "configmaps"), |_| {
        add("/metadata/labels", json!({"seen": "yes"}))
    })
    .await;
    let judge = |request: &Value| {
        if request["name"] == "bad" {
            deny(request)
        } else {
            json!({"allowed": true, "warnings": [format!("saw {}", text(&request["name"]))]})
        }
    };
    let validating = Mock::install(
        &server,
        VALIDATING,
        "w",
        on("CREATE DELETE", "configmaps"),
        judge,
    )
    .await;
    let apply = async |names: [&str; 2]| {
        let manifests = names.map(|name| map(name, "1").to_string()).join("\n---\n");
        let body = json!({"files": [{"name": "f", "text": manifests}]});
        server
            .json("POST", "/reckon/v1/apply?fieldManager=m", body)
            .await
    };
    let (code, status) = apply(["a", "bad"]).await;
    assert!(
        code == 422 && text(&status["message"]).contains("denied by the mock"),
        "{status}"
    );
    assert_eq!(server.get(&format!("{MAPS}/a")).await.0, 404);
    let (_, report) = apply(["a", "b"]).await;
    assert_eq!(
        report["objects"][1]["warnings"],
        json!(["saw b"]),
        "{report}"
    );
    assert_eq!(validating.requests()[0]["options"]["fieldManager"], "m");

    let before = validating.calls();
    let path = format!("{MAPS}?labelSelector=seen");
    let (_, headers, deleted) = server
        .exchange("DELETE", &path, "application/json", "{}".into())
        .await;
    assert_eq!(
        (items(&deleted["items"]).len(), validating.calls() - before),
        (2, 2)
    );
    assert_eq!(headers.get_all("warning").iter().count(), 2);
}
