//! Deeply nested requests: each is stored and read back whole, or refused. None overflows a stack.

use crate::harness::{MAPS, Server, caller, deep_managed_fields, server};
use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use eventstore::json::{MAX_DEPTH, RESERVED_KEY};
use eventstore::{Actor, Body, Cause, Change, Intent, Key, Mutation};
use http::Request;
use http_body_util::Full;
use replica::Draft;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::Instant;

const JSON: &str = "application/json";
const JSON_PATCH: &str = "application/json-patch+json";
const APPLY: &str = "application/apply-patch+yaml";
const FIELDS: &str = "/metadata/managedFields/0/fieldsV1";

fn deep_map(name: &str, depth: usize) -> Value {
    let mut map = json!({
        "kind": "ConfigMap", "apiVersion": "v1",
        "metadata": {"name": name, "finalizers": ["example.com/hold"], "labels": {"app": name}},
    });
    map["metadata"]["managedFields"] = deep_managed_fields(depth);
    map
}

/// Stores an object without the API's checks, as an earlier release could.
async fn store(server: &Server, name: &str, rest: &str) {
    let head = format!(
        r#"{{"kind":"ConfigMap","apiVersion":"v1","metadata":{{"name":"{name}","namespace":"default""#
    );
    let tail =
        format!(r#","finalizers":["example.com/hold"],"labels":{{"app":"{name}"}},{rest}}}}}"#);
    let change = Change {
        key: Key::new("configmaps", "default", name),
        what: Mutation::Put {
            body: Body {
                head: head.into(),
                tail: tail.into(),
            },
            delete_grace_s: None,
        },
    };
    let (replica, name) = (server.replica(), "test".into());
    let mut request = replica.request(Actor::Server { name }, Cause::default());
    let draft = Draft::objects(Intent::Create, Vec::new(), vec![change]);
    let deadline = Instant::now() + Duration::from_secs(20);
    replica
        .propose(&mut request, draft, deadline)
        .await
        .unwrap();
}

async fn get_as(server: &Server, path: &str, accept: &str) -> Value {
    let request = Request::get(path).header("accept", accept);
    let request = request.body(Full::new(Bytes::new())).unwrap();
    let (code, _, answer) = server.ask(request, caller()).await;
    assert_eq!(code, 200, "{path}");
    answer
}

async fn check_life_cycle(server: &Server, name: &str) {
    let path = format!("{MAPS}/{name}");
    let list = format!("{MAPS}?labelSelector=app={name}");
    let table = get_as(
        server,
        &list,
        "application/json;as=Table;v=v1;g=meta.k8s.io",
    )
    .await;
    assert_eq!(table["rows"][0]["cells"][0], name);
    let yaml = get_as(server, &list, "application/yaml").await;
    assert!(yaml.to_string().contains("example.com/hold"), "{name}");
    let patch = json!({"data": {"a": "2"}}).to_string();
    let apply = json!({"kind": "ConfigMap", "apiVersion": "v1", "metadata": {"name": name}, "data": {"b": "1"}});
    for (method, content_type, body) in [
        ("PATCH", "application/merge-patch+json", patch.clone()),
        ("PATCH", "application/strategic-merge-patch+json", patch),
        ("PATCH", APPLY, apply.to_string()),
        ("DELETE", JSON, String::new()),
    ] {
        let path = format!("{path}?fieldManager=test");
        let (code, answer) = server.send(method, &path, content_type, body.into()).await;
        assert_eq!(code, 200, "{name} {content_type}: {}", answer["message"]);
    }
    let (_, mut held) = server.get(&path).await;
    assert!(held["metadata"]["deletionTimestamp"].is_string(), "{name}");
    assert_eq!(held["data"], json!({"a": "2", "b": "1"}));
    held["metadata"]["finalizers"] = json!([]);
    assert_eq!(server.json("PUT", &path, held).await.0, 200, "{name}");
    assert_eq!(server.get(&path).await.0, 404, "{name}");
}

#[tokio::test(flavor = "multi_thread")]
async fn deep_objects_are_listed_updated_and_held_by_their_finalizers() {
    let server = server().await;
    for depth in [124, 130, MAX_DEPTH] {
        let name = format!("deep-{depth}");
        let (code, _) = server.json("POST", MAPS, deep_map(&name, depth)).await;
        assert_eq!(code, 201);
        let (_, stored) = server.get(&format!("{MAPS}/{name}")).await;
        let entries = stored["metadata"]["managedFields"].as_array().unwrap();
        assert!(entries.contains(&deep_managed_fields(depth)[0]), "{depth}");
        check_life_cycle(&server, &name).await;
    }
    let mut deployment = json!({"metadata": {"name": "deep"}, "spec": {
        "selector": {"matchLabels": {"app": "deep"}},
        "template": {"metadata": {"labels": {"app": "deep"}}, "spec": {"containers": [{"name": "c", "image": "i"}]}},
    }});
    deployment["spec"]["template"]["metadata"]["managedFields"] = deep_managed_fields(200);
    let deployments = "/apis/apps/v1/namespaces/default/deployments";
    assert_eq!(server.json("POST", deployments, deployment).await.0, 201);
    let has_pod = async {
        while server.get("/api/v1/pods").await.1["items"] == json!([]) {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    let has_pod = tokio::time::timeout(Duration::from_secs(20), has_pod);
    has_pod.await.expect("the deep Deployment got no pod");

    let beyond = r#"{"f:a":"#.repeat(3_000) + "{}" + &"}".repeat(3_000);
    let reserved = json!({RESERVED_KEY: "not JSON"}).to_string();
    for (name, fields) in [("beyond", beyond), ("reserved", reserved)] {
        let entry =
            r#""manager":"m","operation":"Update","apiVersion":"v1","fieldsType":"FieldsV1""#;
        let rest = format!(r#""managedFields":[{{{entry},"fieldsV1":{fields}}}]"#);
        store(&server, name, &rest).await;
        check_life_cycle(&server, name).await;
    }
}

/// JSON of depth 2 that serde_json's own reader expands to `100 * rounds` levels.
fn expanding(rounds: usize) -> String {
    (0..rounds).fold("0".to_owned(), |inner, _| {
        let inner = "[".repeat(100) + &inner + &"]".repeat(100);
        let escaped = inner.replace('\\', "\\u005c").replace('"', "\\u0022");
        format!(r#"{{"{RESERVED_KEY}":"{escaped}"}}"#)
    })
}

fn protobuf_map(fields_v1: &str) -> Vec<u8> {
    let field = |number: u32, bytes: &[u8]| {
        let mut encoded = Vec::new();
        prost::encoding::bytes::encode(number, &bytes.to_vec(), &mut encoded);
        encoded
    };
    let entry = [
        field(1, b"m"),
        field(2, b"Update"),
        field(3, b"v1"),
        field(6, b"FieldsV1"),
        field(7, &field(1, fields_v1.as_bytes())),
    ];
    let metadata = [field(1, b"new"), field(17, &entry.concat())].concat();
    let kind = [field(1, b"v1"), field(2, b"ConfigMap")].concat();
    let envelope = [field(1, &kind), field(2, &field(1, &metadata))];
    [b"k8s\0".to_vec(), envelope.concat()].concat()
}

#[test]
fn what_could_not_be_read_back_is_refused() {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .thread_stack_size(server::STACK_BYTES)
        .enable_all()
        .build()
        .unwrap();
    runtime.block_on(runtime.spawn(check_refusals())).unwrap();
}

async fn check_refusals() {
    let server = server().await;
    assert_eq!(server.json("POST", MAPS, deep_map("c", 6)).await.0, 201);
    let (one, dry) = (&*format!("{MAPS}/c"), &*format!("{MAPS}?dryRun=All"));
    let applied = &*format!("{one}?fieldManager=test");
    let text = |value: Value| value.to_string().into_bytes();

    // Each copy into the innermost map doubles the depth.
    let mut doubling = vec![json!({"op": "add", "path": "/x", "value": {}})];
    doubling.extend((0..14).map(|round| {
        json!({"op": "copy", "from": "/x", "path": format!("/x{}", "/a".repeat(1 << round))})
    }));
    // Each round moves all that there is below a new chain of 100 maps.
    let chain = (0..99).fold(json!({}), |inner, _| json!({"a": inner}));
    let mut moving = vec![json!({"op": "add", "path": "/x", "value": {}})];
    for _ in 0..100 {
        moving.push(json!({"op": "add", "path": "/y", "value": chain}));
        moving.push(json!({"op": "move", "from": "/x", "path": format!("/y{}", "/a".repeat(100))}));
        moving.push(json!({"op": "move", "from": "/y", "path": "/x"}));
    }
    let fields = |depth| deep_managed_fields(depth)[0]["fieldsV1"].take();
    let replacing = json!([{"op": "replace", "path": FIELDS, "value": fields(MAX_DEPTH + 1)}]);
    let aliases: String = (1..60)
        .map(|n| {
            format!(
                "a{n}: &a{n} {}*a{}{}\n",
                "[".repeat(50),
                n - 1,
                "]".repeat(50)
            )
        })
        .collect();
    let aliases = format!("a0: &a0 x\n{aliases}").into_bytes();
    let too_deep = text(deep_map("c", MAX_DEPTH + 1));
    let protobuf = protobuf_map(&fields(MAX_DEPTH + 1).to_string());
    let recursive = r#"{"not":"#.repeat(490) + "{}" + &"}".repeat(490);
    let recursive = format!(
        r#"{{"kind":"CustomResourceDefinition","apiVersion":"apiextensions.k8s.io/v1","spec":{{"versions":[{{"schema":{{"openAPIV3Schema":{recursive}}}}}]}}}}"#
    );
    let reserved = json!({"metadata": {"name": "p"}, "spec": {
        "containers": [{"name": "c", "image": "i"}],
        "volumes": [{"name": "v", "csi": {"driver": "d", "volumeAttributes": {RESERVED_KEY: "x"}}}],
    }});

    const PROTOBUF: &str = "application/vnd.kubernetes.protobuf";
    const PODS: &str = "/api/v1/namespaces/default/pods";
    const PARSER: &str = "exceeded max depth";
    const STORE: &str = "cannot be stored: the object is nested more than 500 levels deep";
    const PATCH: &str = "would nest the object more than 500 levels deep";
    #[rustfmt::skip]
    let rows = [
        ("POST", MAPS, JSON, too_deep.clone(), 400, PARSER),
        ("PUT", one, JSON, too_deep.clone(), 400, PARSER),
        ("PATCH", one, "application/merge-patch+json", too_deep.clone(), 400, PARSER),
        ("PATCH", one, "application/strategic-merge-patch+json", too_deep.clone(), 400, PARSER),
        ("PATCH", applied, APPLY, too_deep, 400, "yaml"),
        ("PATCH", one, JSON_PATCH, text(doubling.into()), 422, PATCH),
        ("PATCH", one, JSON_PATCH, text(moving.into()), 422, PATCH),
        ("PATCH", one, JSON_PATCH, text(replacing), 422, PATCH),
        ("POST", MAPS, "application/yaml", aliases, 400, "yaml"),
        ("POST", MAPS, "application/yaml", "- ".repeat(100_000).into_bytes(), 400, "yaml"),
        ("POST", MAPS, PROTOBUF, protobuf.clone(), 400, STORE),
        ("POST", dry, PROTOBUF, protobuf, 400, STORE),
        ("POST", MAPS, JSON, recursive.into_bytes(), 400, "fields are nested more than 100 levels"),
        ("POST", PODS, JSON, text(reserved), 400, "is reserved"),
    ];
    for (row, (method, path, content_type, body, code, says)) in rows.into_iter().enumerate() {
        let (found, answer) = server.send(method, path, content_type, body.into()).await;
        let message = answer["message"].as_str().unwrap_or_default();
        assert!(
            found == code && message.contains(says),
            "row {row}: {found} {message:.300}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn json_inside_strings_is_not_expanded() {
    let server = server().await;
    let bomb = expanding(200);
    let mut map = deep_map("c", 6);
    map["metadata"]["managedFields"][0]["fieldsV1"] = json!({format!("v:{bomb}"): {}});
    let last_applied = "kubectl.kubernetes.io/last-applied-configuration";
    map["metadata"]["annotations"] = json!({last_applied: expanding(100)});
    map["data"] = json!({"a": "1"});
    assert_eq!(server.json("POST", MAPS, map).await.0, 201);

    // A conflict makes kubectl's apply read the annotation.
    let apply = json!({"kind": "ConfigMap", "apiVersion": "v1", "metadata": {"name": "c"}, "data": {"a": "2"}});
    let path = format!("{MAPS}/c?fieldManager=kubectl");
    let applied = server
        .send("PATCH", &path, APPLY, apply.to_string().into())
        .await;
    assert_eq!(applied.0, 409);

    let patch = format!(r#"[{{"op":"add","path":"/unknown","value":{bomb}}}]"#);
    assert_eq!(
        server
            .send("PATCH", &path, JSON_PATCH, patch.into())
            .await
            .0,
        200
    );

    let yaml = format!("metadata: {{name: yaml}}\nunknown: {bomb}\n");
    let created = server
        .send("POST", MAPS, "application/yaml", yaml.into())
        .await;
    assert_eq!(created.0, 201, "{}", created.1["message"]);

    let secret = json!({
        "metadata": {"name": "s"}, "type": "kubernetes.io/dockerconfigjson",
        "data": {".dockerconfigjson": STANDARD.encode(format!(r#"{{"auths":{bomb}}}"#))},
    });
    let secrets = "/api/v1/namespaces/default/secrets";
    assert_eq!(server.json("POST", secrets, secret).await.0, 201);
}
