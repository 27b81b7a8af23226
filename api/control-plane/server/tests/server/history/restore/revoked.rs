//! What a person has revoked stays revoked in a restore from a backup, whose moment the cluster may have pruned, and when
//! the sandbox finds that a workload needs it.

use eventstore::Horizons;
use tokio::time::Instant;

use super::*;
use crate::harness::MAPS;

const BINDINGS: &str = "/apis/rbac.authorization.k8s.io/v1/namespaces/shop/rolebindings";
const LEAVER: &str = "rbac.authorization.k8s.io/rolebindings/shop/leaver";
const TOKEN: &str = "secrets/shop/join";

/// Makes a namespace with a token, a binding and a ConfigMap, and returns the request that restores it from a backup.
async fn back_up_shop(server: &Server) -> Value {
    put(server, NAMESPACES, json!({"metadata": {"name": "shop"}})).await;
    furnished(server, "shop").await;
    let token = json!({"metadata": {"name": "join"}, "type": "bootstrap.kubernetes.io/token", "stringData": {"token-secret": "leaked"}});
    put(server, &format!("{SHOP}/secrets"), token).await;
    let binding = json!({"metadata": {"name": "leaver"}, "roleRef": {"kind": "ClusterRole", "name": "admin"}, "subjects": [{"kind": "User", "name": "eve"}]});
    put(server, BINDINGS, binding).await;
    put(server, &format!("{SHOP}/configmaps"), map("settings", "1")).await;

    let view = server.replica().view();
    let objects = view
        .objects()
        .filter(|it| !it.key.hidden() && (it.key.namespace == "shop" || it.key.name == "shop"))
        .map(|it| json!({"resource": it.key.resource, "object": it.to_value()}));
    json!({
        "at": view.revision.to_string(),
        "namespace": "shop",
        "source": {"url": "file:///backups", "cluster": view.cluster},
        "objects": Vec::from_iter(objects),
    })
}

async fn delete_as_ann(server: &Server, paths: &[&str]) {
    for path in paths {
        write_as(server, "ann", &format!("DELETE {path}"), json!({})).await;
        gone(server, path).await;
    }
}

async fn revoke_and_lose_settings(server: &Server) {
    let token = format!("{SHOP}/secrets/join");
    let binding = format!("{BINDINGS}/leaver");
    let settings = format!("{SHOP}/configmaps/settings");
    delete_as_ann(server, &[&token, &binding, &settings]).await;
}

async fn prune_all(server: &Server) {
    let replica = server.replica();
    let name = replica.name().into();
    let mut request = replica.request(Actor::Server { name }, Cause::default());
    let horizons = Horizons {
        all: replica.view().revision,
        resources: Vec::new(),
    };
    let draft = Draft {
        intent: Intent::Prune,
        expectations: Vec::new(),
        command: Command::Prune(horizons),
    };

    let deadline = Instant::now() + Duration::from_secs(30);
    let proposed = replica.propose(&mut request, draft, deadline).await;
    proposed.unwrap();
}

async fn upload(server: &Server, request: &Value) -> Value {
    let path = "/reckon/v1/restore/upload";
    let (code, done) = server.json("POST", path, request.clone()).await;
    assert_eq!(code, 200, "{done}");
    done
}

#[track_caller]
fn assert_asks(done: &Value, why: &str) {
    assert_eq!(items(done), ["created configmaps/settings"], "{done}");
    assert_eq!(done["exitCode"], 1);
    assert_eq!(types::json::items(&done["questions"]).len(), 2, "{done}");

    let left = notes(&done["left"]);
    assert_eq!(left.len(), 2, "{left:?}");
    for (note, key) in left.iter().zip([LEAVER, TOKEN]) {
        assert!(note.starts_with(&format!("{key}: {why}")), "{note}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revocation_after_the_pruned_moment_is_a_question() {
    let server = server().await;
    let request = back_up_shop(&server).await;
    put(&server, MAPS, map("later", "1")).await;
    prune_all(&server).await;
    revoke_and_lose_settings(&server).await;

    assert_asks(&upload(&server, &request).await, "ann revoked");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pruned_deletion_is_a_question_that_the_name_answers() {
    let server = server().await;
    let request = back_up_shop(&server).await;
    revoke_and_lose_settings(&server).await;
    prune_all(&server).await;

    let done = upload(&server, &request).await;
    assert_asks(&done, "somebody may have revoked");

    let answer = done["questions"][0]["yes"]["request"]["revert"].clone();
    let done = upload(&server, &with(&request, "revert", answer)).await;
    let expected = "created rbac.authorization.k8s.io/rolebindings/leaver";
    assert_eq!(items(&done), [expected], "{done}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_namespace_that_was_deleted_after_the_pruned_moment_returns_whole() {
    let server = server().await;
    let request = back_up_shop(&server).await;
    put(&server, MAPS, map("later", "1")).await;
    prune_all(&server).await;
    delete_as_ann(&server, &[SHOP]).await;

    let done = upload(&server, &request).await;
    assert_eq!(done["exitCode"], 0, "{done}");
    there(&server, &format!("{SHOP}/secrets/join")).await;
    there(&server, &format!("{BINDINGS}/leaver")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn another_clusters_objects_are_asked_about_only_once_they_were_revoked_here() {
    let (source, server) = (server().await, server().await);
    let mut request = back_up_shop(&source).await;
    request["source"]["cluster"] = json!(uuid::Uuid::from_u128(1));
    for entry in request["objects"].as_array_mut().unwrap() {
        // This cluster lacks the keys of the other.
        if entry["resource"] == "secrets" {
            entry["object"] = source.get(&format!("{SHOP}/secrets/join")).await.1;
        }
    }

    let done = upload(&server, &request).await;
    assert_eq!(done["exitCode"], 0, "{done}");
    revoke_and_lose_settings(&server).await;

    let kept = json!([{"resource": "configmaps", "name": "kube-root-ca.crt"}]);
    let done = upload(&server, &with(&request, "exclude", kept)).await;
    assert_asks(&done, "ann revoked");
}

#[tokio::test(flavor = "multi_thread")]
async fn no_cure_gives_back_a_revoked_token_that_a_workload_needs() {
    let server = server().await;
    let token = json!({"metadata": {"name": "join"}, "type": "bootstrap.kubernetes.io/token"});
    put(&server, SECRETS, token).await;
    let mut web = deployment("web", 1);
    web["spec"]["template"]["spec"]["volumes"] =
        json!([{"name": "v", "secret": {"secretName": "join"}}]);
    put(&server, DEPLOYMENTS, web).await;
    listed(&server, PODS, |pods| pods.len() == 1).await;
    let request = moment(&server).await;

    let without = json!({"spec": {"template": {"spec": {"volumes": null}}}});
    patch(&server, &format!("{DEPLOYMENTS}/web"), without).await;
    delete_as_ann(&server, &[&format!("{SECRETS}/join")]).await;

    let done = restore(&server, request).await;
    assert_eq!(done["stopped"], true, "{done}");
    assert!(
        done["questions"].to_string().contains("ann revoked"),
        "{done}"
    );
    assert_eq!(done["cures"], Value::Null, "{done}");
}
