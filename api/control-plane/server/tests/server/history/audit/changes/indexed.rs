//! `GET /reckon/v1/changes` over more history than one page reads: the index finds old matches, and counts what is folded.

use super::{NAMESPACES, items, named, page, summary, write};
use crate::harness::{MAPS, Server, server};
use eventstore::{Actor, Body, Cause, Change, Intent, Key, Mutation};
use replica::Draft;
use serde_json::json;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const EVENTS: u64 = 1_500;
const CHANGES: u64 = 7;

/// Status reports in the namespace `busy`, whose envelopes are large enough for a few hundred to use up a page.
async fn report(server: &Server) {
    let replica = server.replica();
    let one = |event: u64| async move {
        let changes = (0..CHANGES).map(|number| {
            let key = Key::new("configmaps", "busy", format!("m{number}"));
            let object = json!({"metadata": {"name": &*key.name, "namespace": "busy"}, "data": {"n": event.to_string()}});
            let what = Mutation::Put { body: Body::cut(&object).unwrap(), delete_grace_s: None };
            Change { key, what }
        });
        let name = "r".repeat(4_000).into();
        let mut request = replica.request(Actor::Server { name }, Cause::default());
        let draft = Draft::objects(Intent::Status, Vec::new(), changes.collect());
        let deadline = Instant::now() + Duration::from_secs(60);
        replica
            .propose(&mut request, draft, deadline)
            .await
            .unwrap();
    };
    for hundred in 0..EVENTS / 100 {
        futures::future::join_all((0..100).map(|event| one(100 * hundred + event))).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_first_page_is_empty_while_a_match_exists() {
    let server = server().await;
    write(&server, "alice", "POST", NAMESPACES, named("busy")).await;
    write(&server, "alice", "POST", NAMESPACES, named("shop")).await;
    write(&server, "bob", "POST", MAPS, named("old")).await;
    write(&server, "bob", "DELETE", &format!("{MAPS}/old"), json!({})).await;
    write(
        &server,
        "carol",
        "POST",
        "/reckon/v1/holds",
        json!({"name": "case", "at": "now"}),
    )
    .await;
    report(&server).await;
    write(&server, "dave", "POST", MAPS, named("middle")).await;
    report(&server).await;
    let store = server.replica().store();
    let deadline = Instant::now() + Duration::from_secs(120);
    while store
        .index_node(0, store.view().revision - 4_096)
        .unwrap()
        .is_none()
    {
        assert!(Instant::now() < deadline, "the index was not built");
        sleep(Duration::from_millis(100)).await;
    }

    for (query, expected) in [
        ("user=bob", "bob delete old, bob create old"),
        ("user=carol", "carol create -"),
        ("user=admin&limit=2", "dave create middle, carol create -"),
        ("namespace=shop", "alice create shop"),
        (
            "resource=namespaces&user=alice",
            "alice create shop, alice create busy",
        ),
        ("verb=delete", "bob delete old"),
        ("user=dave&order=oldest", "dave create middle"),
        ("namespace=busy", "alice create busy"),
        ("user=dave&verb=delete", ""),
    ] {
        let page = page(&server, query).await;
        assert_eq!(
            summary(page["items"].as_array().unwrap()),
            expected,
            "{query}"
        );
    }
    // The folded changes are counted exactly, also where the range begins and ends inside a leaf.
    let middle = items(&server, "user=dave").await[0]["revision"].clone();
    for (query, expected) in [
        (String::new(), 2 * EVENTS * CHANGES),
        ("order=oldest".to_owned(), 2 * EVENTS * CHANGES),
        (format!("since={middle}"), EVENTS * CHANGES),
        (format!("until={middle}&order=oldest"), EVENTS * CHANGES),
    ] {
        let page = page(
            &server,
            &format!("namespace=busy&resource=configmaps&{query}"),
        )
        .await;
        assert_eq!(
            (&page["folded"]["statusUpdates"], &page["continue"]),
            (&json!(expected), &json!(null)),
            "{query}"
        );
    }
}
