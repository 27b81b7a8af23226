//! `why` for objects that a manager has deleted: with their namespace, and again after an undo.

use std::time::Duration;

use serde_json::{Value, json};
use types::json::{items, text};

use super::tools::{self, Application, Writer, commit, config_map, git, namespace, object};
use super::{ask, get, git_log};
use crate::harness::{Server, server};

#[tokio::test(flavor = "multi_thread")]
async fn why_leads_from_a_deleted_object_to_its_commit() {
    let server = server().await;
    tools::install(&server).await;

    Box::pin(object_of_a_pruned_namespace(&server)).await;
    Box::pin(undo_that_was_taken_back(&server)).await;
}

fn why(namespace: &str, name: &str) -> String {
    format!("why?resource=configmaps&namespace={namespace}&name={name}&state=true&diagnose=true")
}

fn git_step(old: char, new: char, name: &str) -> String {
    let commits = git_log(old, new, name);
    format!(
        "revert the commit that did this, among {commits}, and let Application argocd/{name} sync"
    )
}

async fn object_of_a_pruned_namespace(server: &Server) {
    let alice = Writer::person(server, "alice");
    let mut shop = Application::new(server, "shop", &[git("shop")]);
    alice.apply(&shop.manifest).await;
    shop.sync(&[&commit('a')], &[namespace("shop")]).await;
    let by_hand = config_map("shop", "by-hand", "1");
    alice.apply(&by_hand).await;

    shop.sync(&[&commit('b')], &[]).await;
    for _ in 0..1_000 {
        if server.get(&tools::path(&by_hand)).await.0 == 404 {
            break;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }

    let state = &get(server, &why("shop", "by-hand")).await["state"];
    let pruning = items(&state["deletion"]["chain"]).last().unwrap();
    assert_eq!(pruning["key"]["resource"], "namespaces", "{state}");
    assert_eq!(pruning["managed"]["reason"], "commit", "{state}");

    let afterwards = format!("reckon undo {}", pruning["revision"]);
    let advice = json!({"step": git_step('a', 'b', "shop"), "afterwards": afterwards});
    assert_eq!(state["git"], advice);
    assert_eq!(state["repair"], Value::Null);
}

async fn undo_that_was_taken_back(server: &Server) {
    let alice = Writer::person(server, "alice");
    let mut team = Application::new(server, "team", &[git("team")]);
    alice.apply(&namespace("team")).await;
    alice.apply(&team.manifest).await;
    let maps = [config_map("team", "t", "1")];
    team.sync(&[&commit('c')], &maps).await;
    team.sync(&[&commit('d')], &[]).await;

    let first = get(server, &why("team", "t")).await;
    let pruning = &first["state"]["deletion"]["chain"][0]["revision"];
    let undo = json!({"undo": {"revision": pruning}});
    ask(server, ("alice", "system:masters"), "restore", Some(undo)).await;

    // The fixture prunes what its last comparison wanted.
    team.begin(&[&commit('d')], &maps).await;
    team.sync(&[&commit('d')], &[]).await;
    let state = &get(server, &why("team", "t")).await["state"];
    assert_eq!(
        state["deletion"]["chain"][0]["managed"]["reason"], "drift",
        "{state}"
    );
    assert_eq!(state["git"]["step"], git_step('c', 'd', "team"));
    assert_eq!(state["git"]["afterwards"], format!("reckon undo {pruning}"));

    let_eve_read_config_maps(server).await;
    let answer = ask(server, ("eve", "team"), &why("team", "t"), None).await;
    let step = text(&answer["state"]["git"]["step"]);
    assert_eq!(step, "correct the source of Application argocd/team");
    for hidden in ["git.example.com", "cccccccccccc", "dddddddddddd"] {
        assert!(!answer.to_string().contains(hidden), "{answer}");
    }
}

async fn let_eve_read_config_maps(server: &Server) {
    let rbac = |kind| object("rbac.authorization.k8s.io/v1", kind, "team", "eve");
    let mut role = rbac("Role");
    role["rules"] = json!([
        {"apiGroups": [""], "resources": ["configmaps"], "verbs": ["get", "list"]},
        {"apiGroups": ["reckon.dev"], "resources": ["history"], "verbs": ["get"]},
    ]);
    let mut binding = rbac("RoleBinding");
    binding["roleRef"] = json!({"kind": "Role", "name": "eve"});
    binding["subjects"] = json!([{"kind": "User", "name": "eve"}]);

    let admin = Writer::person(server, "admin");
    admin.apply(&role).await;
    admin.apply(&binding).await;
}
