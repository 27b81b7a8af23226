//! Tokens that a user asks for.

use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::{Value, json};

use super::{Bearer, MAPS, create_token, review, wait_until_refused};
use crate::harness::cluster::{Cluster, said_by};
use crate::harness::wait;

pub fn request_and_review(cluster: &Cluster) {
    let long = cluster.kubectl_with(&["create", "token", "robot", "--duration=3h"], "");
    let warning = "requested expiration of 10800 seconds shortened to 7200 seconds";
    assert!(said_by(&long).contains(warning));

    let token = create_token(cluster, &["--audience=vault", "--audience=other"]);
    for (audiences, expected) in [
        (&[][..], json!(["other"])),
        (&["vault", "x"], json!(["vault"])),
        (&["x"], json!(null)),
    ] {
        let status = review(cluster, &token, audiences);
        assert_eq!(status["audiences"], expected, "{status}");
        assert_eq!(status["authenticated"] == true, !expected.is_null());
    }
    let refused = json!({"user": {}, "error": "invalid bearer token"});
    assert_eq!(review(cluster, "nonsense", &[]), refused);

    cluster.kubectl(&["create", "secret", "generic", "lease"]);
    let binding = ["--bound-object-kind=Secret", "--bound-object-name=lease"];
    let bound = create_token(cluster, &binding);
    for server in 1..=3 {
        assert_eq!(Bearer::new(cluster, server).code(&bound, MAPS, None), 200);
    }
    cluster.kubectl(&["delete", "secret/lease"]);
    wait_until_refused(cluster, &bound);

    let node = ["--as=system:node:a", "--as-group=system:nodes"];
    let role = [
        "create",
        "role",
        "mint",
        "--verb=create",
        "--resource=serviceaccounts/token",
    ];
    cluster.kubectl(&role);
    cluster.kubectl(&[
        "create",
        "rolebinding",
        "mint",
        "--role=mint",
        "--group=system:nodes",
    ]);
    let unbound = cluster.kubectl_with(&[&["create", "token", "robot"], &node[..]].concat(), "");
    let said = said_by(&unbound);
    assert!(
        said.contains("node requested token not bound to a pod"),
        "{said}"
    );
}

pub fn connection_gets_a_users_limits(cluster: &Cluster) {
    let (token, client) = (create_token(cluster, &[]), Bearer::new(cluster, 2));
    let large = json!({"metadata": {"name": "large"}, "data": {"a": "x".repeat(600_000)}});
    let first = client.send(&token, MAPS, Some(large), 30).unwrap();
    assert_eq!(first.status(), 201);
    let schema = cluster.kubectl_json(&["get", "flowschema/service-accounts"]);
    let header = first.headers()["x-kubernetes-pf-flowschema-uid"].to_str();
    assert_eq!(schema["metadata"]["uid"], header.unwrap());

    let watch = format!("{MAPS}?watch=1&fieldSelector=metadata.name=none");
    let watches = Vec::from_iter((0..150).map(|_| client.send(&token, &watch, None, 30).unwrap()));
    assert!(watches.iter().all(|watch| watch.status() == 200));
    let long = format!("/version?padding={}", "a".repeat(40_000));
    assert_eq!(client.code(&token, &long, None), 200);

    // A request without the token has the small limits, even on this connection.
    let join = json!({"token": "x".repeat(40_000)});
    assert_eq!(client.code("", "/reckon/v1/join", Some(join)), 400);
    assert_eq!(Bearer::new(cluster, 2).code("", &long, None), 431);
}

pub fn token_in_a_secret(cluster: &Cluster) {
    let (api, client) = (cluster.api(1), Bearer::new(cluster, 3));
    let secret_when = |what: &str, is_ready: &dyn Fn(&Value) -> bool| {
        wait::until(what, 10, || {
            let secret = api.get("/api/v1/namespaces/default/secrets/legacy").body;
            is_ready(&secret).then_some(secret).ok_or("not yet")
        })
    };
    let decode = |value: &Value| {
        String::from_utf8(STANDARD.decode(value.as_str().unwrap()).unwrap()).unwrap()
    };
    let create = || {
        let metadata =
            json!({"name": "legacy", "annotations": {"kubernetes.io/service-account.name": "old"}});
        let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "type": "kubernetes.io/service-account-token"});
        cluster.apply(&secret.to_string());
        secret_when("the token", &|secret| secret["data"]["token"].is_string())
    };
    cluster.kubectl(&["create", "serviceaccount", "old"]);
    let secret = create();
    assert_eq!(decode(&secret["data"]["namespace"]), "default");
    assert!(decode(&secret["data"]["ca.crt"]).starts_with("-----BEGIN CERTIFICATE"));
    let token = decode(&secret["data"]["token"]);
    assert_eq!(client.code(&token, "/api", None), 200);
    secret_when("the date of its use", &|secret| {
        secret["metadata"]["labels"]["kubernetes.io/legacy-token-last-used"].is_string()
    });
    let invalid = "kubernetes.io/legacy-token-invalid-since=2020-01-01";
    cluster.kubectl(&["label", "secret/legacy", invalid]);
    wait_until_refused(cluster, &token);

    cluster.kubectl(&["delete", "secret/legacy"]);
    let second = decode(&create()["data"]["token"]);
    assert_eq!(client.code(&second, "/api", None), 200);
    wait_until_refused(cluster, &token);
    cluster.kubectl(&["delete", "serviceaccount/old"]);
    wait_until_refused(cluster, &second);
    secret_when("the Secret's deletion", &|secret| secret["code"] == 404);
}
