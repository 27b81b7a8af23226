//! Lists, watches and deletions with a `shardSelector`.

use super::catalog::definitions::{BOXES_V2, define, version};
use super::encodings::{PROTOBUF, decoded, get};
use super::slow_watchers::events;
use crate::harness::{MAPS, Server, caller, map, server};
use http::Request;
use http_body_util::Full;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use types::json::{items, text};

const HALVES: [[&str; 2]; 2] = [
    ["0x0000000000000000", "0x8000000000000000"],
    ["0x8000000000000000", "0x10000000000000000"],
];
const PARTIAL: &str = "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1";
const TABLE: &str = "application/json;as=Table;g=meta.k8s.io;v=v1";

/// One half of the hashes of a field.
struct Shard {
    field: &'static str,
    half: usize,
}

impl Shard {
    fn info(&self) -> Value {
        let (field, [start, end]) = (self.field, HALVES[self.half]);
        json!({"selector": format!("shardRange(object.metadata.{field}, '{start}', '{end}')")})
    }

    /// Without the spaces, which the answer has.
    fn query(&self) -> String {
        let selector = text(&self.info()["selector"]).replace(' ', "");
        format!("shardSelector={selector}")
    }

    /// Of the objects that `fill` creates.
    fn labelled_query(&self) -> String {
        format!("labelSelector=test&{}", self.query())
    }

    /// As client-go computes it.
    fn has(&self, object: &Value) -> bool {
        let bytes = text(&object["metadata"][self.field]).bytes();
        let hash = bytes.fold(14_695_981_039_346_656_037_u64, |hash, byte| {
            (hash ^ u64::from(byte)).wrapping_mul(1_099_511_628_211)
        });
        hash >> 63 == self.half as u64
    }

    fn names_among(&self, objects: &[Value]) -> BTreeSet<String> {
        names(objects.iter().filter(|object| self.has(object)))
    }
}

fn shards(field: &'static str) -> [Shard; 2] {
    [0, 1].map(|half| Shard { field, half })
}

fn names<'a>(objects: impl IntoIterator<Item = &'a Value>) -> BTreeSet<String> {
    let name = |object: &Value| text(&object["metadata"]["name"]).to_owned();
    objects.into_iter().map(name).collect()
}

/// Creates objects until each half of the uids has three.
async fn fill(server: &Server, path: &str, template: Value) -> Vec<Value> {
    let mut created = Vec::new();
    let is_short = |created: &[Value]| {
        let halves = shards("uid");
        halves.iter().any(|it| it.names_among(created).len() < 3)
    };
    while is_short(&created) {
        let mut object = template.clone();
        object["metadata"] = json!({"name": format!("o{}", created.len()), "labels": {"test": ""}});
        let (code, object) = server.json("POST", path, object).await;
        assert_eq!(code, 201, "{object}");
        created.push(object);
    }
    created
}

async fn get_as(server: &Server, path: &str, accept: &str) -> Value {
    let request = Request::get(path).header("accept", accept);
    let request = request.body(Full::default()).unwrap();
    server.ask(request, caller()).await.2
}

async fn check_pages(server: &Server, path: &str, shard: &Shard, all: &[Value]) {
    let (mut listed, mut token) = (Vec::new(), String::new());
    loop {
        let page = format!("{path}?{}&limit=2&continue={token}", shard.query());
        let (_, page) = server.get(&page).await;
        assert_eq!(page["metadata"]["shardInfo"], shard.info(), "{page}");
        assert_eq!(page["metadata"]["remainingItemCount"], Value::Null);

        listed.extend_from_slice(items(&page["items"]));
        token = text(&page["metadata"]["continue"]).to_owned();
        if token.is_empty() {
            break;
        }
    }

    listed.retain(|object| object["metadata"]["labels"]["test"].is_string());
    let expected = shard.names_among(all);
    assert_eq!((listed.len(), names(&listed)), (expected.len(), expected));
}

#[tokio::test(flavor = "multi_thread")]
async fn every_form_of_a_list_has_only_its_shard() {
    let server = server().await;
    let all = fill(&server, MAPS, map("", "")).await;
    let then = server.replica().view().revision;
    let (_, plain) = server.get(MAPS).await;
    assert_eq!(plain["metadata"]["shardInfo"], Value::Null);

    for shard in shards("uid").into_iter().chain(shards("namespace")) {
        let (path, expected) = (
            format!("{MAPS}?{}", shard.labelled_query()),
            shard.names_among(&all),
        );
        let partial = get_as(&server, &path, PARTIAL).await;
        let protobuf = decoded(&get(&server, &path, PROTOBUF).await);
        for list in [server.get(&path).await.1, partial, protobuf] {
            assert_eq!(list["metadata"]["shardInfo"], shard.info(), "{list}");
            assert_eq!(names(items(&list["items"])), expected);
        }

        let table = get_as(&server, &path, TABLE).await;
        let rows = items(&table["rows"]).iter().map(|row| &row["object"]);
        assert_eq!(names(rows), expected);
        assert_eq!(table["metadata"]["shardInfo"], Value::Null);
        check_pages(&server, MAPS, &shard, &all).await;
    }

    let [lower, upper] = shards("uid");
    let path = format!("{MAPS}?{}", lower.labelled_query());
    let (_, deleted) = server.json("DELETE", &path, json!({})).await;
    assert_eq!(deleted["metadata"]["shardInfo"], lower.info());
    let (_, left) = server.get(&format!("{MAPS}?labelSelector=test")).await;
    assert_eq!(names(items(&left["items"])), upper.names_among(&all));
    check_pages(&server, &format!("/at/{then}{MAPS}"), &lower, &all).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn watches_of_built_in_and_custom_resources_see_only_their_shard() {
    let server = server().await;
    let versions = [version("v1", true, &[]), version("v2", false, &[])];
    define(&server, json!({"versions": versions})).await;

    let a_box = json!({"apiVersion": "example.com/v2", "kind": "Box"});
    for (path, template) in [(MAPS, map("", "")), (BOXES_V2, a_box)] {
        let before = server.replica().view().revision;
        let all = fill(&server, path, template).await;
        let mut watches = Vec::new();
        for shard in shards("uid") {
            check_pages(&server, path, &shard, &all).await;
            let (watch, expected) = (
                format!("{path}?watch=1&{}", shard.labelled_query()),
                shard.names_among(&all),
            );
            let mut replay = server
                .open(&format!("{watch}&resourceVersion={before}"))
                .await;
            let seen = events(&mut replay, expected.len()).await;
            assert_eq!(names(seen.iter().map(|it| &it["object"])), expected);

            let initial =
                "sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true";
            let mut stream = server.open(&format!("{watch}&{initial}")).await;
            let mut seen = events(&mut stream, expected.len() + 1).await;
            assert_eq!(seen.pop().unwrap()["type"], "BOOKMARK");
            assert_eq!(names(seen.iter().map(|it| &it["object"])), expected);
            watches.push((stream, expected));
        }

        let every = format!("{path}?labelSelector=test");
        assert_eq!(server.json("DELETE", &every, json!({})).await.0, 200);
        for (mut stream, expected) in watches {
            let seen = events(&mut stream, expected.len()).await;
            assert!(seen.iter().all(|event| event["type"] == "DELETED"));
            assert_eq!(names(seen.iter().map(|it| &it["object"])), expected);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bad_shard_selector_is_refused_and_deletes_nothing() {
    let server = server().await;
    assert_eq!(server.json("POST", MAPS, map("a", "")).await.0, 201);
    for (method, more) in [("GET", ""), ("GET", "&watch=1"), ("DELETE", "")] {
        let path = format!("{MAPS}?shardSelector=half(){more}");
        let (code, status) = server.json(method, &path, json!({})).await;
        let message = text(&status["message"]);
        assert!(
            code == 400 && message.starts_with("invalid shard selector: unsupported function"),
            "{status}"
        );
    }
    assert_eq!(server.get(&format!("{MAPS}/a")).await.0, 200);
}
