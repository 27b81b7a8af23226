//! `GET /reckon/v1/changes`: scopes, filters, folding and masking.

mod indexed;
mod paging;

use crate::harness::{Server, caller, server};
use bytes::Bytes;
use http::Request;
use http_body_util::Full;
use serde_json::{Value, json};
use std::time::Duration;

const NAMESPACES: &str = "/api/v1/namespaces";
const MAPS: &str = "/api/v1/namespaces/shop/configmaps";
const DEPLOYMENTS: &str = "/apis/apps/v1/namespaces/shop/deployments";

/// A write by admin, impersonating `user`.
async fn write(server: &Server, user: &str, method: &str, path: &str, body: Value) -> Value {
    let content_type = match method {
        "PATCH" => "application/merge-patch+json",
        _ => "application/json",
    };
    let request = Request::builder()
        .method(method)
        .uri(path)
        .header("content-type", content_type)
        .header("impersonate-user", user)
        .header("impersonate-group", "system:masters");
    let request = request.body(Full::new(Bytes::from(body.to_string())));
    let (code, _, answer) = server.ask(request.unwrap(), caller()).await;
    assert!(code < 300, "{method} {path}: {answer}");
    // No two writes share a millisecond.
    tokio::time::sleep(Duration::from_millis(5)).await;
    answer
}

fn named(name: &str) -> Value {
    json!({"metadata": {"name": name}})
}

async fn page(server: &Server, query: &str) -> Value {
    let (code, page) = server.get(&format!("/reckon/v1/changes?{query}")).await;
    assert_eq!(code, 200, "{query}: {page}");
    page
}

/// The items of all pages.
async fn items(server: &Server, query: &str) -> Vec<Value> {
    let (mut items, mut token) = (Vec::new(), String::new());
    loop {
        let page = page(server, &format!("{query}&continue={token}")).await;
        items.extend(page["items"].as_array().unwrap().iter().cloned());
        match page["continue"].as_str() {
            Some(next) => next.clone_into(&mut token),
            None => return items,
        }
    }
}

/// `alice create a, bob patch a`
fn summary(items: &[Value]) -> String {
    let line = |item: &Value| {
        let words = [&item["actor"]["name"], &item["verb"], &item["key"]["name"]];
        words.map(|word| word.as_str().unwrap_or("-")).join(" ")
    };
    items.iter().map(line).collect::<Vec<_>>().join(", ")
}

/// Waits until a query's first page satisfies `holds`.
async fn wait_for(server: &Server, query: &str, holds: impl Fn(&Value) -> bool) -> Value {
    for _ in 0..600 {
        let page = page(server, query).await;
        if holds(&page) {
            return page;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    panic!("{query}: {}", page(server, query).await);
}

fn deployment() -> Value {
    let labels = json!({"app": "web"});
    let pod = json!({"containers": [{"name": "web", "image": "web:1"}]});
    json!({"metadata": {"name": "web"}, "spec": {
        "replicas": 1, "selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod},
    }})
}

#[tokio::test(flavor = "multi_thread")]
async fn scopes_and_filters() {
    let server = server().await;
    let (a, web) = (format!("{MAPS}/a"), format!("{DEPLOYMENTS}/web"));
    let labelled = json!({"metadata": {"labels": {"x.io/team": "red"}}});
    let image = json!({"spec": {"template": {"spec": {"containers": [{"name": "web", "image": "web:2"}]}}}});
    #[rustfmt::skip]
    let writes = [
        ("alice", "POST", NAMESPACES, named("shop")),
        ("alice", "POST", MAPS, named("a")),
        ("bob", "POST", crate::harness::MAPS, named("a")),
        ("bob", "PATCH", &a, labelled),
        ("alice", "PUT", &a, named("a")),
        ("bob", "DELETE", &a, json!({})),
        ("carol", "POST", DEPLOYMENTS, deployment()),
        ("dave", "PATCH", &web, json!({"spec": {"replicas": 2}})),
        ("erin", "PATCH", &web, image),
        ("alice", "POST", "/reckon/v1/holds", json!({"name": "case", "at": "now"})),
    ];
    for (user, method, path, body) in writes {
        write(&server, user, method, path, body).await;
    }
    let all = items(&server, "order=oldest&user=admin").await;
    assert_eq!(all.len(), 10, "admin impersonated every user");
    let time = |index: usize| all[index]["time"].as_str().unwrap();
    let revision = |index: usize| &all[index]["revision"];
    let object = "resource=configmaps&namespace=shop&name=a";
    #[rustfmt::skip]
    let rows = [
        (object, "alice create a, bob patch a, alice update a, bob delete a"),
        ("resource=cm&name=a&verb=create", "alice create a, bob create a"),
        ("name=a&verb=create", "alice create a, bob create a"),
        ("byUsers=true&unfold=true&namespace=shop&verb=create", "alice create shop, alice create a, carol create web"),
        ("resource=configmaps&user=bob", "bob create a, bob patch a, bob delete a"),
        ("namespace=shop&verb=create", "alice create shop, alice create a, carol create web"),
        ("user=alice", "alice create shop, alice create a, alice update a, alice create -"),
        ("user=nobody", ""),
        ("verb=delete", "bob delete a"),
        (&format!("{object}&verb=update"), "bob patch a, alice update a"),
        (&format!("{object}&verb=patch,delete"), "bob patch a, bob delete a"),
        ("labelSelector=x.io/team%3Dred", "bob patch a, alice update a"),
        ("field=metadata.labels[%22x.io/team%22]", "bob patch a, alice update a"),
        ("field=.metadata.labels.x%5C.io/team", "bob patch a, alice update a"),
        ("field=metadata.labels.x.io/team", "bob patch a, alice update a"),
        ("field=spec.replicas", "carol create web, dave patch web"),
        ("field=spec.template.spec.containers.image", "carol create web, erin patch web"),
        ("field=spec.template.spec.containers[*].image&verb=update", "erin patch web"),
        ("field=spec.template.spec.containers[0]&verb=update", "erin patch web"),
        ("field=spec.template.spec.containers[1]", ""),
        (&format!("since={}&until={}", time(3), time(4)), "bob patch a, alice update a"),
        (&format!("since={}&until={}", revision(3), revision(4)), "bob patch a, alice update a"),
        (&format!("{object}&since={}&before={}", time(3), revision(5)), "bob patch a, alice update a"),
        ("since=2999-01-01T00:00:00Z", ""),
        ("until=2001-01-01T00:00:00Z", ""),
    ];
    for (query, expected) in rows {
        for limit in [1, 100] {
            let oldest = items(&server, &format!("{query}&limit={limit}&order=oldest")).await;
            assert_eq!(summary(&oldest), expected, "{query}");
            let mut newest = items(&server, &format!("{query}&limit={limit}")).await;
            newest.reverse();
            assert_eq!(newest, oldest, "{query}");
        }
    }
    let scaled = &items(&server, "field=spec.replicas&user=dave").await[0];
    let diff = json!([{"path": "spec.replicas", "from": 1, "to": 2}]);
    assert_eq!(scaled["diff"], diff);
    assert_eq!(scaled["actor"]["impersonator"], "admin");

    for (query, message) in [
        ("since=soon", "since must be a revision"),
        ("since=9&until=8", "since is later than until"),
        ("verb=get", "unknown verb \"get\""),
        ("labelSelector=a%3D%3D%3D", "invalid label selector"),
        ("field=spec..x", "invalid field"),
        ("field=spec[x]", "invalid field"),
        ("resource=things", "unknown resource"),
        ("order=up", "order must be"),
        ("continue=x", "invalid continue token"),
        ("follow=true&until=9", "follow has no end"),
        ("usr=bob", "unknown parameter \"usr\""),
    ] {
        let (code, status) = server.get(&format!("/reckon/v1/changes?{query}")).await;
        let is_named = status["message"].as_str().unwrap().contains(message);
        assert!(code == 400 && is_named, "{query}: {status}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn controllers_are_folded_and_their_deletions_lead_to_the_user() {
    let server = server().await;
    write(&server, "alice", "POST", NAMESPACES, named("shop")).await;
    write(&server, "alice", "POST", MAPS, named("a")).await;
    write(&server, "alice", "POST", DEPLOYMENTS, deployment()).await;
    let pods = "resource=pods&namespace=shop";
    let settled = wait_for(&server, pods, |page| page["folded"]["statusUpdates"] != 0).await;
    let created = summary(settled["items"].as_array().unwrap());
    assert!(
        created.starts_with("replicaset-controller create web-"),
        "{created}"
    );

    let namespace = format!("namespace=shop&order=oldest&until={}", settled["revision"]);
    let folded = page(&server, &namespace).await;
    let listed = summary(folded["items"].as_array().unwrap());
    assert_eq!(
        listed,
        "alice create shop, alice create a, alice create web"
    );
    let unfolded = items(&server, &format!("{namespace}&unfold=true")).await;
    let statuses = unfolded.iter().filter(|item| item["intent"] == "Status");
    let statuses = statuses.count();
    let counts = json!({"statusUpdates": statuses, "other": unfolded.len() - 3 - statuses});
    assert_eq!(folded["folded"], counts);
    let conditions = format!("{pods}&field=status.conditions");
    assert_eq!(
        page(&server, &conditions).await["items"][0]["intent"],
        "Status"
    );

    // The pod goes with its ReplicaSet, which goes with the Deployment.
    let web = format!("{DEPLOYMENTS}/web");
    write(&server, "bob", "DELETE", &web, json!({})).await;
    let exists = |page: &Value| page["items"][0].is_object();
    let pod = wait_for(&server, &format!("{pods}&verb=delete"), exists).await;
    let deleted_by = &pod["items"][0]["deletedBy"];
    let found = [&deleted_by["actor"]["name"], &deleted_by["key"]["resource"]];
    assert_eq!(found, ["bob", "apps/deployments"], "{pod}");

    // Each life of the namespace is ended by another user.
    let shop = format!("{NAMESPACES}/shop");
    let is_gone = |page: &Value| page["items"][0]["change"] == "deleted";
    write(&server, "carol", "DELETE", &shop, json!({})).await;
    wait_for(&server, "resource=namespaces&name=shop", is_gone).await;
    write(&server, "alice", "POST", NAMESPACES, named("shop")).await;
    write(&server, "alice", "POST", MAPS, named("a")).await;
    write(&server, "dave", "DELETE", &shop, json!({})).await;
    let gone = wait_for(&server, "resource=namespaces&name=shop", is_gone).await;
    assert_eq!(gone["items"][0]["deletedBy"]["actor"]["name"], "dave");
    for (order, users) in [("oldest", ["carol", "dave"]), ("newest", ["dave", "carol"])] {
        let query = format!("namespace=shop&verb=delete&order={order}");
        let deletions = items(&server, &query).await;
        let of_a = deletions.iter().filter(|item| item["key"]["name"] == "a");
        let found: Vec<_> = of_a
            .map(|item| &item["deletedBy"]["actor"]["name"])
            .collect();
        assert_eq!(found, users);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn secret_values_are_masked_unless_asked_for() {
    const SECRETS: &str = "/api/v1/namespaces/default/secrets";
    const APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";
    let server = server().await;
    let secret = |value: &str| json!({"metadata": {"name": "db", "annotations": {APPLIED: value}}, "data": {"password": value}});
    let db = format!("{SECRETS}/db");
    write(&server, "alice", "POST", SECRETS, secret("hushAAAA")).await;
    write(&server, "alice", "PATCH", &db, secret("hushBBBB")).await;
    write(&server, "alice", "DELETE", &db, json!({})).await;
    for query in [
        "resource=secrets",
        "objects=true",
        "field=data",
        "field=data.password",
        "field=metadata",
        "field=metadata.annotations",
    ] {
        let masked = page(&server, query).await.to_string();
        assert!(
            masked.contains("***") && !masked.contains("hush"),
            "{masked}"
        );
        let shown = page(&server, &format!("{query}&showSecrets=true")).await;
        assert!(shown.to_string().contains("hushBBBB"), "{shown}");
    }
    let released = "/reckon/v1/history?resource=secrets&name=db";
    assert!(
        server
            .get(released)
            .await
            .1
            .to_string()
            .contains("hushBBBB")
    );
}
