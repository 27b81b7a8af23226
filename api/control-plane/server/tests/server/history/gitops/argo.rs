//! Argo CD. The cases share one server, and each has its own namespace and commits.

use std::time::Duration;

use http::Request;
use serde_json::{Value, json};
use types::json::{items, text};

use super::tools::{
    self, Application, CHARTS, REPOSITORY, Tracking, Writer, commit, config_map, git, namespace,
    object,
};
use super::{config_maps, first_git_log, get, git_log, lines, of_commit, search};
use crate::harness::{Server, caller_as, server};

#[tokio::test(flavor = "multi_thread")]
async fn history_leads_to_the_commit_or_person_behind_argo_cd() {
    let server = server().await;
    tools::install(&server).await;

    Box::pin(commits_drift_edit_and_deletion(&server)).await;
    Box::pin(several_sources_tracked_by_label(&server)).await;
    Box::pin(application_of_applications(&server)).await;
    Box::pin(pruned_namespace_with_a_secret(&server)).await;
    Box::pin(links_that_fail_the_check(&server)).await;
    Box::pin(reader_without_rights_on_the_manager(&server)).await;
    Box::pin(bad_commits(&server)).await;
}

/// Alice creates the Application and its namespace. Also returns the revision of that Application.
async fn created<'a>(server: &'a Server, name: &str, sources: &[Value]) -> (Application<'a>, u64) {
    let alice = Writer::person(server, "alice");
    let application = Application::new(server, name, sources);
    alice.apply(&namespace(name)).await;
    let revision = alice.apply(&application.manifest).await;
    (application, revision)
}

async fn commits_drift_edit_and_deletion(server: &Server) {
    let bob = Writer::person(server, "bob");
    let map = |name, value| config_map("shop", name, value);
    let (mut shop, creation) = created(server, "shop", &[git("shop")]).await;

    shop.sync(&[&commit('a')], &[map("a", "1"), map("b", "1")])
        .await;
    shop.sync(&[&commit('b')], &[map("a", "2")]).await;
    let drift = bob.apply(&map("a", "by hand")).await;
    shop.sync(&[&commit('b')], &[map("a", "2")]).await;
    let edit = json!({"spec": {"source": {"path": "staging"}}});
    let edit = bob.patch(&shop.manifest, edit).await;
    shop.sync(&[&commit('b')], &[map("a", "3")]).await;

    let blame = get(server, "blame?resource=configmaps&namespace=shop&name=a").await;
    let deletion = bob.delete(&shop.manifest).await.unwrap();
    shop.finalize().await;

    let by = "Argo CD's Application argocd/shop";
    let first = format!(
        "{by}, created by alice at revision {creation}, which synced {}",
        first_git_log('a', "shop")
    );
    let second = format!("{by}, which synced {}", git_log('a', 'b', "shop"));
    let edited = format!(
        "{by}, edited by bob at revision {edit}, which synced commit bbbbbbbbbbbb of {REPOSITORY}"
    );
    let expected = [
        format!("created a: {first}"),
        format!("created b: {first}"),
        format!("deleted b: {second}"),
        format!("updated a: {second}"),
        "updated a".to_owned(),
        format!("updated a: {by}, which took back the change by bob at revision {drift}"),
        format!("updated a: {edited}"),
        format!("deleted a: {by}, deleted by bob at revision {deletion}"),
    ];
    assert_eq!(config_maps(server, "shop").await, expected);

    let history = get(server, "history?resource=configmaps&namespace=shop&name=a").await;
    let of_a = expected.iter().rev().filter(|line| !line.contains(" b: "));
    assert_eq!(
        lines(items(&history["items"])),
        Vec::from_iter(of_a.cloned())
    );

    let blamed = items(&blame["events"]).iter();
    let blamed = Vec::from_iter(blamed.map(|event| text(&event["managed"]["text"])));
    assert_eq!(blamed, [&first, &edited]);

    let pruned = &search(
        server,
        "resource=configmaps&namespace=shop&name=b&verb=delete",
    )
    .await[0];
    let source = json!({
        "repository": REPOSITORY, "path": "shop", "revision": commit('b'), "previous": commit('a'),
        "command": "git log aaaaaaaaaaaa..bbbbbbbbbbbb -- shop",
    });
    let manager =
        json!({"resource": "argoproj.io/applications", "namespace": "argocd", "name": "shop"});
    assert_eq!(
        pruned["managed"],
        json!({"tool": "Argo CD", "kind": "Application", "manager": manager, "reason": "commit", "sources": [source], "text": second})
    );

    assert_eq!(
        of_commit(server, &commit('a')).await,
        ["created a", "created b"]
    );
    assert_eq!(
        of_commit(server, "BBBB").await,
        ["deleted b", "updated a", "updated a", "updated a"]
    );
    assert_eq!(of_commit(server, "bbbb&verb=delete").await, ["deleted b"]);
    assert_eq!(of_commit(server, "abcd").await, [""; 0]);
}

async fn several_sources_tracked_by_label(server: &Server) {
    let chart = json!({"repoURL": CHARTS, "chart": "cache", "targetRevision": "1.*"});
    let (mut cache, creation) = created(server, "cache", &[chart, git("values")]).await;
    cache.tracking = Tracking::Label;

    for (version, digit, value) in [
        ("1.2.0", 'c', "1"),
        ("1.3.0", 'c', "2"),
        ("1.3.0", 'd', "3"),
    ] {
        cache
            .sync(
                &[version, &commit(digit)],
                &[config_map("cache", "c", value)],
            )
            .await;
    }

    let by = "Argo CD's Application argocd/cache";
    let first = format!(
        "chart cache 1.2.0 of {CHARTS} and {}",
        first_git_log('c', "values")
    );
    let expected = [
        format!("created c: {by}, created by alice at revision {creation}, which synced {first}"),
        format!("updated c: {by}, which synced chart cache 1.3.0 (before: 1.2.0) of {CHARTS}"),
        format!(
            "updated c: {by}, which synced {}",
            git_log('c', 'd', "values")
        ),
    ];
    assert_eq!(config_maps(server, "cache").await, expected);
    assert_eq!(of_commit(server, "1.2.0").await, ["created c"]);
    assert_eq!(of_commit(server, "1.2").await, [""; 0]);
}

async fn application_of_applications(server: &Server) {
    let (mut root, _) = created(server, "root", &[git("applications")]).await;
    let mut leaf = Application::new(server, "leaf", &[git("blue")]);
    root.sync(&[&commit('1')], &[leaf.manifest.clone()]).await;
    leaf.sync(&[&commit('3')], &[config_map("root", "color", "blue")])
        .await;

    leaf.manifest["spec"]["source"] = git("green");
    root.sync(&[&commit('2')], &[leaf.manifest.clone()]).await;
    leaf.sync(&[&commit('3')], &[config_map("root", "color", "green")])
        .await;

    let through = "Argo CD's Application argocd/leaf, edited by Application argocd/root";
    let expected = format!(
        "updated color: {through}, which synced {}",
        git_log('1', '2', "applications")
    );
    assert_eq!(config_maps(server, "root").await[1..], [expected]);
    assert_eq!(
        of_commit(server, "2222").await,
        ["updated leaf", "updated color"]
    );
    assert_eq!(
        of_commit(server, "3333").await,
        ["created color", "updated color"]
    );
}

async fn pruned_namespace_with_a_secret(server: &Server) {
    let (mut bank, _) = created(server, "bank", &[git("bank")]).await;
    let secret = |password: &str| {
        let mut secret = object("v1", "Secret", "bank", "password");
        secret["stringData"] = json!({"k": password});
        secret
    };
    bank.sync(&[&commit('4')], &[secret("one"), namespace("vault")])
        .await;
    Writer::person(server, "bob")
        .apply(&config_map("vault", "unmanaged", "1"))
        .await;
    bank.sync(&[&commit('5')], &[secret("two")]).await;

    for _ in 0..600 {
        if server.get("/api/v1/namespaces/vault").await.0 == 404 {
            break;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }

    let link = format!(
        "Argo CD's Application argocd/bank, which synced {}",
        git_log('4', '5', "bank")
    );
    let deleted = format!("deleted unmanaged: {link}");
    assert_eq!(
        config_maps(server, "vault").await,
        ["created unmanaged", &deleted]
    );
    let history = get(
        server,
        "history?resource=configmaps&namespace=vault&name=unmanaged",
    )
    .await;
    assert_eq!(
        lines(items(&history["items"])),
        [&deleted, "created unmanaged"]
    );
    assert_eq!(
        of_commit(server, "5555&resource=configmaps").await,
        ["deleted unmanaged"]
    );

    let secrets = search(server, "commit=5555&resource=secrets").await;
    assert_eq!(lines(&secrets), [format!("updated password: {link}")]);
    // `two`, as a Secret stores it.
    assert!(!json!(secrets).to_string().contains("dHdv"));
}

async fn links_that_fail_the_check(server: &Server) {
    let map = |name, value| config_map("forged", name, value);
    let (mut application, _) = created(server, "forged", &[git("forged")]).await;
    application
        .sync(&[&commit('6')], &[map("listed", "1")])
        .await;
    let since = get(server, "revision").await["revision"].as_u64().unwrap() + 1;

    let controller = Writer::argo_cd(server);
    let pretender = Writer::new(server, "mallory", "argocd-application-controller/v0.0.0");
    controller.apply(&map("listed", "outside a sync")).await;
    application
        .begin(&[&commit('7')], &[map("listed", "2")])
        .await;
    Writer::person(server, "bob")
        .apply(&map("listed", "during a sync"))
        .await;
    pretender
        .apply(&map("listed", "with the controller's name"))
        .await;
    controller
        .apply(&application.tracked(&map("unlisted", "1")))
        .await;
    application.finish().await;

    let elsewhere = Application::new(server, "elsewhere", &[git("elsewhere")]);
    Writer::person(server, "bob")
        .apply(&elsewhere.tracked(&map("copied", "1")))
        .await;
    controller
        .apply(&elsewhere.tracked(&map("remote", "1")))
        .await;

    let expected = [
        "updated listed",
        "updated listed",
        "updated listed",
        "created unlisted",
        "created copied",
        "created remote: Argo CD's Application elsewhere, which is not recorded in this cluster; the rest is unknown",
    ];
    let found = search(
        server,
        &format!("resource=configmaps&namespace=forged&since={since}"),
    )
    .await;
    assert_eq!(lines(&found), expected);
    assert_eq!(of_commit(server, "7777").await, [""; 0]);
}

async fn reader_without_rights_on_the_manager(server: &Server) {
    let source = json!({"repoURL": "https://ci:hunter2@git.example.com/shop.git", "path": "team"});
    let (mut team, _) = created(server, "team", &[source]).await;
    team.sync(&[&commit('8')], &[config_map("team", "t", "1")])
        .await;
    team.sync(&[&commit('9')], &[config_map("team", "t", "2")])
        .await;

    let routes = ["changes", "history", "blame"]
        .map(|route| format!("{route}?resource=configmaps&namespace=team&name=t"));
    let guess = |digits: &str| format!("changes?namespace=team&commit={digits}");

    let_eve_read(server, "team").await;
    for route in &routes {
        let answer = as_eve(server, route).await.to_string();
        assert!(
            answer.contains("Application argocd/team, which you may not read"),
            "{answer}"
        );
        for hidden in ["git.example.com", "888888888888", "999999999999", "alice"] {
            assert!(!answer.contains(hidden), "{answer}");
        }
    }
    let right = as_eve(server, &guess("9999")).await;
    let wrong = as_eve(server, &guess("0000")).await;
    assert_eq!(right["items"], json!([]));
    for field in ["items", "folded", "continue"] {
        assert_eq!(right[field], wrong[field], "{field}");
    }

    let_eve_read(server, "argocd").await;
    for route in routes.iter().chain([&guess("9999")]) {
        let answer = as_eve(server, route).await.to_string();
        assert!(answer.contains(&git_log('8', '9', "team")), "{answer}");
        assert!(!answer.contains("hunter2"), "{answer}");
    }
}

async fn let_eve_read(server: &Server, namespace: &str) {
    let admin = Writer::person(server, "admin");
    let mut role = object("rbac.authorization.k8s.io/v1", "Role", namespace, "eve");
    role["rules"] = json!([
        {"apiGroups": ["", "argoproj.io"], "resources": ["configmaps", "applications"], "verbs": ["get", "list"]},
        {"apiGroups": ["reckon.dev"], "resources": ["history"], "verbs": ["get"]},
    ]);
    admin.apply(&role).await;

    let mut binding = object(
        "rbac.authorization.k8s.io/v1",
        "RoleBinding",
        namespace,
        "eve",
    );
    binding["roleRef"] = json!({"kind": "Role", "name": "eve"});
    binding["subjects"] = json!([{"kind": "User", "name": "eve"}]);
    admin.apply(&binding).await;
}

async fn as_eve(server: &Server, route: &str) -> Value {
    let request = Request::get(format!("/reckon/v1/{route}")).body(Default::default());
    let (code, _, answer) = server
        .ask(request.unwrap(), caller_as(Some(("eve", "team"))))
        .await;
    assert_eq!(code, 200, "{route}: {answer}");
    answer
}

async fn bad_commits(server: &Server) {
    let long = "a".repeat(300);
    for (query, expected) in [
        ("ab", "at least 4 digits"),
        ("aaaa..bbbb", "it is a range"),
        ("my%20commit", "give a hash such as"),
        (&long, "longer than 256 bytes"),
        ("aaaa&verb=read", "accesses cannot be searched by a commit"),
        ("aaaa&follow=true", "cannot be followed"),
    ] {
        let (code, answer) = server
            .get(&format!("/reckon/v1/changes?commit={query}"))
            .await;
        assert_eq!(code, 400, "{query}: {answer}");
        assert!(
            text(&answer["message"]).contains(expected),
            "{query}: {answer}"
        );
    }
}
