//! `GET /reckon/v1/changes`: the bound on a page's work, pages that end inside an event, pruned history, and following.

use super::{items, named, page, summary, write};
use crate::harness::{MAPS, Server, map, server};
use apiserver::response::Body;
use eventstore::{Actor, Cause, Command, Horizons, Intent};
use http_body_util::BodyExt;
use replica::Draft;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::{Instant, timeout};

#[tokio::test(flavor = "multi_thread")]
async fn a_page_is_bounded_and_only_some_filters_read_objects() {
    let server = server().await;
    write(&server, "alice", "POST", MAPS, named("large")).await;
    let path = format!("{MAPS}/large");
    for digit in ["1", "2", "3", "4", "5"] {
        let large = map("large", &digit.repeat(500_000));
        write(&server, "bob", "PUT", &path, large).await;
    }
    write(&server, "carol", "POST", MAPS, named("last")).await;
    let last = page(&server, "limit=1").await;
    let since = last["items"][0]["time"].as_str().unwrap();
    // Whether the large objects use up the first page.
    for (query, continues) in [
        ("labelSelector=none", true),
        ("field=none", true),
        ("user=nobody", false),
        ("verb=delete", false),
        ("namespace=none", false),
        ("resource=configmaps&name=none", false),
        (&format!("labelSelector=none&since={since}"), false),
    ] {
        for order in ["oldest", "newest"] {
            let page = page(&server, &format!("{query}&order={order}")).await;
            let found = (&page["items"], page["continue"].is_string());
            assert_eq!(found, (&json!([]), continues), "{query} {order}");
        }
    }
    assert_eq!(items(&server, "field=data.k&user=bob").await.len(), 5);
}

#[tokio::test(flavor = "multi_thread")]
async fn pages_end_inside_an_event_and_at_the_horizon() {
    let server = server().await;
    let mut at = Value::Null;
    for name in ["a", "b", "c"] {
        let created = write(&server, "alice", "POST", MAPS, named(name)).await;
        at = created["metadata"]["resourceVersion"].clone();
    }
    for name in ["a", "b", "c"] {
        let path = format!("{MAPS}/{name}");
        write(&server, "bob", "PUT", &path, map(name, "new")).await;
    }
    let restore = json!({"at": at, "namespace": "default"});
    write(&server, "carol", "POST", "/reckon/v1/restore", restore).await;
    let restored = items(&server, "user=carol&order=oldest&limit=2").await;
    let expected = "carol update a, carol update b, carol update c";
    assert_eq!(summary(&restored), expected);
    let event = &restored[0]["revision"];
    assert_eq!(event, &restored[2]["revision"]);
    let inside = &restored[1]["changeRevision"];
    let mut newest = items(&server, &format!("since={inside}&until={inside}&limit=1")).await;
    newest.reverse();
    assert_eq!(newest, restored);

    let oldest = page(&server, "order=oldest&limit=1").await;
    let newest = page(&server, "limit=3").await;
    let created = page(&server, "user=alice").await;
    let updated = items(&server, "user=bob").await;
    let horizon = updated[0]["revision"].as_u64().unwrap();
    prune(&server, horizon).await;
    let token = |page: &Value| page["continue"].as_str().unwrap().to_owned();
    let rest = page(&server, &format!("continue={}", token(&newest))).await;
    assert_eq!(summary(rest["items"].as_array().unwrap()), "bob update c");
    assert_eq!(rest["horizon"], horizon);
    let retained = items(&server, &format!("since={horizon}")).await;
    assert_eq!(retained, items(&server, "").await);
    for query in [
        format!("since={}", horizon - 1),
        format!("since={}", created["items"][0]["time"].as_str().unwrap()),
        format!("until={}", horizon - 1),
        format!("order=oldest&continue={}", token(&oldest)),
    ] {
        let (code, status) = server.get(&format!("/reckon/v1/changes?{query}")).await;
        let message = status["message"].as_str().unwrap_or_default();
        let names_horizon = message.contains(&format!("before the horizon {horizon}"));
        assert!(code == 410 && names_horizon, "{query}: {status}");
    }
}

async fn prune(server: &Server, all: u64) {
    let replica = server.replica();
    let name = replica.name().into();
    let mut request = replica.request(Actor::Server { name }, Cause::default());
    let resources = Vec::new();
    let draft = Draft {
        intent: Intent::Prune,
        expectations: Vec::new(),
        command: Command::Prune(Horizons { all, resources }),
    };
    let deadline = Instant::now() + Duration::from_secs(30);
    replica
        .propose(&mut request, draft, deadline)
        .await
        .unwrap();
}

/// The next line of a stream: its items, and its token.
async fn next_line(body: &mut Body) -> (String, String) {
    let frame = timeout(Duration::from_secs(30), body.frame()).await;
    let line = frame.unwrap().unwrap().unwrap().into_data().unwrap();
    let page: Value = serde_json::from_slice(&line).unwrap();
    let token = page["continue"].as_str().unwrap().to_owned();
    (summary(page["items"].as_array().unwrap()), token)
}

#[tokio::test(start_paused = true)]
async fn following_starts_now_and_resumes_from_any_token() {
    const FOLLOW: &str = "/reckon/v1/changes?follow=true&user=alice";
    let server = server().await;
    write(&server, "alice", "POST", MAPS, named("old")).await;
    let mut stream = server.open(FOLLOW).await;
    assert_eq!(next_line(&mut stream).await.0, "");
    write(&server, "bob", "POST", MAPS, named("other")).await;
    let (line, _) = tokio::join!(
        next_line(&mut stream),
        write(&server, "alice", "POST", MAPS, named("a"))
    );
    assert_eq!(line.0, "alice create a");
    assert_eq!(next_line(&mut stream).await.0, "", "a heartbeat");
    drop(stream);

    write(&server, "alice", "POST", MAPS, named("b")).await;
    let mut resumed = server.open(&format!("{FOLLOW}&continue={}", line.1)).await;
    assert_eq!(next_line(&mut resumed).await.0, "alice create b");
    let mut replayed = server.open(&format!("{FOLLOW}&since=1&limit=2")).await;
    for expected in ["alice create old, alice create a", "alice create b"] {
        assert_eq!(next_line(&mut replayed).await.0, expected);
    }
}
