//! `GET /reckon/v1/blame`.

use crate::harness::{MAPS, Server, map, server};
use eventstore::Horizons;
use serde_json::{Value, json};

/// Returns the revision of the write.
pub(super) async fn write(server: &Server, method: &str, path: &str, body: Value) -> u64 {
    let (code, object) = server.json(method, path, body).await;
    assert!(code < 300, "{object}");
    let version = object["metadata"]["resourceVersion"].as_str();
    version.map_or_else(
        || server.replica().view().revision,
        |text| text.parse().unwrap(),
    )
}

async fn blame(server: &Server, query: &str) -> Value {
    let (code, answer) = server.get(&format!("/reckon/v1/blame?{query}")).await;
    assert_eq!(code, 200, "{answer}");
    answer
}

/// `[value, revision]`
fn field(answer: &Value, path: &str) -> Value {
    let mut fields = answer["fields"].as_array().unwrap().iter();
    let field = fields.find(|field| field["path"] == path).expect(path);
    json!([field["value"], field["revision"]])
}

#[tokio::test(flavor = "multi_thread")]
async fn a_field_belongs_to_the_last_change_of_its_value() {
    let server = server().await;
    let (path, query) = (format!("{MAPS}/a"), "resource=configmaps&name=a");
    let created = write(&server, "POST", MAPS, map("a", "first")).await;
    let added = write(&server, "PATCH", &path, json!({"data": {"added": "1"}})).await;
    let mut last = 0;
    // More versions than one batch holds, with values that repeat.
    for count in 0..60 {
        let patch = json!({"data": {"k": "first", "parity": (count % 2).to_string()}});
        last = write(&server, "PATCH", &path, patch).await;
    }
    let answer = blame(&server, query).await;
    assert_eq!(field(&answer, "data.k"), json!(["first", created]));
    assert_eq!(field(&answer, "data.added"), json!(["1", added]));
    assert_eq!(field(&answer, "data.parity"), json!(["1", last]));
    let events = answer["events"].as_array().unwrap().iter();
    let events: Value = events
        .map(|event| json!([event["revision"], event["actor"]["name"]]))
        .collect();
    assert_eq!(
        events,
        json!([[created, "admin"], [added, "admin"], [last, "admin"]])
    );
    assert_eq!(answer["complete"], true);

    write(&server, "DELETE", &path, json!({})).await;
    for (query, expected) in [
        (query, 404),
        ("resource=configmaps", 400),
        ("resource=cm&name=a&at=soon", 400),
    ] {
        let (code, _) = server.get(&format!("/reckon/v1/blame?{query}")).await;
        assert_eq!(code, expected, "{query}");
    }
    let again = write(&server, "POST", MAPS, map("a", "first")).await;
    assert_eq!(field(&blame(&server, query).await, "data.k")[1], again);
    let past = blame(&server, &format!("{query}&at={added}")).await;
    assert_eq!(field(&past, "data.k")[1], created);

    // After the creation is pruned, its fields are not attributed to the oldest change that remains.
    let all = write(&server, "POST", MAPS, map("b", "")).await;
    let kept = write(&server, "PATCH", &path, json!({"data": {"new": "1"}})).await;
    let resources = Vec::new();
    replica::compaction::propose(server.replica(), Horizons { all, resources }).await;
    let pruned = blame(&server, query).await;
    assert_eq!(field(&pruned, "data.k"), json!(["first", null]));
    assert_eq!(field(&pruned, "data.new"), json!(["1", kept]));
    assert_eq!(pruned["complete"], false);
}

#[tokio::test(flavor = "multi_thread")]
async fn secret_values_are_masked_unless_asked_for() {
    let server = server().await;
    let annotations = json!({"kubectl.kubernetes.io/last-applied-configuration": "aHVudGVyMg=="});
    let secret = json!({"metadata": {"name": "s", "annotations": annotations}, "data": {"p": "aHVudGVyMg=="}});
    let created = write(
        &server,
        "POST",
        "/api/v1/namespaces/default/secrets",
        secret,
    )
    .await;
    let masked = blame(&server, "resource=secrets&name=s").await;
    assert_eq!(field(&masked, "data.p"), json!(["***", created]));
    assert!(!masked.to_string().contains("aHVudGVyMg"), "{masked}");
    let shown = blame(&server, "resource=secrets&name=s&showSecrets=true").await;
    assert_eq!(field(&shown, "data.p")[0], "aHVudGVyMg==");
}
