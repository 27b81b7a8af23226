//! `/reckon/v1/verify`: cancellation, queueing, and continuing from a checkpoint.

use crate::harness::{map, server};
use audit::verify::{LINES_MAX, TURN, check};
use http_body_util::BodyExt;
use serde_json::Value;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::timeout;

const PATH: &str = "/reckon/v1/verify";

#[tokio::test(flavor = "multi_thread")]
async fn it_ends_with_whoever_waits_for_it() {
    let server = server().await;
    let (sender, receiver) = mpsc::channel(LINES_MAX);
    let found = check(server.replica(), None, &sender).unwrap();
    assert!(found.ok, "{found:?}");
    drop(receiver);
    assert_eq!(check(server.replica(), None, &sender), None);
    // And with its server.
    let (sender, _receiver) = mpsc::channel(LINES_MAX);
    server.replica().stop().await.unwrap();
    server.replica().failed().await;
    assert_eq!(check(server.replica(), None, &sender), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn one_goes_on_at_a_time() {
    let server = server().await;
    let turn = TURN.lock().await;
    let gone = server.open(PATH).await;
    let mut waits = server.open(PATH).await;
    let early = timeout(Duration::from_millis(200), waits.frame()).await;
    assert!(early.is_err(), "{early:?}");
    drop(gone);
    drop(turn);
    let answer = waits.collect().await.unwrap().to_bytes();
    let found: Value = serde_json::from_slice(&answer).unwrap();
    assert_eq!(found["ok"], true, "{found}");
}

#[tokio::test(flavor = "multi_thread")]
async fn it_continues_from_a_checkpoint_that_history_has() {
    let server = server().await;
    let verify = async |query: String| {
        let body = server.open(&format!("{PATH}?{query}")).await;
        serde_json::from_slice::<Value>(&body.collect().await.unwrap().to_bytes()).unwrap()
    };
    let view = server.replica().view();
    let (after, digest) = (view.revision, view.digest);
    for name in ["a", "b", "c"] {
        let found = verify(format!("after={after}&digest={digest}")).await;
        assert!(found["ok"] == true && found["after"] == after, "{found}");
        let range = after + 1..=found["revision"].as_u64().unwrap();
        let later = server.replica().store().recorded(range, 1_000).unwrap();
        assert_eq!(found["events"], later.len());
        let maps = "/api/v1/namespaces/default/configmaps";
        assert_eq!(server.json("POST", maps, map(name, "")).await.0, 201);
    }
    for (after, cause) in [(1, "another cluster's"), (u64::MAX, "no event ends")] {
        let found = verify(format!("after={after}&digest={digest}")).await;
        let what = found["what"].as_str().unwrap();
        assert!(found["ok"] == false && what.contains(cause), "{found}");
    }
    for query in ["after=1", "digest=00", "after=x&digest=00"] {
        assert_eq!(server.get(&format!("{PATH}?{query}")).await.0, 400);
    }
}
