//! Writes in either version: the response is in the version of the path, and the store holds the storage version.

use super::create;
use super::widgets::{RESOURCE, V1, V2, V2_ONLY, bare, server_with_widgets, v1, v2};
use crate::harness::Server;
use eventstore::Key;
use serde_json::{Value, json};

fn stored(server: &Server, name: &str) -> Value {
    let view = server.replica().view();
    view.get(&Key::new(RESOURCE, "default", name))
        .map_or(Value::Null, |object| bare(&object.to_value()))
}

async fn apply(server: &Server, path: &str, query: &str, object: Value) -> (u16, Value) {
    let path = format!("{path}/a?fieldManager={query}");
    server
        .send(
            "PATCH",
            &path,
            "application/apply-patch+yaml",
            object.to_string().into(),
        )
        .await
}

fn managers(object: &Value) -> Value {
    let entries = object["metadata"]["managedFields"].as_array().unwrap();
    entries
        .iter()
        .map(|entry| {
            json!([
                entry["manager"],
                entry["apiVersion"],
                entry["fieldsV1"]["f:spec"]
            ])
        })
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn create_update_and_patch_store_the_storage_version() {
    let server = server_with_widgets().await;
    assert_eq!(bare(&create(&server, V1, v1("a", 1)).await), v1("a", 1));
    assert_eq!(stored(&server, "a"), v2("a", 1));
    // method, path, body, the response, the stored replicas
    let rows = [
        ("PUT", format!("{V1}/a"), v1("a", 2), v1("a", 2), 2),
        ("PUT", format!("{V2}/a"), v2("a", 3), v2("a", 3), 3),
        (
            "PATCH",
            format!("{V2}/a"),
            json!({"spec": {"scale": {"replicas": 4}}}),
            v2("a", 4),
            4,
        ),
        (
            "PATCH",
            format!("{V1}/a"),
            json!({"spec": {"size": 5}}),
            v1("a", 5),
            5,
        ),
        (
            "PATCH",
            format!("{V1}/a?dryRun=All"),
            json!({"spec": {"size": 6}}),
            v1("a", 6),
            5,
        ),
    ];
    for (method, path, body, expected, replicas) in rows {
        let (code, response) = server.json(method, &path, body).await;
        assert_eq!(
            (code, bare(&response)),
            (200, expected),
            "{method} {path}: {response}"
        );
        assert_eq!(stored(&server, "a"), v2("a", replicas), "{method} {path}");
    }

    let path = format!("{V1}/a");
    let before = server.get(&path).await;
    assert_eq!(
        server
            .json("PATCH", &path, json!({"spec": {"size": 5}}))
            .await,
        before,
        "no change makes no new revision"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn deletions_answer_in_the_version_of_the_path() {
    let server = server_with_widgets().await;
    let mut held = v1("a", 1);
    held["metadata"]["finalizers"] = json!(["example.com/hold"]);
    create(&server, V1, held).await;
    let (_, terminating) = server.json("DELETE", &format!("{V1}/a"), json!({})).await;
    assert_eq!(
        (bare(&terminating), stored(&server, "a")),
        (v1("a", 1), v2("a", 1))
    );
    let (_, last) = server
        .json(
            "PATCH",
            &format!("{V1}/a"),
            json!({"metadata": {"finalizers": null}}),
        )
        .await;
    assert_eq!(
        (bare(&last), stored(&server, "a")),
        (v1("a", 1), Value::Null)
    );

    create(&server, V2, v2("b", 2)).await;
    create(&server, V2, v2("c", 3)).await;
    let (_, list) = server
        .json(
            "DELETE",
            &format!("{V1}?fieldSelector=spec.size%3D2"),
            json!({}),
        )
        .await;
    assert_eq!(list["items"][0]["spec"], json!({"size": 2}), "{list}");
    assert_eq!(
        (stored(&server, "b"), stored(&server, "c")),
        (Value::Null, v2("c", 3))
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn server_side_apply_tracks_each_manager_in_its_own_version() {
    let server = server_with_widgets().await;
    let mut first = v1("a", 1);
    first["spec"]["color"] = json!("red");
    let (code, created) = apply(&server, V1, "old", first.clone()).await;
    assert_eq!((code, bare(&created)), (201, first.clone()));
    assert_eq!(apply(&server, V1, "old", first).await, (200, created));

    let (code, refused) = apply(&server, V2, "new", v2("a", 2)).await;
    assert_eq!(
        (code, &refused["details"]["causes"][0]["field"]),
        (409, &json!(".spec.size"))
    );
    let (code, forced) = apply(&server, V2, "new&force=true", v2("a", 2)).await;
    assert_eq!(
        (code, &forced["spec"]),
        (200, &json!({"color": "red", "scale": {"replicas": 2}}))
    );
    assert_eq!(stored(&server, "a"), bare(&forced));

    let (_, read) = server.get(&format!("{V1}/a")).await;
    let mut owners = managers(&read).as_array().unwrap().clone();
    owners.sort_by_key(Value::to_string);
    assert_eq!(
        json!(owners),
        json!([["new", "example.com/v2", {"f:scale": {"f:replicas": {}}}], ["old", "example.com/v1", {"f:color": {}}]])
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn the_schema_the_strategy_and_the_conversion_can_each_refuse_a_write() {
    let server = server_with_widgets().await;
    let with = |field: &str, value: &str| {
        let mut widget = v1("a", 1);
        widget["spec"][field] = json!(value);
        widget
    };
    let rows = [
        (with("size", "big"), 400, "cannot unmarshal string"),
        (v2("a", 1), 400, "does not match the expected API version"),
        (v1("a", 101), 422, "at most 100"),
        (with("color", V2_ONLY), 500, "v1 has no such color"),
    ];
    for (body, expected, text) in rows {
        let (code, status) = server.json("POST", V1, body).await;
        assert_eq!(code, expected, "{status}");
        assert!(
            status["message"].as_str().unwrap().contains(text),
            "{status}"
        );
        assert_eq!(stored(&server, "a"), Value::Null);
    }
}
