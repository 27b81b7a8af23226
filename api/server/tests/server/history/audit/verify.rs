//! Cancellation and queueing of `/reckon/v1/verify`.

use crate::harness::server;
use history::audit::verify::{LINES_MAX, TURN, check};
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
    let found = check(server.replica(), &sender).unwrap();
    assert!(found.ok, "{found:?}");
    drop(receiver);
    assert_eq!(check(server.replica(), &sender), None);
    // And with its server.
    let (sender, _receiver) = mpsc::channel(LINES_MAX);
    server.replica().stop().await.unwrap();
    server.replica().failed().await;
    assert_eq!(check(server.replica(), &sender), None);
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
