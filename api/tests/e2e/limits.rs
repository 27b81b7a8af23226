//! Input just past each limit of docs/reference/limits.md gets a quick Status that names the limit. A row is a request and its answer.

use std::time::{Duration, Instant};

use http::Method;
use serde_json::{Value, json};

use crate::harness::cluster::{Cluster, Options};

const JSON: &str = "application/json";
const YAML: &str = "application/yaml";
const PROTOBUF: &str = "application/vnd.kubernetes.protobuf";
const JSON_PATCH: &str = "application/json-patch+json";
const STRATEGIC: &str = "application/strategic-merge-patch+json";
const CONFIG_MAPS: &str = "/api/v1/namespaces/default/configmaps";
const TARGET: &str = "/api/v1/namespaces/default/configmaps/target";
const SERVICE: &str = "/api/v1/namespaces/default/services/web";
const DEFINITIONS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const SAMPLES: &str = "/apis/example.com/v1/samples";
const MIB: usize = 1 << 20;
/// Far below the 60 s at which a request times out, with room for a loaded machine.
const QUICK: Duration = Duration::from_secs(10);

/// The path, the content type, the body, and the Status's code and a part of its message. A patch's type selects PATCH.
type Row = (String, &'static str, Vec<u8>, u16, &'static str);

#[test]
#[ignore = "system"]
fn input_past_a_limit_gets_a_status_that_names_it() {
    let mut cluster = Cluster::start(Options {
        agents: 0,
        simulated_nodes: 0,
        flags: &["--servers", "1"],
    });
    cluster.kubectl(&["create", "configmap", "target", "--from-literal=a=b"]);
    cluster.kubectl(&["create", "service", "clusterip", "web", "--tcp=80"]);
    cluster.apply(&sample_definition().to_string());
    let established = "--for=condition=Established";
    cluster.kubectl(&["wait", established, "crd/samples.example.com"]);

    let api = cluster.api(1);
    let rows = [requests(), patches(), objects(), definitions(), samples()].concat();
    let mut failures = Vec::new();
    for (path, content_type, body, code, message) in rows {
        let method = match content_type {
            JSON_PATCH | STRATEGIC => Method::PATCH,
            _ => Method::POST,
        };
        let started = Instant::now();
        let answer = api.send(method, &path, content_type, body, 60).unwrap();
        let (took, status) = (started.elapsed(), answer.body);
        let said = status["message"].as_str().unwrap_or_default();
        let is_expected =
            status["kind"] == "Status" && answer.code == code && said.contains(message);
        if !is_expected || took > QUICK {
            let end = said.get(said.len().saturating_sub(400)..).unwrap_or(said);
            let got = answer.code;
            failures.push(format!(
                "expected {code} {message:?}, got {got} after {took:?}: {end}"
            ));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    cluster.stop();
}

#[test]
#[ignore = "system"]
fn a_server_limits_the_arenas_of_glibc_by_itself() {
    let cluster = Cluster::three_servers();
    let environment = std::fs::read_to_string(format!(
        "/proc/{}/environ",
        cluster.pid("server-1").unwrap()
    ))
    .unwrap();
    assert!(environment.split('\0').any(|it| it == "MALLOC_ARENA_MAX=1"));
}

fn row(
    path: &str,
    content_type: &'static str,
    body: impl ToString,
    code: u16,
    message: &'static str,
) -> Row {
    (
        path.to_owned(),
        content_type,
        body.to_string().into_bytes(),
        code,
        message,
    )
}

/// Creates an object with these fields in a collection, and expects 422.
fn invalid(path: &str, mut fields: Value, message: &'static str) -> Row {
    if fields["metadata"]["name"].is_null() {
        fields["metadata"]["name"] = json!("a");
    }
    row(path, JSON, fields, 422, message)
}

fn text(bytes: usize) -> String {
    "x".repeat(bytes)
}

fn numbered(count: usize, item: fn(usize) -> Value) -> Value {
    (0..count).map(item).collect()
}

fn nested(levels: usize) -> String {
    "[".repeat(levels) + &"]".repeat(levels)
}

fn requests() -> Vec<Row> {
    let aliases = format!("a: &a {}\nb: [{}]", text(MIB), ["*a"; 8].join(", "));
    let values = json!({"a": numbered(270_000, |_| json!(0))});
    let copies = format!(
        "a: &a {}\nb: [{}]\n---\n",
        text(1 << 10),
        ["*a"; 1_000].join(", ")
    )
    .repeat(9);
    let copies = json!({"files": [{"name": "all.yaml", "text": copies}]});
    let manager = format!("{CONFIG_MAPS}?fieldManager={}", text(129));
    let manifests = "{apiVersion: v1, kind: ConfigMap, metadata: {name: a}}\n---\n".repeat(2_001);
    let set = json!({"files": [{"name": "all.yaml", "text": manifests}]});
    vec![
        row(
            CONFIG_MAPS,
            JSON,
            text(3 * MIB + 1),
            413,
            "limit is 3145728",
        ),
        row(
            CONFIG_MAPS,
            JSON,
            format!("{{\"a\":{}}}", nested(500)),
            400,
            "max depth of 500",
        ),
        row(
            CONFIG_MAPS,
            YAML,
            format!("a: {}", nested(128)),
            400,
            "max depth of 128",
        ),
        row(CONFIG_MAPS, YAML, aliases, 400, "may copy 8 MiB"),
        (
            DEFINITIONS.to_owned(),
            PROTOBUF,
            nested_protobuf(),
            400,
            "more than 100 levels",
        ),
        row(CONFIG_MAPS, JSON, &values, 400, "exceeds 32 MiB"),
        row(
            CONFIG_MAPS,
            YAML,
            format!("b: {values}"),
            400,
            "exceeds 32 MiB",
        ),
        row(
            "/reckon/v1/apply",
            JSON,
            copies,
            413,
            "for all documents together",
        ),
        row(&manager, JSON, "{}", 422, "more than 128 bytes"),
        row("/reckon/v1/apply", JSON, set, 413, "at most 2000 objects"),
    ]
}

/// A definition whose innermost schema is the 101st message below the root.
fn nested_protobuf() -> Vec<u8> {
    // From the inside: `not`, openAPIV3Schema, schema, versions, spec, and the envelope's raw.
    let numbers = std::iter::repeat_n(28, 97).chain([1, 4, 7, 2, 2]);
    let raw = numbers.fold(Vec::new(), |inner, number| field(number, &inner));
    let kind = [
        field(1, b"apiextensions.k8s.io/v1"),
        field(2, b"CustomResourceDefinition"),
    ];
    [b"k8s\0".to_vec(), field(1, &kind.concat()), raw].concat()
}

/// A length-delimited protobuf field.
pub fn field(number: usize, bytes: &[u8]) -> Vec<u8> {
    let mut encoded = Vec::new();
    for mut varint in [(number << 3) | 2, bytes.len()] {
        while varint >= 0x80 {
            encoded.push(varint as u8 | 0x80);
            varint >>= 7;
        }
        encoded.push(varint as u8);
    }
    [&encoded[..], bytes].concat()
}

fn patches() -> Vec<Row> {
    let operations = numbered(
        10_001,
        |_| json!({"op": "test", "path": "/data/a", "value": "b"}),
    );
    let copy = json!({"op": "copy", "from": "/data/a", "path": "/data/b"});
    let copies = json!([{"op": "add", "path": "/data/a", "value": text(MIB)}, copy, copy, copy]);
    let deep = format!(
        r#"[{{"op":"add","path":"/data/a/b","value":{}}}]"#,
        nested(498)
    );
    let repeated = json!({"spec": {"ports": numbered(33, |_| json!({"port": 80}))}});
    let annotations =
        json!([{"op": "add", "path": "/metadata/annotations", "value": {"a": text(256 << 10)}}]);
    vec![
        row(TARGET, JSON_PATCH, operations, 413, "JSON patch is 10000"),
        row(
            TARGET,
            JSON_PATCH,
            copies,
            422,
            "copy at most 3145728 bytes",
        ),
        row(TARGET, JSON_PATCH, deep, 422, "more than 500 levels"),
        row(SERVICE, STRATEGIC, repeated, 400, "more than 32 items"),
        row(
            TARGET,
            JSON_PATCH,
            annotations,
            422,
            "more than 262144 bytes",
        ),
    ]
}

fn objects() -> Vec<Row> {
    let secrets = "/api/v1/namespaces/default/secrets";
    let slices = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices";
    let jobs = "/apis/batch/v1/namespaces/default/jobs";
    let cron_jobs = "/apis/batch/v1/namespaces/default/cronjobs";
    let classes = "/apis/storage.k8s.io/v1/storageclasses";
    let webhooks = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations";
    let device_slices = "/apis/resource.k8s.io/v1/resourceslices";
    let claims = "/apis/resource.k8s.io/v1/namespaces/default/resourceclaims";
    let endpoints = numbered(1_001, |_| json!({"addresses": ["10.0.0.1"]}));
    let indexed = json!({"completionMode": "Indexed", "completions": 1, "parallelism": 100_001});
    let rules = numbered(21, |_| json!({"action": "Ignore"}));
    let parameters: Value = (0..513).map(|n| (format!("p{n}"), "v")).collect();
    let conditions = numbered(
        65,
        |n| json!({"name": format!("c{n}"), "expression": "true"}),
    );
    let named = |count| numbered(count, |n| json!({"name": format!("n{n}")}));
    let containers = numbered(501, |n| json!({"name": format!("n{n}"), "image": "a"}));
    let pod = json!({"metadata": {"name": "a"}, "spec": {"containers": containers}});
    let labels: Value = (0..501).map(|n| (format!("l{n}"), "!")).collect();
    vec![
        row(
            "/api/v1/namespaces/default/pods",
            JSON,
            pod,
            403,
            "at most 500 containers",
        ),
        invalid(
            CONFIG_MAPS,
            json!({"metadata": {"labels": labels}}),
            "more errors that are not listed",
        ),
        invalid(
            CONFIG_MAPS,
            json!({"metadata": {"name": text(254)}}),
            "more than 253",
        ),
        invalid(
            CONFIG_MAPS,
            json!({"metadata": {"labels": {"a": text(64)}}}),
            "more than 63",
        ),
        invalid(
            CONFIG_MAPS,
            json!({"data": {"a": text(MIB + 1)}}),
            "more than 1048576 bytes",
        ),
        invalid(
            secrets,
            json!({"stringData": {"a": text(MIB + 1)}}),
            "more than 1048576 bytes",
        ),
        invalid(
            slices,
            json!({"addressType": "IPv4", "endpoints": endpoints}),
            "at most 1000 items",
        ),
        invalid(
            jobs,
            json!({"spec": indexed}),
            "less than or equal to 100000",
        ),
        invalid(
            jobs,
            json!({"spec": {"podFailurePolicy": {"rules": rules}}}),
            "at most 20 items",
        ),
        invalid(
            cron_jobs,
            json!({"metadata": {"name": text(53)}}),
            "more than 52 characters",
        ),
        invalid(
            classes,
            json!({"provisioner": "a", "parameters": parameters}),
            "more than 512",
        ),
        invalid(
            webhooks,
            json!({"webhooks": [{"matchConditions": conditions}]}),
            "at most 64 items",
        ),
        invalid(
            device_slices,
            json!({"spec": {"devices": named(129)}}),
            "at most 128 items",
        ),
        invalid(
            claims,
            json!({"spec": {"devices": {"requests": named(33)}}}),
            "at most 32 items",
        ),
    ]
}

fn definition(plural: &str, kind: &str, properties: Value) -> Value {
    let schema = json!({"type": "object", "properties": properties});
    json!({
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": format!("{plural}.example.com")},
        "spec": {
            "group": "example.com",
            "scope": "Cluster",
            "names": {"plural": plural, "kind": kind},
            "versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": schema}}],
        },
    })
}

fn with_rules(mut schema: Value, rule: &str, count: usize) -> Value {
    schema["x-kubernetes-validations"] = json!(vec![json!({"rule": rule}); count]);
    schema
}

fn integers(max_items: usize) -> Value {
    json!({"type": "array", "maxItems": max_items, "items": {"type": "integer"}})
}

fn definitions() -> Vec<Row> {
    let with_field = |schema: Value| definition("probes", "Probe", json!({"a": schema}));
    let refused = |schema: Value, message| invalid(DEFINITIONS, with_field(schema), message);
    let with_rule = |rule: String| with_rules(json!({"type": "string"}), &rule, 1);
    let deep = (0..95).fold(json!({}), |inner, _| json!({"not": inner}));
    let fields = (0..9).map(|n| (format!("f{n}"), json!({"type": "string"})));
    let mut selectable = definition("probes", "Probe", fields.collect());
    selectable["spec"]["versions"][0]["selectableFields"] =
        numbered(9, |n| json!({"jsonPath": format!(".f{n}")}));
    let each = "self.all(x, x > 0)";
    vec![
        row(
            DEFINITIONS,
            JSON,
            with_field(deep),
            400,
            "more than 100 levels",
        ),
        invalid(DEFINITIONS, selectable, "at most 8 items"),
        refused(
            json!({"type": "string", "pattern": "a{1001}"}),
            "invalid repeat count",
        ),
        refused(with_rule(text(100_001)), "limit 100000"),
        refused(
            with_rule("(".repeat(251) + "true" + &")".repeat(251)),
            "limit exceeded: 250",
        ),
        refused(
            with_rules(integers(10_000_000), each, 1),
            "estimated rule cost exceeds budget",
        ),
        refused(
            with_rules(integers(1_000_000), each, 100),
            "for entire OpenAPIv3 schema exceeds budget",
        ),
    ]
}

fn sample_definition() -> Value {
    let padded = json!({"type": "object", "properties": {"pad": {"type": "string", "default": text(64 << 10)}}});
    let pairs = "self.all(x, self.all(y, x == y))";
    let properties = json!({
        "padded": {"type": "array", "items": padded},
        "oneRule": with_rules(integers(700), pairs, 1),
        "manyRules": with_rules(json!({"type": "string", "maxLength": MIB}), "!self.contains('y')", 120),
    });
    definition("samples", "Sample", properties)
}

fn samples() -> Vec<Row> {
    let sample = |field: &str, value: Value| json!({"apiVersion": "example.com/v1", "kind": "Sample", "metadata": {"name": "a"}, field: value});
    let padded = sample("padded", numbered(128, |_| json!({})));
    vec![
        row(SAMPLES, JSON, padded, 413, "the limit is 8388608"),
        invalid(
            SAMPLES,
            sample("oneRule", numbered(700, |_| json!(1))),
            "cost limit exceeded",
        ),
        invalid(
            SAMPLES,
            sample("manyRules", json!(text(MIB))),
            "out of cost budget",
        ),
    ]
}
