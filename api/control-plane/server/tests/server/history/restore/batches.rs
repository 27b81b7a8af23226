//! Restores that take several events: how often they are planned, what is told meanwhile, and how one goes on that broke off.

use super::{furnished, items, map, newest, put, restore};
use crate::harness::{MAPS, Server, server};
use futures::future::join_all;
use http_body_util::BodyExt;
use serde_json::{Value, json};

const RESTORE: &str = "/reckon/v1/restore?lines=true";
/// Three events.
const MANY: usize = 2 * restore::live::MAX_CHANGES + 1;

/// Makes so many objects; the revisions before and after them.
async fn make(server: &Server, count: usize) -> (u64, u64) {
    furnished(server, "default").await;
    let before = newest(server).await;
    let names: Vec<String> = (0..count).map(|number| format!("m{number:05}")).collect();
    for some in names.chunks(200) {
        join_all(some.iter().map(|name| put(server, MAPS, map(name, "1")))).await;
    }
    (before, newest(server).await)
}

fn lines(text: &str) -> Vec<Value> {
    let lines = text.lines().filter(|line| !line.is_empty());
    lines
        .map(|line| serde_json::from_str(line).unwrap())
        .collect()
}

fn revisions(of: &Value) -> Vec<u64> {
    let revisions = of["revisions"].as_array().unwrap().iter();
    revisions
        .map(|revision| revision.as_u64().unwrap())
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plan_is_good_for_many_events() {
    let server = server().await;
    let (before, after) = make(&server, MANY).await;
    put(&server, MAPS, map("one", "1")).await;
    for (at, dry_run, count, events) in [
        (after, false, 1, 1),
        (before, true, MANY, 0),
        (before, false, MANY, 3),
        (after, false, MANY, 3),
    ] {
        let asked = json!({"at": at.to_string(), "namespace": "default", "dryRun": dry_run});
        let done = restore(&server, asked).await;
        assert_eq!(
            (items(&done).len(), revisions(&done).len()),
            (count, events)
        );
        // The second finds that nothing is left.
        assert_eq!(done["plans"], 2, "{events} events");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn it_tells_how_far_it_is() {
    let server = server().await;
    let (before, _) = make(&server, MANY).await;
    let asked = json!({"at": before.to_string(), "namespace": "default"});
    let body = server.open_post(RESTORE, &asked).await;
    let bytes = body.collect().await.unwrap().to_bytes();
    let lines = lines(std::str::from_utf8(&bytes).unwrap());
    let (end, told) = lines.split_last().unwrap();
    let told: Vec<(u64, u64)> = told
        .iter()
        .map(|line| (line["done"].as_u64().unwrap(), line["of"].as_u64().unwrap()))
        .collect();
    let (most, all) = (restore::live::MAX_CHANGES as u64, MANY as u64);
    assert_eq!(
        told,
        [(0, 0), (0, all), (most, all), (2 * most, all), (all, all)]
    );
    assert_eq!((&end["left"], revisions(end).len()), (&json!([]), 3));
    let items = lines.iter().filter_map(|line| line["items"].as_array());
    assert_eq!(items.map(Vec::len).sum::<usize>(), MANY);
}

#[tokio::test(flavor = "multi_thread")]
async fn one_that_broke_off_goes_on_under_its_id() {
    let server = server().await;
    let (before, _) = make(&server, MANY).await;
    let mut asked = json!({"at": before.to_string(), "namespace": "default"});
    let mut body = server.open_post(RESTORE, &asked).await;
    // Whoever reads goes away behind the first event.
    let mut id = Value::Null;
    while let Some(frame) = body.frame().await {
        let frame = frame.unwrap();
        let text = std::str::from_utf8(frame.data_ref().unwrap()).unwrap();
        let last = lines(text).pop().unwrap_or_default();
        if last["done"].as_u64() > Some(0) {
            id = last["id"].clone();
            break;
        }
    }
    drop(body);

    asked["id"] = id.clone();
    let done = restore(&server, asked.clone()).await;
    assert_eq!((&done["id"], items(&done).len()), (&id, MANY));
    let all = revisions(&done);
    assert_eq!(all.len(), 3, "{all:?}");
    // One sequence.
    let mut continues = Value::Null;
    for revision in &all {
        let path = format!("/reckon/v1/events?from={revision}&to={revision}&limit=1");
        let (_, events) = server.get(&path).await;
        let event = &events["items"][0];
        assert_eq!(
            (&event["id"], &event["restore"]["continues"]),
            (&id, &continues)
        );
        continues = json!(revision);
    }
    // Asked once more it has nothing to do, and tells the same.
    let again = restore(&server, asked.clone()).await;
    assert_eq!((revisions(&again), items(&again)), (all, items(&done)));
    asked["at"] = json!((before + 1).to_string());
    let (code, answer) = server.json("POST", "/reckon/v1/restore", asked).await;
    assert_eq!(code, 400, "{answer}");
}

/// Each tells all that was done, whoever did it.
#[tokio::test(flavor = "multi_thread")]
async fn two_may_go_on_with_the_same() {
    let server = server().await;
    let (before, _) = make(&server, MANY).await;
    let mut asked = json!({"at": before.to_string(), "namespace": "default"});
    asked["id"] = json!(server.replica().ids().uuid());
    let (one, other) = tokio::join!(
        restore(&server, asked.clone()),
        restore(&server, asked.clone())
    );
    let last = restore(&server, asked).await;
    let told = |done: &Value| {
        let mut items = items(done);
        items.sort_unstable();
        (items, revisions(done))
    };
    assert_eq!(items(&last).len(), MANY);
    assert_eq!((told(&one), told(&other)), (told(&last), told(&last)));
}
