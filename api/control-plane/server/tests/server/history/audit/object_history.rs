//! What is told of a request by its `Audit-Id`, whoever gave it that.

use crate::harness::{MAPS, Server, caller, server};
use bytes::Bytes;
use http::Request;
use http_body_util::Full;
use serde_json::{Value, json};

/// The answer's `Audit-Id` and body. `called`: what the caller names its request; `""` for nothing.
async fn send(
    server: &Server,
    method: &str,
    path: &str,
    called: &[u8],
    body: &Value,
) -> (String, Value) {
    let mut request = Request::builder()
        .method(method)
        .uri(path)
        .header("content-type", "application/json");
    if !called.is_empty() {
        request = request.header("audit-id", called);
    }
    let request = request
        .body(Full::new(Bytes::from(body.to_string())))
        .unwrap();
    let (code, headers, answer) = server.ask(request, caller()).await;
    assert!(code < 300, "{answer}");
    let id = String::from_utf8(headers["audit-id"].as_bytes().to_vec()).unwrap();
    (id, answer)
}

fn version(object: &Value) -> u64 {
    let version = object["metadata"]["resourceVersion"].as_str().unwrap();
    version.parse().unwrap()
}

async fn told(server: &Server, id: &str) -> (u16, Value) {
    let escaped = url::form_urlencoded::byte_serialize(id.as_bytes()).collect::<String>();
    server
        .get(&format!("/reckon/v1/history?id={escaped}"))
        .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_is_told_of_by_its_id_or_by_its_callers_name_for_it() {
    let server = server().await;
    // What it is called; which of these requests are told of by that.
    let rows: [(&str, &[usize]); 6] = [
        ("", &[0]),
        ("gateway/7 \u{1F9ED}", &[1]),
        ("the same", &[2, 4]),
        ("0193f0a0-0000-7000-8000-000000000000", &[3]),
        ("the same", &[2, 4]),
        ("", &[5]),
    ];
    let mut ids = Vec::new();
    let mut revisions = Vec::new();
    for (number, (called, _)) in rows.iter().enumerate() {
        let map = json!({"metadata": {"name": format!("map-{number}")}});
        let (id, made) = send(&server, "POST", MAPS, called.as_bytes(), &map).await;
        assert!(called.is_empty() || id == *called, "{id}");
        ids.push(id);
        revisions.push(version(&made));
    }
    for (id, (_, requests)) in ids.iter().zip(rows) {
        let expected: Vec<u64> = requests.iter().map(|number| revisions[*number]).collect();
        let (code, told) = told(&server, id).await;
        assert_eq!(
            (code, &told["outcome"]),
            (200, &json!("accepted")),
            "{told}"
        );
        assert_eq!(told["revisions"], json!(expected), "{id}");
        assert_eq!(told["revision"], json!(expected.last()), "{id}");
    }
    assert_eq!(told(&server, "nobody's").await.0, 404);
}

/// Each object is deleted by a proposal of its own, and all of them are that request's.
#[tokio::test(flavor = "multi_thread")]
async fn all_that_a_collections_deletion_did_is_told_by_its_id() {
    let server = server().await;
    for called in ["", "clean up"] {
        for name in ["a", "b", "c"] {
            let map = json!({"metadata": {"name": name, "labels": {"gone": "soon"}}});
            send(&server, "POST", MAPS, b"", &map).await;
        }
        let path = format!("{MAPS}?labelSelector=gone%3Dsoon");
        let (id, _) = send(&server, "DELETE", &path, called.as_bytes(), &json!({})).await;
        let (code, told) = told(&server, &id).await;
        let revisions = told["revisions"].as_array().map_or(0, Vec::len);
        assert_eq!((code, revisions), (200, 3), "{told}");
    }
}
