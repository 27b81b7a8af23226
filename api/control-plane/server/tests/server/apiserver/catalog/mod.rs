//! A resource with two versions, registered at run time: reads and watches in either version, discovery, and removal.

pub(crate) mod definitions;
mod widgets;
mod writes;

use crate::harness::{MAPS, Server, caller, map, server};
use apiserver::response::Body;
use bytes::Bytes;
use http::Request;
use http_body_util::{BodyExt, Full};
use kinds::kind::Resource;
use serde_json::{Value, json};
use std::time::Duration;
use widgets::{RESOURCE, V1, V2, V2_ONLY, bare, revision, server_with_widgets, v1, v2, widgets};

const TABLE: &str = "application/json;as=Table;g=meta.k8s.io;v=v1";

async fn create(server: &Server, path: &str, object: Value) -> Value {
    let (code, created) = server.json("POST", path, object).await;
    assert_eq!(code, 201, "{created}");
    created
}

async fn accepting(server: &Server, path: &str, accept: &str) -> Value {
    let request = Request::get(path).header("accept", accept);
    let (code, _, body) = server
        .ask(request.body(Full::new(Bytes::new())).unwrap(), caller())
        .await;
    assert_eq!(code, 200, "{body}");
    body
}

/// Removes the resource at a revision of its own, as the deletion of its definition would.
async fn remove(server: &Server) {
    create(server, MAPS, map("marker", "")).await;
    server
        .api
        .catalogs()
        .remove(revision(server), RESOURCE)
        .unwrap();
}

/// All events of a watch, which must end.
async fn events(watch: Body) -> Vec<Value> {
    let body = tokio::time::timeout(Duration::from_secs(60), watch.collect()).await;
    let bytes = body.expect("the watch ends").unwrap().to_bytes();
    serde_json::Deserializer::from_slice(&bytes)
        .into_iter()
        .map(Result::unwrap)
        .collect()
}

async fn summary(watch: Body) -> Value {
    let events = events(watch).await;
    events
        .iter()
        .map(|event| json!([event["type"], bare(&event["object"])]))
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn v1_is_written_and_v2_watched_until_the_resource_is_removed() {
    let server = server().await;
    assert_eq!(server.get(V1).await.0, 404);
    server
        .api
        .catalogs()
        .register(revision(&server), widgets())
        .unwrap();
    create(&server, V1, v1("old", 7)).await;
    let in_v2 = server.open(&format!("{V2}?watch=1")).await;
    let in_v1 = server.open(&format!("{V1}?watch=1")).await;
    let selected = server
        .open(&format!("{V1}?watch=1&fieldSelector=spec.size%3D1"))
        .await;

    create(&server, V1, v1("a", 1)).await;
    assert_eq!(
        server.json("PUT", &format!("{V1}/a"), v1("a", 2)).await.0,
        200
    );
    assert_eq!(
        server.json("DELETE", &format!("{V1}/a"), json!({})).await.0,
        200
    );
    remove(&server).await;
    // The old watches must not see the objects of a new resource of the same name.
    server
        .api
        .catalogs()
        .register(revision(&server), widgets())
        .unwrap();
    create(&server, V1, v1("late", 1)).await;

    for (watch, object) in [(in_v2, v2 as fn(&str, i64) -> Value), (in_v1, v1)] {
        assert_eq!(
            summary(watch).await,
            json!([
                ["ADDED", object("old", 7)],
                ["ADDED", object("a", 1)],
                ["MODIFIED", object("a", 2)],
                ["DELETED", object("a", 2)]
            ])
        );
    }
    assert_eq!(
        summary(selected).await,
        json!([["ADDED", v1("a", 1)], ["DELETED", v1("a", 1)]])
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_watch_ends_when_its_resource_is_removed() {
    let server = server_with_widgets().await;
    let watch = tokio::spawn(events(server.open(&format!("{V1}?watch=1")).await));
    remove(&server).await;
    assert_eq!(watch.await.unwrap(), Vec::<Value>::new());
}

#[tokio::test(flavor = "multi_thread")]
async fn get_list_and_table_answer_in_the_version_of_the_path() {
    let server = server_with_widgets().await;
    let created = create(&server, V2, v2("a", 3)).await;
    for (path, expected, header) in [(V1, v1("a", 3), "Size"), (V2, v2("a", 3), "Replicas")] {
        let (_, one) = server.get(&format!("{path}/a")).await;
        assert_eq!(
            (bare(&one), &one["metadata"]),
            (expected.clone(), &created["metadata"])
        );
        let (_, list) = server.get(path).await;
        assert_eq!(
            json!([list["kind"], list["apiVersion"], list["items"][0]["spec"]]),
            json!(["WidgetList", expected["apiVersion"], expected["spec"]])
        );
        for path in [path.to_owned(), format!("{path}/a")] {
            let table = accepting(&server, &format!("{path}?includeObject=Object"), TABLE).await;
            let row = &table["rows"][0];
            assert_eq!(
                json!([
                    table["columnDefinitions"][1]["name"],
                    row["cells"],
                    bare(&row["object"])
                ]),
                json!([header, ["a", 3], expected])
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn field_selectors_page_through_converted_objects() {
    let server = server_with_widgets().await;
    for (name, size) in [("a", 1), ("b", 2), ("c", 1), ("d", 1), ("e", 2)] {
        create(&server, V2, v2(name, size)).await;
    }
    let names = |list: &Value| {
        Value::from_iter(
            list["items"]
                .as_array()
                .unwrap()
                .iter()
                .map(|item| item["metadata"]["name"].clone()),
        )
    };
    let path = format!("{V1}?fieldSelector=spec.size%3D1&limit=2");
    let (_, first) = server.get(&path).await;
    let token = first["metadata"]["continue"].as_str().unwrap();
    let (_, second) = server.get(&format!("{path}&continue={token}")).await;
    assert_eq!(
        json!([
            names(&first),
            names(&second),
            second["metadata"]["continue"]
        ]),
        json!([["a", "c"], ["d"], null])
    );
    assert_eq!(
        server
            .get(&format!("{V2}?fieldSelector=spec.size%3D1"))
            .await
            .0,
        400
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_conversion_is_an_error_only_in_the_version_that_needs_it() {
    let server = server_with_widgets().await;
    let watch = server.open(&format!("{V1}?watch=1")).await;
    let mut widget = v2("a", 1);
    widget["spec"]["color"] = json!(V2_ONLY);
    create(&server, V2, widget).await;
    assert_eq!(server.get(V2).await.0, 200);
    let message = "Internal error occurred: failed to convert Widget \"a\" from example.com/v2 to example.com/v1: v1 has no such color";
    for path in [V1.to_owned(), format!("{V1}/a")] {
        let (code, status) = server.get(&path).await;
        assert_eq!((code, &status["message"]), (500, &json!(message)));
    }
    let events = events(watch).await;
    assert_eq!(
        json!([
            events.len(),
            events[0]["type"],
            events[0]["object"]["message"]
        ]),
        json!([1, "ERROR", message])
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn the_past_is_read_with_the_catalog_of_its_revision() {
    let server = server().await;
    let before = revision(&server);
    create(&server, MAPS, map("first", "")).await;
    server
        .api
        .catalogs()
        .register(revision(&server), widgets())
        .unwrap();
    create(&server, V2, v2("a", 3)).await;
    let during = revision(&server);
    remove(&server).await;

    for (path, expected) in [(V1, v1("a", 3)), (V2, v2("a", 3))] {
        assert_eq!(
            bare(&server.get(&format!("/at/{during}{path}/a")).await.1),
            expected
        );
        assert_eq!(
            server.get(&format!("/at/{during}{path}")).await.1["items"][0]["spec"],
            expected["spec"]
        );
    }
    for (at, code) in [
        (format!("/at/{before}"), 404),
        (format!("/at/{during}"), 200),
        (String::new(), 404),
    ] {
        for path in [
            V1,
            "/apis/example.com/v1",
            "/openapi/v3/apis/example.com/v1",
        ] {
            assert_eq!(
                server.get(&format!("{at}{path}")).await.0,
                code,
                "{at}{path}"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn discovery_and_openapi_follow_the_catalog() {
    let server = server().await;
    // Rendered before the registration, so that a stale cache would show.
    let before = [
        server.get("/apis").await,
        server.get("/openapi/v2").await,
        server.get("/openapi/v3").await,
    ];
    server
        .api
        .catalogs()
        .register(revision(&server), widgets())
        .unwrap();

    let (_, group) = server.get("/apis/example.com").await;
    assert_eq!(group["preferredVersion"]["version"], "v2");
    let versions_in = |groups: &Value, name: &str| {
        let mut groups = groups.as_array().unwrap().iter();
        let found = groups.find(|group| group.pointer(name).is_some_and(|it| it == "example.com"));
        found.unwrap()["versions"].clone()
    };
    assert_eq!(
        versions_in(&server.get("/apis").await.1["groups"], "/name"),
        group["versions"]
    );
    let aggregated = accepting(
        &server,
        "/apis",
        "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList",
    )
    .await;
    let versions = versions_in(&aggregated["items"], "/metadata/name");
    let (_, index) = server.get("/openapi/v3").await;
    let (_, swagger) = server.get("/openapi/v2").await;
    for (position, (version, field)) in [("v2", "scale"), ("v1", "size")].into_iter().enumerate() {
        assert_eq!(
            json!([
                versions[position]["version"],
                versions[position]["resources"][0]["resource"]
            ]),
            json!([version, "widgets"])
        );
        let name = format!("apis/example.com/{version}");
        assert_eq!(
            server.get(&format!("/{name}")).await.1["resources"][0]["kind"],
            "Widget"
        );
        let (_, document) = server
            .get(index["paths"][&name]["serverRelativeURL"].as_str().unwrap())
            .await;
        for schemas in [&document["components"]["schemas"], &swagger["definitions"]] {
            let spec = &schemas[format!("com.example.{version}.Widget")]["properties"]["spec"];
            assert_eq!(
                Vec::from_iter(spec["properties"].as_object().unwrap().keys()),
                [field, "color"]
            );
        }
    }

    remove(&server).await;
    let after = [
        server.get("/apis").await,
        server.get("/openapi/v2").await,
        server.get("/openapi/v3").await,
    ];
    assert!(before == after);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_declared_verbs_are_served() {
    let server = server().await;
    let read_only = Resource {
        verbs: vec!["get".into(), "list".into()],
        ..widgets()
    };
    server
        .api
        .catalogs()
        .register(revision(&server), read_only)
        .unwrap();
    assert_eq!(server.get(V1).await.0, 200);
    assert_eq!(server.json("POST", V1, v1("a", 1)).await.0, 405);
}
