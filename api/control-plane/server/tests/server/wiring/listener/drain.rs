//! A stopping server finishes the requests in flight, ends watches cleanly, and takes no new clients.

use super::fixture::{ADMIN, Server, is_closed_within, limits};
use super::{MAPS, PATIENCE};
use crate::harness::map;
use http::Request;
use http_body_util::BodyExt;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

#[tokio::test(flavor = "multi_thread")]
async fn a_stopping_server_drains_its_clients() {
    let server = Server::start(limits()).await;
    let mut watching = server.http2(ADMIN).await;
    let watch = watching
        .open(Request::get(format!("{MAPS}?watch=1")), "")
        .await;

    // The server answers 100 once the request is in flight and waits for its body.
    let (mut writing, body) = (server.tls(ADMIN).await, map("late", "v").to_string());
    let head = format!(
        "POST {MAPS} HTTP/1.1\r\nhost: a\r\ncontent-type: application/json\r\nexpect: 100-continue\r\ncontent-length: {}\r\n\r\n",
        body.len()
    );
    writing.write_all(head.as_bytes()).await.unwrap();
    let mut interim = [0; 25];
    writing.read_exact(&mut interim).await.unwrap();
    assert!(interim.starts_with(b"HTTP/1.1 100"));

    server.stop.cancel();
    let ended = timeout(PATIENCE, watch.into_body().collect()).await;
    ended.unwrap().expect("the watch ends without an error");
    assert!(is_closed_within(&mut server.tls(ADMIN).await, PATIENCE).await);

    writing.write_all(body.as_bytes()).await.unwrap();
    let mut status = [0; 12];
    writing.read_exact(&mut status).await.unwrap();
    assert_eq!(&status, b"HTTP/1.1 201");
    timeout(PATIENCE, watching.closed).await.unwrap().unwrap();
}
