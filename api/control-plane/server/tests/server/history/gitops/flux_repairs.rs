//! `why`, undo and restore under Flux. The cases share one server, and each has its own namespace and commits.

use serde_json::{Value, json};
use types::json::{items, text};

use super::tools::{self, Flux, Writer, commit, config_map, namespace};
use super::{ask, config_maps, get, git_log, of_commit, search};
use crate::harness::{Server, server};

#[tokio::test(flavor = "multi_thread")]
async fn the_records_of_a_helm_release_belong_to_it() {
    let server = server().await;
    tools::install(&server).await;

    Box::pin(deleted_release_returns_with_its_records(&server)).await;
    Box::pin(restore_leaves_the_records(&server)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_undo_says_whether_a_kustomization_will_take_it_back() {
    let server = server().await;
    tools::install(&server).await;

    Box::pin(suspended_under_a_parent(&server)).await;
    Box::pin(unable_to_apply(&server)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_link_leads_to_a_created_object_and_to_an_edited_input() {
    let server = server().await;
    tools::install(&server).await;

    Box::pin(object_that_a_commit_creates(&server)).await;
    Box::pin(commit_that_changes_values(&server)).await;
    Box::pin(source_on_another_branch(&server)).await;
}

/// Alice creates the manager, and the namespace of its name.
async fn created<'a>(server: &Server, manager: Flux<'a>) -> Flux<'a> {
    let alice = Writer::person(server, "alice");
    let name = text(&manager.manifest["metadata"]["name"]);
    alice.apply(&namespace(name)).await;
    alice.apply(&manager.manifest).await;
    manager
}

async fn restore(server: &Server, request: Value) -> Value {
    let user = ("alice", "system:masters");
    ask(server, user, "restore", Some(request)).await
}

async fn undo(server: &Server, revision: u64) -> Value {
    restore(server, json!({"undo": {"revision": revision}})).await
}

/// The command that `why` advises for a deleted ConfigMap.
async fn advice(server: &Server, namespace: &str, name: &str) -> Value {
    let object = format!("resource=configmaps&namespace={namespace}&name={name}");
    let answer = get(server, &format!("why?{object}&state=true&diagnose=true")).await;
    answer["state"]["repair"]["commands"][0].clone()
}

/// The sentences of one list of a result.
fn notes(result: &Value, list: &str) -> String {
    Vec::from_iter(items(&result[list]).iter().map(|it| text(&it["why"]))).join("\n")
}

/// Null if the ConfigMap does not exist.
async fn value(server: &Server, namespace: &str, name: &str) -> Value {
    let path = tools::path(&config_map(namespace, name, ""));
    server.get(&path).await.1["data"]["k"].clone()
}

async fn last_write(server: &Server, namespace: &str, name: &str) -> u64 {
    let query = format!("resource=configmaps&namespace={namespace}&name={name}");
    let changes = search(server, &query).await;
    changes.last().unwrap()["revision"].as_u64().unwrap()
}

async fn has_record(server: &Server, release: &Flux<'_>, version: usize) -> bool {
    server.get(&tools::path(&release.record(version))).await.0 == 200
}

async fn deleted_release_returns_with_its_records(server: &Server) {
    let mut shop = created(server, Flux::helm_release(server, "shop")).await;
    for version in ["1.0.0", "2.0.0", "3.0.0"] {
        shop.sync(version, &[config_map("shop", "c", version)])
            .await;
    }
    let bob = Writer::person(server, "bob");
    let deletion = bob.delete(&shop.manifest).await.unwrap();
    shop.finalize().await;

    let command = advice(server, "shop", "c").await;
    assert_eq!(command, format!("reckon undo {deletion}"));

    let result = undo(server, deletion).await;
    assert_eq!(result["exitCode"], 0, "{result}");
    assert!(items(&result["questions"]).is_empty(), "{result}");
    assert_eq!(value(server, "shop", "c").await, "3.0.0");
    for version in 1..=3 {
        assert!(has_record(server, &shop, version).await, "{version}");
    }
}

async fn restore_leaves_the_records(server: &Server) {
    let mut store = created(server, Flux::helm_release(server, "store")).await;
    store.sync("1.0.0", &[config_map("store", "c", "1")]).await;
    let moment = get(server, "revision").await["revision"].to_string();
    store.sync("2.0.0", &[config_map("store", "c", "2")]).await;

    let result = restore(server, json!({"at": moment, "namespace": "store"})).await;
    assert_eq!(result["exitCode"], 0, "{result}");
    assert!(notes(&result, "warnings").contains("does not heal"));
    assert_eq!(value(server, "store", "c").await, "1");
    assert!(has_record(server, &store, 2).await);
}

async fn suspended_under_a_parent(server: &Server) {
    let mut root = created(server, Flux::kustomization(server, "root")).await;
    let rows = [
        ("by-kubectl", "kubectl/v1.37.0", 1),
        ("by-flux", "flux/v2.9.0", 0),
    ];
    let children = rows.map(|(name, ..)| Flux::kustomization(server, name));
    let manifests = children.each_ref().map(|it| it.manifest.clone());
    root.sync(&commit('c'), &manifests).await;

    for ((name, client, exit_code), mut child) in rows.into_iter().zip(children) {
        let bob = Writer::new(server, "bob", client);
        bob.apply(&namespace(name)).await;
        for (digit, value) in [('c', "1"), ('d', "2")] {
            child
                .sync(&commit(digit), &[config_map(name, "c", value)])
                .await;
        }
        bob.patch(&child.manifest, json!({"spec": {"suspend": true}}))
            .await;

        let result = undo(server, last_write(server, name, "c").await).await;
        assert_eq!(result["exitCode"], exit_code, "{result}");
        let names_parent = notes(&result, "left").contains("Kustomization flux-system/root");
        let is_held = notes(&result, "warnings").contains("is suspended");
        assert_eq!((names_parent, is_held), (exit_code == 1, exit_code == 0));
    }
}

async fn unable_to_apply(server: &Server) {
    let mut stuck = created(server, Flux::kustomization(server, "stuck")).await;
    for (digit, value) in [('1', "1"), ('2', "2")] {
        stuck
            .sync(&commit(digit), &[config_map("stuck", "c", value)])
            .await;
    }
    stuck.fail(&commit('3'), "ReconciliationFailed").await;

    let result = undo(server, last_write(server, "stuck", "c").await).await;
    assert_eq!(result["exitCode"], 0, "{result}");
    let warning = "Kustomization flux-system/stuck failed at its last attempt, and may";
    assert!(notes(&result, "warnings").contains(warning), "{result}");
}

async fn object_that_a_commit_creates(server: &Server) {
    let mut plain = created(server, Flux::kustomization(server, "plain")).await;
    let maps = ["old", "new"].map(|name| config_map("plain", name, "1"));
    plain.sync(&commit('a'), &maps[..1]).await;
    plain.sync(&commit('b'), &maps).await;

    assert_eq!(of_commit(server, "aaaa").await, ["created old"]);
    assert_eq!(of_commit(server, "bbbb").await, ["created new"]);
}

async fn commit_that_changes_values(server: &Server) {
    let mut values = created(server, Flux::kustomization(server, "values")).await;
    let mut cache = Flux::helm_release(server, "cache");
    cache.manifest["spec"]["valuesFrom"] = json!([{"kind": "ConfigMap", "name": "sizes"}]);
    let mut cache = created(server, cache).await;

    for (digit, size) in [('1', "small"), ('2', "large")] {
        let sizes = config_map("flux-system", "sizes", size);
        values.sync(&commit(digit), &[sizes]).await;
        cache.sync("1.0.0", &[config_map("cache", "c", size)]).await;
    }

    let expected = format!(
        "updated c: Flux's HelmRelease flux-system/cache, whose ConfigMap flux-system/sizes was edited by Kustomization \
         flux-system/values, which synced {}",
        git_log('1', '2', "values")
    );
    assert_eq!(config_maps(server, "cache").await[1..], [expected]);
}

async fn source_on_another_branch(server: &Server) {
    let mut moved = created(server, Flux::kustomization(server, "moved")).await;
    let kept = |value| config_map("moved", "kept", value);
    let dropped = config_map("moved", "dropped", "1");
    moved.sync(&commit('4'), &[kept("1"), dropped]).await;

    let bob = Writer::person(server, "bob");
    let branch = json!({"spec": {"ref": {"branch": "test"}}});
    let edit = bob.patch(&tools::git_repository(), branch).await;
    moved.sync(&commit('5'), &[kept("2")]).await;

    let expected = format!(
        "updated kept: Flux's Kustomization flux-system/moved, whose GitRepository flux-system/shop was edited by bob at revision \
         {edit}, which synced {}",
        git_log('4', '5', "moved")
    );
    assert_eq!(config_maps(server, "moved").await[2], expected);
    let command = advice(server, "moved", "dropped").await;
    assert_eq!(command, format!("reckon undo {edit}"));

    let result = undo(server, edit).await;
    assert_eq!(result["exitCode"], 0, "{result}");
    assert_eq!(value(server, "moved", "dropped").await, "1");
}
