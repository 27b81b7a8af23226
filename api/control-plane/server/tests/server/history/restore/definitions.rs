//! Restores of CustomResourceDefinitions that have changed or were replaced since.

use super::{
    RUNS, a_run, define_runs, delete, field, gone, items, newest, notes, patch, put, restore, there,
};
use crate::apiserver::catalog::definitions::{
    BOXES, BOXES_V2, DEFINITIONS, a_box, define, version,
};
use crate::harness::{Server, server};
use serde_json::json;

fn definition() -> String {
    format!("{DEFINITIONS}/boxes.example.com")
}

/// The revision at which the box `a` has both of its fields.
async fn first_life(server: &Server) -> String {
    define(
        server,
        json!({"versions": [version("v1", true, &["width", "height"])]}),
    )
    .await;
    put(server, BOXES, a_box("a")).await;
    newest(server).await.to_string()
}

async fn delete_definition(server: &Server) {
    assert_eq!(server.json("DELETE", &definition(), json!({})).await.0, 200);
    gone(server, &definition()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_keeps_a_stored_version_and_brings_back_pruned_fields() {
    let server = server().await;
    let at = first_life(&server).await;
    let versions = [
        version("v1", false, &["width"]),
        version("v2", true, &["width"]),
    ];
    patch(
        &server,
        &definition(),
        json!({"spec": {"versions": versions}}),
    )
    .await;
    patch(&server, &format!("{BOXES_V2}/a"), json!({"width": 5})).await;

    let done = restore(&server, json!({"at": at})).await;
    assert_eq!(
        items(&done),
        [
            "updated apiextensions.k8s.io/customresourcedefinitions/boxes.example.com",
            "updated example.com/boxes/a"
        ]
    );
    let (_, restored) = server.get(&format!("{BOXES}/a")).await;
    assert_eq!(
        json!([restored["width"], restored["height"]]),
        json!([1, 2])
    );
    let kept = &server.get(&definition()).await.1["spec"]["versions"][1];
    assert_eq!(json!([kept["name"], kept["served"]]), json!(["v2", false]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_namespace_is_restored_under_the_definition_of_today() {
    let server = server().await;
    let at = first_life(&server).await;
    delete_definition(&server).await;
    define(
        &server,
        json!({"versions": [version("v1", true, &["width"])]}),
    )
    .await;

    let done = restore(&server, json!({"at": at, "namespace": "default"})).await;
    assert_eq!(items(&done), ["created example.com/boxes/a"]);
    let (_, restored) = server.get(&format!("{BOXES}/a")).await;
    assert_eq!(
        json!([restored["width"], restored["height"]]),
        json!([1, null])
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_definition_is_never_deleted_in_order_to_replace_it() {
    let server = server().await;
    let at = first_life(&server).await;
    delete_definition(&server).await;
    let names = json!({"plural": "boxes", "kind": "Box"});
    let spec = json!({"group": "example.com", "scope": "Cluster", "names": names, "versions": [version("v1", true, &["width"])]});
    put(
        &server,
        DEFINITIONS,
        json!({"metadata": {"name": "boxes.example.com"}, "spec": spec}),
    )
    .await;
    let cluster_boxes = "/apis/example.com/v1/boxes";
    super::there(&server, cluster_boxes).await;
    put(&server, cluster_boxes, a_box("new")).await;

    let resource = "apiextensions.k8s.io/customresourcedefinitions";
    let done = restore(
        &server,
        json!({"at": at, "resource": resource, "name": "boxes.example.com"}),
    )
    .await;
    assert_eq!(items(&done), Vec::<String>::new());
    let left = notes(&done["left"]);
    assert!(left[0].contains("spec.scope"), "{done}");
    assert!(
        left[1].ends_with("boxes.example.com was not restored"),
        "{done}"
    );
    assert_eq!(server.get(&format!("{cluster_boxes}/new")).await.0, 200);
}

#[tokio::test(start_paused = true)]
async fn a_deleted_definition_returns_with_its_objects_and_their_status() {
    let server = server().await;
    define_runs(&server).await;
    put(&server, RUNS, a_run("r")).await;
    let (run, status) = (format!("{RUNS}/r"), json!({"externalID": "vol-1"}));
    patch(&server, &format!("{run}/status"), json!({"status": status})).await;
    let at = newest(&server).await.to_string();

    let definition = &format!("{DEFINITIONS}/runs.example.com");
    delete(&server, definition).await;
    gone(&server, definition).await;

    let resource = "apiextensions.k8s.io/customresourcedefinitions";
    restore(
        &server,
        json!({"at": at, "resource": resource, "name": "runs.example.com"}),
    )
    .await;
    there(&server, &run).await;
    assert_eq!(field(&server, &run, "/status").await, status);
}
