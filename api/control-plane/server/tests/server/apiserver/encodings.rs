//! Protobuf, YAML and OpenAPI through the whole API.

use crate::harness::{MAPS, Server, caller, map, server};
use apiserver::response::Body;
use bytes::{Buf, Bytes, BytesMut};
use encoding::yaml;
use http::{Request, Response};
use http_body_util::{BodyExt, Full};
use schema::decode::convert;
use schema::{SchemaSet, protobuf};
use serde_json::{Value, json};

pub(super) const PROTOBUF: &str = "application/vnd.kubernetes.protobuf";
const YAML: &str = "application/yaml";

async fn open(server: &Server, request: http::request::Builder, body: Vec<u8>) -> Response<Body> {
    let body = Full::new(Bytes::from(body)).map_err(|never| match never {});
    server
        .api
        .handle(request.body(body.boxed_unsync()).unwrap(), caller())
        .await
}

async fn bytes(response: Response<Body>, content_type: &str) -> Bytes {
    assert_eq!(response.headers()["content-type"], content_type);
    response.into_body().collect().await.unwrap().to_bytes()
}

pub(super) async fn get(server: &Server, path: &str, accept: &str) -> Bytes {
    let response = open(
        server,
        Request::get(path).header("accept", accept),
        Vec::new(),
    )
    .await;
    bytes(response, accept).await
}

pub(super) fn decoded(bytes: &[u8]) -> Value {
    let envelope = protobuf::open(bytes).unwrap();
    let (group, version) = envelope
        .api_version
        .split_once('/')
        .unwrap_or(("", &envelope.api_version));
    let schema = SchemaSet::builtin()
        .of_kind(group, version, &envelope.kind)
        .unwrap();
    let mut value = protobuf::read(schema, envelope.message).unwrap();
    value["kind"] = json!(envelope.kind);
    value["apiVersion"] = json!(envelope.api_version);
    convert(schema, value).unwrap().value
}

/// The type and the object of a watch's next event.
async fn next_event(body: &mut Body, buffer: &mut BytesMut) -> (String, Value) {
    while buffer.len() < 4 || buffer.len() < 4 + (&buffer[..]).get_u32() as usize {
        buffer.extend_from_slice(&body.frame().await.unwrap().unwrap().into_data().unwrap());
    }
    let length = buffer.get_u32() as usize;
    let mut frame = buffer.split_to(length);
    let skip_header = |frame: &mut BytesMut| {
        frame.advance(1);
        while frame.get_u8() > 0x7f {}
    };
    let type_length = usize::from(frame[1]);
    skip_header(&mut frame);
    let event = String::from_utf8(frame.split_to(type_length).to_vec()).unwrap();
    skip_header(&mut frame);
    skip_header(&mut frame);
    (event, decoded(&frame))
}

#[tokio::test(flavor = "multi_thread")]
async fn protobuf_and_yaml_answers_equal_the_json_ones() {
    let server = server().await;
    let sent = protobuf::encode(
        &json!({"kind": "ConfigMap", "apiVersion": "v1", "metadata": {"name": "a"}, "data": {"k": "on"}}),
    );
    let request = Request::post(MAPS)
        .header("content-type", PROTOBUF)
        .header("accept", PROTOBUF);
    let created = decoded(&bytes(open(&server, request, sent.unwrap()).await, PROTOBUF).await);
    assert_eq!(created["data"], json!({"k": "on"}));
    // Together they are more than a list keeps encoded in memory.
    for index in 0..7 {
        let large = map(&format!("large-{index}"), &"x".repeat(900_000));
        assert_eq!(server.json("POST", MAPS, large).await.0, 201);
    }
    let deployments = "/apis/apps/v1/namespaces/default/deployments";
    let deployment = json!({"metadata": {"name": "d"}, "spec": {"replicas": 0, "selector": {"matchLabels": {"a": "b"}},
        "template": {"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [{"name": "c", "image": "i"}]}}}});
    assert_eq!(server.json("POST", deployments, deployment).await.0, 201);
    let at = format!("/at/{}", server.replica().view().revision);
    for path in [
        format!("{MAPS}/a"),
        format!("{MAPS}/missing"),
        format!("{at}{MAPS}"),
        format!("{at}{MAPS}?limit=1"),
        format!("{at}{deployments}"),
        format!("{at}{deployments}/d/scale"),
        format!("{at}/api/v1/pods"),
        "/apis/apps/v1".to_owned(),
        "/apis".to_owned(),
    ] {
        let json = server.get(&path).await.1;
        assert!(
            yaml::parse(&get(&server, &path, YAML).await).unwrap().0 == json,
            "{path}"
        );
        let found = decoded(&get(&server, &path, PROTOBUF).await);
        let same = decoded(&protobuf::encode(&json).unwrap());
        assert!(found == same && found["kind"] == json["kind"], "{path}");
    }
    assert_eq!(created, server.get(&format!("{MAPS}/a")).await.1);

    let aggregated = format!("{PROTOBUF};g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList");
    let document = get(&server, "/apis", &aggregated).await;
    assert_eq!(
        protobuf::open(&document).unwrap().kind,
        "APIGroupDiscoveryList"
    );
    let partial = format!("{PROTOBUF};as=PartialObjectMetadataList;g=meta.k8s.io;v=v1");
    let list = open(
        &server,
        Request::get(MAPS).header("accept", partial),
        Vec::new(),
    )
    .await;
    let list = bytes(list, PROTOBUF).await;
    assert_eq!(
        protobuf::open(&list).unwrap().kind,
        "PartialObjectMetadataList"
    );
    assert!(list.len() < 10_000);
}

#[tokio::test(flavor = "multi_thread")]
async fn watches_send_protobuf_frames() {
    let server = server().await;
    let first = server.json("POST", MAPS, map("a", "1")).await.1;
    let path = format!(
        "{MAPS}?watch=1&fieldSelector=metadata.name=a&sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true"
    );
    let mut watches = Vec::new();
    for _ in 0..2 {
        let response = open(
            &server,
            Request::get(&path).header("accept", PROTOBUF),
            Vec::new(),
        )
        .await;
        assert_eq!(
            response.headers()["content-type"],
            format!("{PROTOBUF};stream=watch")
        );
        watches.push(response.into_body());
    }
    let second = server
        .json("PUT", &format!("{MAPS}/a"), map("a", &"2".repeat(70_000)))
        .await
        .1;
    assert_eq!(
        server
            .json("DELETE", &format!("{MAPS}/a"), json!({}))
            .await
            .0,
        200
    );
    for mut body in watches {
        let mut buffer = BytesMut::new();
        assert_eq!(
            next_event(&mut body, &mut buffer).await,
            ("ADDED".into(), first.clone())
        );
        let (event, bookmark) = next_event(&mut body, &mut buffer).await;
        let mark = &bookmark["metadata"]["annotations"]["k8s.io/initial-events-end"];
        assert_eq!((event.as_str(), mark), ("BOOKMARK", &json!("true")));
        assert_eq!(
            next_event(&mut body, &mut buffer).await,
            ("MODIFIED".into(), second.clone())
        );
        let (event, last) = next_event(&mut body, &mut buffer).await;
        assert_eq!(
            (event.as_str(), &last["data"]),
            ("DELETED", &second["data"])
        );
        assert_ne!(
            last["metadata"]["resourceVersion"],
            second["metadata"]["resourceVersion"]
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn openapi_and_discovery_can_be_cached() {
    let server = server().await;
    let index = server.get("/openapi/v3").await.1;
    let url = index["paths"]["apis/apps/v1"]["serverRelativeURL"]
        .as_str()
        .unwrap();
    let (path, query) = url.split_once('?').unwrap();
    let aggregated = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList";
    for (url, accept, is_immutable) in [
        (url, "*/*", true),
        (path, "*/*", false),
        ("/openapi/v2", "*/*", false),
        ("/apis", aggregated, false),
    ] {
        let request = |etag: &str| {
            Request::get(url)
                .header("accept", accept)
                .header("if-none-match", etag)
        };
        let first = open(&server, request("\"other\""), Vec::new()).await;
        let header = |name: &str| first.headers()[name].to_str().unwrap().to_owned();
        assert_eq!(
            (
                first.status().as_u16(),
                header("cache-control").contains("immutable")
            ),
            (200, is_immutable),
            "{url}"
        );
        let etag = header("etag");
        assert_eq!(
            open(&server, request(&etag), Vec::new()).await.status(),
            304,
            "{url}"
        );
    }
    let stale = open(&server, Request::get(format!("{path}?hash=AB")), Vec::new()).await;
    assert_eq!(stale.status(), 301);
    assert_eq!(stale.headers()["location"], format!("?{query}"));
}
