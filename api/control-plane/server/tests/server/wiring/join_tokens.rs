//! Reusable tokens and user certificates: who is admitted, and what the others are told.

use super::join::{request, signing};
use crate::harness::{Server, server};
use serde_json::{Value, json};
use std::time::Duration;

const TOKENS: &str = "/reckon/v1/tokens";
const JOIN: &str = "/reckon/v1/join";
const CERTIFICATES: &str = "/reckon/v1/certificates";

async fn create(server: &Server, role: &str, ttl_s: u64) -> String {
    let asked = json!({"role": role, "ttlSeconds": ttl_s});
    let (code, created) = server.json("POST", TOKENS, asked).await;
    assert_eq!(code, 201, "{created}");
    created["token"].as_str().unwrap().to_owned()
}

async fn join_server(server: &Server, token: &str, key: &str, name: &str) -> (u16, Value) {
    let candidate = json!({"name": name, "address": format!("{name}.test:6443")});
    let body = json!({"token": token, "certificateRequest": key, "server": candidate});
    server.post_as(None, JOIN, body).await
}

async fn join_node(server: &Server, token: &str, key: &str, name: &str) -> (u16, Value) {
    let body = json!({"token": token, "certificateRequest": key, "node": {"name": name}});
    server.post_as(None, JOIN, body).await
}

#[track_caller]
fn refused((code, answer): (u16, Value), expected: u16, says: &str) {
    let message = answer["message"].as_str().unwrap_or_default();
    assert!(code == expected && message.contains(says), "{answer}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_token_admits_new_names_and_only_it_yields_the_authority_key() {
    let folder = tempfile::tempdir().unwrap();
    let (server, _hub, _) = signing(folder.path()).await;
    let (token, key) = (create(&server, "server", 60).await, request());
    let ca_key = std::fs::read_to_string(folder.path().join("ca.key")).unwrap();
    // The second request stands for a retry after a lost answer.
    for _ in 0..2 {
        let (code, place) = join_server(&server, &token, &key, "server-2").await;
        assert_eq!((code, &place["id"]), (200, &json!(2)), "{place}");
        assert_eq!(place["authorityKey"], ca_key);
    }
    let (_, third) = join_server(&server, &token, &request(), "server-3").await;
    assert_eq!(third["id"], 3, "{third}");
    for name in ["server-1", "server-2"] {
        let taken = join_server(&server, &token, &request(), name).await;
        refused(taken, 403, "is already a member");
    }
    let renewal = json!({"certificateRequest": key});
    let (code, renewed) = server.post_as(None, JOIN, renewal).await;
    assert_eq!((code, &renewed["authorityKey"]), (200, &Value::Null));

    let agent = create(&server, "agent", 60).await;
    let renamed = agent.replacen("agent", "server", 1);
    let wrong_secret = token.replacen('.', ".0", 1);
    for (token, says) in [
        (&agent, "can only join agents"),
        (&renamed, "unknown, expired or deleted"),
        (&wrong_secret, "unknown, expired or deleted"),
    ] {
        let answer = join_server(&server, token, &request(), "server-4").await;
        refused(answer, 403, says);
    }
    let as_node = join_node(&server, &token, &request(), "a").await;
    refused(as_node, 403, "can only join servers");
    let old_client = json!({"token": token, "certificateRequest": key});
    refused(server.post_as(None, JOIN, old_client).await, 403, "upgrade");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_agent_token_cannot_take_the_name_of_another_node() {
    let folder = tempfile::tempdir().unwrap();
    let (server, _hub, _) = signing(folder.path()).await;
    let (token, first, second) = (create(&server, "agent", 60).await, request(), request());
    let register = async |name: &str| {
        let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": name}});
        assert_eq!(server.json("POST", "/api/v1/nodes", node).await.0, 201);
    };
    let (code, joined) = join_node(&server, &token, &first, "a").await;
    assert_eq!((code, &joined["authorityKey"]), (200, &Value::Null));
    assert_eq!(joined["servers"][0]["name"], "server-1");
    let reserved = join_node(&server, &token, &second, "a").await;
    refused(reserved, 403, "another machine is joining as a");

    // The node b has a certificate of its own, and so no claim.
    for name in ["a", "b"] {
        register(name).await;
        let taken = join_node(&server, &token, &second, name).await;
        refused(taken, 403, "already exists");
    }
    assert_eq!(join_node(&server, &token, &first, "a").await.0, 200);
    let deleted = server.json("DELETE", "/api/v1/nodes/a", json!({})).await;
    assert_eq!(deleted.0, 200, "{deleted:?}");
    assert_eq!(join_node(&server, &token, &second, "a").await.0, 200);
    let invalid = join_node(&server, &token, &second, "A_b").await;
    refused(invalid, 400, "not a valid node name");
}

#[tokio::test(flavor = "multi_thread")]
async fn tokens_expire_and_can_be_deleted() {
    let folder = tempfile::tempdir().unwrap();
    let (server, _hub, _) = signing(folder.path()).await;
    let (long, short) = (
        create(&server, "agent", 60).await,
        create(&server, "agent", 1).await,
    );
    tokio::time::sleep(Duration::from_millis(1_100)).await;
    let expired = join_node(&server, &short, &request(), "a").await;
    refused(expired, 403, "expired at");
    let parts: Vec<&str> = long.split('.').collect();
    let (_, listed) = server.get(TOKENS).await;
    assert_eq!(listed["tokens"].as_array().unwrap().len(), 1, "{listed}");
    assert_eq!(listed["tokens"][0]["id"], parts[0]);
    let view = server.replica().view();
    let mut stored = view.objects().map(|object| object.to_value().to_string());
    assert!(!stored.any(|object| object.contains(parts[1])));

    let path = format!("{TOKENS}/{}", parts[0]);
    assert_eq!(server.json("DELETE", &path, json!({})).await.0, 200);
    refused(
        server.json("DELETE", &path, json!({})).await,
        404,
        "no token",
    );
    refused(
        join_node(&server, &long, &request(), "a").await,
        403,
        "deleted",
    );
    create(&server, "server", 60).await;
    assert_eq!(server.replica().view().list("~tokens", None).count(), 1);
}

#[tokio::test(start_paused = true)]
async fn user_certificates_are_not_issued_for_servers_or_nodes() {
    let folder = tempfile::tempdir().unwrap();
    let (signer, _hub, _) = signing(folder.path()).await;
    let asked = |user: &str, group: &str| json!({"user": user, "groups": [group], "ttlSeconds": 60, "certificateRequest": request()});
    for _ in 0..2 {
        let (code, issued) = signer.json("POST", CERTIFICATES, asked("ann", "dev")).await;
        assert_eq!(code, 201, "{issued}");
    }
    for (user, group, says) in [
        ("ann", "system:reckon:servers", "reserved"),
        ("ann", "system:nodes", "reserved"),
        ("system:node:a", "dev", "reserved"),
        ("", "dev", "not a valid user or group name"),
        ("ann", "a\nb", "not a valid user or group name"),
    ] {
        let answer = signer.json("POST", CERTIFICATES, asked(user, group)).await;
        refused(answer, 400, says);
    }
    let keyless = server().await;
    for (path, body) in [
        (CERTIFICATES, asked("ann", "dev")),
        (TOKENS, json!({"role": "agent"})),
    ] {
        refused(keyless.json("POST", path, body).await, 503, "--ca-key");
    }
}
