//! An authorization webhook on loopback, configured by flags and by a file.

use super::*;
use crate::harness::{MAPS, Setup, server_with};
use bytes::Bytes;
use http::Response;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::net::TcpListener;

type Specs = Arc<Mutex<Vec<Value>>>;

/// Starts a webhook that allows `ann` everything, denies `eve`, and fails for `max`. Returns its kubeconfig and what it is asked.
async fn webhook(folder: &Path) -> (PathBuf, Specs) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/review", listener.local_addr().unwrap());
    let (path, specs) = (folder.join("kubeconfig"), Specs::default());
    let kubeconfig = json!({
        "apiVersion": "v1", "kind": "Config", "current-context": "c",
        "clusters": [{"name": "c", "cluster": {"server": url}}], "users": [{"name": "u", "user": {}}],
        "contexts": [{"name": "c", "context": {"cluster": "c", "user": "u"}}],
    });
    std::fs::write(&path, kubeconfig.to_string()).unwrap();
    let seen = specs.clone();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let seen = seen.clone();
            let service = service_fn(move |request| answer(request, seen.clone()));
            tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
        }
    });
    (path, specs)
}

async fn answer(request: Request<Incoming>, seen: Specs) -> http::Result<Response<Full<Bytes>>> {
    let body = request.into_body().collect().await.unwrap().to_bytes();
    let mut review: Value = serde_json::from_slice(&body).unwrap();
    seen.lock().unwrap().push(review["spec"].clone());
    let user = review["spec"]["user"].clone();
    review["status"] =
        json!({"allowed": user == "ann", "denied": user == "eve", "reason": "the mock says so"});
    let response = Response::builder().status(match user.as_str() {
        Some("max") => 400,
        Some("busy") => 503,
        _ => 200,
    });
    response.body(Full::new(review.to_string().into()))
}

fn setup(flags: Vec<String>) -> Setup {
    Setup {
        flags,
        ..Setup::default()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn admission_gets_the_answer_of_an_uncached_webhook() {
    let folder = tempfile::tempdir().unwrap();
    let (kubeconfig, specs) = webhook(folder.path()).await;
    let config = vec![
        format!(
            "--authorization-webhook-config-file={}",
            kubeconfig.display()
        ),
        "--authorization-webhook-cache-authorized-ttl=0".to_owned(),
    ];
    let server = &server_with(setup(config)).await;
    let (post, wide) = (
        format!("POST {ROLES}"),
        role("wide", &[rule(&["*"], &["*"])]),
    );
    grant(server, "bob", &[rule(&["create"], &["roles"])]).await;
    grant(server, "max", &[rule(&["create"], &["roles"])]).await;
    expect(server, "bob", &post, &wide, 403).await;
    expect(server, "max", &post, &wide, 403).await;
    expect(server, "ann", &post, &wide, 201).await;
    let specs = specs.lock().unwrap();
    let asked = Vec::from_iter(specs.iter().filter(|spec| spec["user"] == "ann"));
    let verbs = Value::from_iter(
        asked
            .iter()
            .map(|spec| spec["resourceAttributes"]["verb"].clone()),
    );
    assert_eq!(verbs, json!(["create", "escalate", "escalate"]));
    assert_eq!(asked[0]["group"], json!(["team", "system:authenticated"]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_configuration_sets_order_conditions_and_failure_policy_and_is_reloaded() {
    let folder = tempfile::tempdir().unwrap();
    let ((kubeconfig, specs), path) = (webhook(folder.path()).await, folder.path().join("config"));
    let write = |policy: &str, last: &str| {
        let webhook = json!({
            "timeout": "10s", "subjectAccessReviewVersion": "v1", "failurePolicy": policy,
            "connectionInfo": {"type": "KubeConfigFile", "kubeConfigFile": kubeconfig},
            "matchConditionSubjectAccessReviewVersion": "v1", "matchConditions": [{"expression": "request.user != 'joe'"}],
        });
        let authorizers = json!([{"type": "Webhook", "name": "w", "webhook": webhook}, {"type": last, "name": "last"}]);
        let config = json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "AuthorizationConfiguration", "authorizers": authorizers});
        std::fs::write(&path, config.to_string()).unwrap();
    };
    write("Deny", "RBAC");
    let config = vec![format!("--authorization-config={}", path.display())];
    let server = &server_with(setup(config)).await;
    for user in ["bob", "eve", "max", "joe"] {
        grant(server, user, &[rule(&["list"], &["configmaps"])]).await;
    }
    for (user, code) in [
        ("ann", 200),
        ("ann", 200),
        ("bob", 200),
        ("max", 500),
        ("joe", 200),
    ] {
        get(server, user, MAPS, code).await;
    }
    assert!(message(&get(server, "eve", MAPS, 403).await).ends_with(": the mock says so"));
    get(server, "max", "/livez", 200).await;
    let users = Value::from_iter(
        specs
            .lock()
            .unwrap()
            .iter()
            .map(|spec| spec["user"].clone()),
    );
    assert_eq!(users, json!(["ann", "bob", "max", "eve"]));

    let spec = json!({"user": "eve", "uid": "1", "extra": {"a": ["b"]}, "nonResourceAttributes": {"verb": "get", "path": "/x"}});
    let reviews = "/apis/authorization.k8s.io/v1/subjectaccessreviews";
    let (_, review) = server.json("POST", reviews, json!({"spec": spec})).await;
    assert_eq!(review["status"]["denied"], true, "{review}");
    assert_eq!(specs.lock().unwrap().last(), Some(&spec));

    get(server, "busy", MAPS, 500).await;
    assert_eq!(
        specs
            .lock()
            .unwrap()
            .iter()
            .filter(|spec| spec["user"] == "busy")
            .count(),
        5
    );

    // An invalid file leaves the chain as it is.
    write("NoOpinion", "ABAC");
    tokio::time::sleep(Duration::from_millis(1_500)).await;
    get(server, "max", MAPS, 500).await;
    write("NoOpinion", "RBAC");
    for _ in 0..100 {
        if send(server, "max", &format!("GET {MAPS}"), &Value::Null)
            .await
            .0
            == 200
        {
            return;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    panic!("the configuration was not reloaded");
}
