//! Flux. The cases share one server, and each has its own namespace and commits.

use serde_json::json;

use super::tools::{self, CHARTS, Flux, Writer, commit, config_map, namespace};
use super::{config_maps, first_git_log, git_log, of_commit};
use crate::harness::{Server, server};

#[tokio::test(flavor = "multi_thread")]
async fn history_leads_to_the_commit_or_person_behind_flux() {
    let server = server().await;
    tools::install(&server).await;

    Box::pin(kustomization(&server)).await;
    for (name, has_inventory) in [("new", true), ("old", false)] {
        Box::pin(helm_release(&server, name, has_inventory)).await;
    }
    Box::pin(helm_release_of_a_kustomization(&server)).await;
}

async fn kustomization(server: &Server) {
    let (alice, bob) = (
        Writer::person(server, "alice"),
        Writer::person(server, "bob"),
    );
    let map = |name, value| config_map("shop", name, value);
    let mut shop = Flux::kustomization(server, "shop");
    alice.apply(&namespace("shop")).await;
    let creation = alice.apply(&shop.manifest).await;

    shop.sync(&commit('a'), &[map("a", "1"), map("b", "1")])
        .await;
    shop.sync(&commit('b'), &[map("a", "2")]).await;
    let drift = bob.apply(&map("a", "by hand")).await;
    shop.sync(&commit('b'), &[map("a", "2")]).await;
    let deletion = bob.delete(&shop.manifest).await.unwrap();
    shop.finalize().await;

    let by = "Flux's Kustomization flux-system/shop";
    let first = format!(
        "{by}, created by alice at revision {creation}, which synced {}",
        first_git_log('a', "shop")
    );
    let second = format!("{by}, which synced {}", git_log('a', 'b', "shop"));
    let expected = [
        format!("created a: {first}"),
        format!("created b: {first}"),
        format!("updated a: {second}"),
        format!("deleted b: {second}"),
        "updated a".to_owned(),
        format!("updated a: {by}, which took back the change by bob at revision {drift}"),
        format!("deleted a: {by}, deleted by bob at revision {deletion}"),
    ];
    assert_eq!(config_maps(server, "shop").await, expected);
    assert_eq!(of_commit(server, "aaaa").await, ["created a", "created b"]);
}

async fn helm_release(server: &Server, name: &str, has_inventory: bool) {
    let alice = Writer::person(server, "alice");
    let mut release = Flux::helm_release(server, name);
    release.has_inventory = has_inventory;
    alice.apply(&namespace(name)).await;
    let creation = alice.apply(&release.manifest).await;

    release.sync("1.0.0", &[config_map(name, "c", "1")]).await;
    release.sync("1.1.0", &[config_map(name, "c", "2")]).await;
    let edit = alice
        .patch(&release.manifest, json!({"spec": {"values": {"k": 3}}}))
        .await;
    release.sync("1.1.0", &[config_map(name, "c", "3")]).await;

    let by = format!("Flux's HelmRelease flux-system/{name}");
    let expected = [
        format!(
            "created c: {by}, created by alice at revision {creation}, which synced chart {name} 1.0.0 of {CHARTS}"
        ),
        format!("updated c: {by}, which synced chart {name} 1.1.0 (before: 1.0.0) of {CHARTS}"),
        format!(
            "updated c: {by}, edited by alice at revision {edit}, which synced chart {name} 1.1.0 of {CHARTS}"
        ),
    ];
    assert_eq!(config_maps(server, name).await, expected);
    let record = format!("created sh.helm.release.v1.{name}.v1");
    assert_eq!(
        of_commit(server, &format!("1.0.0&namespace={name}")).await,
        [&record, "created c"]
    );
}

async fn helm_release_of_a_kustomization(server: &Server) {
    let alice = Writer::person(server, "alice");
    let mut releases = Flux::kustomization(server, "releases");
    let mut cache = Flux::helm_release(server, "cache");
    alice.apply(&namespace("cache")).await;
    alice.apply(&releases.manifest).await;

    for (digit, size) in [('1', "small"), ('2', "large")] {
        cache.manifest["spec"]["values"] = json!({"size": size});
        releases
            .sync(&commit(digit), &[cache.manifest.clone()])
            .await;
        cache
            .sync("2.0.0", &[config_map("cache", "size", size)])
            .await;
    }

    let through =
        "Flux's HelmRelease flux-system/cache, edited by Kustomization flux-system/releases";
    let expected = format!(
        "updated size: {through}, which synced {}",
        git_log('1', '2', "releases")
    );
    assert_eq!(config_maps(server, "cache").await[1..], [expected]);
    assert_eq!(
        of_commit(server, "2222").await,
        [
            "updated cache",
            "created sh.helm.release.v1.cache.v2",
            "updated size"
        ]
    );
}
