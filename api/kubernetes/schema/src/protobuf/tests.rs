//! Messages with known bytes. Round trips of every built-in schema are in `tests/properties`.

use super::*;
use crate::SchemaSet;
use crate::decode::{Body, FieldValidation, decode};
use serde_json::json;

fn encoded(mut number: usize) -> Vec<u8> {
    let mut bytes = Vec::new();
    while number > 0x7f {
        bytes.push(number as u8 | 0x80);
        number >>= 7;
    }
    bytes.push(number as u8);
    bytes
}

fn field(number: usize, bytes: &[u8]) -> Vec<u8> {
    [
        encoded(number << 3 | 2),
        encoded(bytes.len()),
        bytes.to_vec(),
    ]
    .concat()
}

fn number(field: usize, value: usize) -> Vec<u8> {
    [encoded(field << 3), encoded(value)].concat()
}

fn enveloped(api_version: &str, kind: &str, message: &[u8]) -> Vec<u8> {
    let type_meta = field(
        1,
        &[field(1, api_version.as_bytes()), field(2, kind.as_bytes())].concat(),
    );
    [
        MAGIC,
        &type_meta,
        &field(2, message),
        &field(3, b""),
        &field(4, b""),
    ]
    .concat()
}

#[test]
fn messages_become_the_objects_that_json_gives() {
    let metadata = field(1, &[field(1, b"c"), field(2, b""), field(8, b"")].concat());
    let data = field(2, &[field(1, b"a"), field(2, b"1")].concat());
    let secret = field(2, &[field(1, b"k"), field(2, b"hi")].concat());
    let mount = field(9, &[field(1, b"v"), number(2, 0), field(3, b"/v")].concat());
    let limits = field(
        8,
        &field(
            1,
            &[field(1, b"cpu"), field(2, &field(1, b"500m"))].concat(),
        ),
    );
    let get = field(
        2,
        &[
            field(1, b"/"),
            field(2, &[number(1, 1), number(2, 0), field(3, b"web")].concat()),
        ]
        .concat(),
    );
    let container = field(
        2,
        &[
            field(1, b"m"),
            field(2, b"i"),
            limits,
            mount,
            field(10, &field(1, &get)),
        ]
        .concat(),
    );
    let volume = field(
        1,
        &[field(1, b"v"), field(2, &field(2, &field(1, b"Memory")))].concat(),
    );
    let pod = [
        metadata.clone(),
        field(2, &[volume, container, number(25, 0)].concat()),
        field(3, &field(7, &number(1, 60))),
    ]
    .concat();
    let rows = [
        (
            "v1",
            "ConfigMap",
            [metadata.clone(), data].concat(),
            json!({"kind": "ConfigMap", "apiVersion": "v1", "metadata": {"name": "c"}, "data": {"a": "1"}}),
        ),
        (
            "v1",
            "Secret",
            [metadata.clone(), secret].concat(),
            json!({"kind": "Secret", "apiVersion": "v1", "metadata": {"name": "c"}, "data": {"k": "aGk="}}),
        ),
        (
            "v1",
            "Pod",
            pod,
            json!({"kind": "Pod", "apiVersion": "v1", "metadata": {"name": "c"}, "spec": {
                "containers": [{"name": "m", "image": "i", "resources": {"limits": {"cpu": "500m"}}, "volumeMounts": [{"name": "v", "mountPath": "/v"}],
                    "livenessProbe": {"httpGet": {"path": "/", "port": "web"}}}],
                "priority": 0, "volumes": [{"name": "v", "emptyDir": {"medium": "Memory"}}]}, "status": {"startTime": "1970-01-01T00:01:00Z"}}),
        ),
    ];
    for (api_version, kind, message, expected) in rows {
        let schema = SchemaSet::builtin().of_kind("", api_version, kind).unwrap();
        let found = decode(
            schema,
            Body::Protobuf(&enveloped(api_version, kind, &message)),
            FieldValidation::Strict,
        );
        assert_eq!(found.as_ref(), Ok(&(expected, vec![])), "{kind}");
        let first = found.unwrap().0.as_object().unwrap().keys().next().cloned();
        assert_eq!(first.as_deref(), Some("kind"));
    }
}

#[test]
fn what_is_malformed_is_refused() {
    let schema = SchemaSet::builtin().of_kind("", "v1", "ConfigMap").unwrap();
    let rows = [
        (
            b"{}".to_vec(),
            "the object provided is unrecognized (must be of type ConfigMap): provided data does not appear to be a protobuf message, expected prefix [107 56 115 0] ({})",
        ),
        (
            enveloped("v1", "ConfigMap", &[0x0a, 0x7f]),
            "ConfigMap in version \"v1\" cannot be handled as a ConfigMap: unexpected EOF",
        ),
        (
            enveloped("v1", "ConfigMap", &field(1, &number(1, 1))),
            "ConfigMap in version \"v1\" cannot be handled as a ConfigMap: unexpected wire type",
        ),
        (
            enveloped("v1", "Secret", &[]),
            "Secret in version \"v1\" cannot be handled as a ConfigMap: converting (v1.Secret) to (core.ConfigMap): unknown conversion",
        ),
    ];
    for (body, message) in rows {
        let error = decode(schema, Body::Protobuf(&body), FieldValidation::Warn).unwrap_err();
        assert_eq!((error.code, error.message.as_str()), (400, message));
    }
}

/// The bytes follow Kubernetes' `generated.proto` files.
#[test]
fn special_types_have_their_own_messages() {
    let props = "io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.JSONSchemaProps";
    let text = field(5, b"string");
    let rows = [
        (
            props,
            json!({"items": {"type": "string"}}),
            field(24, &field(1, &text)),
        ),
        (
            props,
            json!({"items": [{"type": "string"}, {}]}),
            field(24, &[field(2, &text), field(2, b"")].concat()),
        ),
        (
            props,
            json!({"additionalProperties": false}),
            field(30, &number(1, 0)),
        ),
        (
            props,
            json!({"additionalProperties": {"type": "string"}}),
            field(30, &[number(1, 1), field(2, &text)].concat()),
        ),
        (
            props,
            json!({"dependencies": {"a": ["b"]}}),
            field(32, &[field(1, b"a"), field(2, &field(2, b"b"))].concat()),
        ),
        (
            props,
            json!({"default": {"a": ["]\""]}}),
            field(8, &field(1, br#"{"a":["]\""]}"#)),
        ),
        (
            props,
            json!({"enum": [null, 1]}),
            [field(20, b""), field(20, &field(1, b"1"))].concat(),
        ),
        (
            props,
            json!({"maximum": 5}),
            [&[9 << 3 | 1][..], &5f64.to_le_bytes()].concat(),
        ),
        (
            "io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.CustomResourceSubresources",
            json!({"status": {}}),
            field(1, b""),
        ),
        (
            "io.k8s.apimachinery.pkg.apis.meta.v1.APIResource",
            json!({"verbs": ["get", "list"]}),
            field(4, &[field(1, b"get"), field(1, b"list")].concat()),
        ),
        (
            "io.k8s.api.authentication.v1.UserInfo",
            json!({"extra": {"k": ["v"]}}),
            field(4, &[field(1, b"k"), field(2, &field(1, b"v"))].concat()),
        ),
        (
            "io.k8s.api.coordination.v1.LeaseSpec",
            json!({"leaseDurationSeconds": -1, "renewTime": "1970-01-01T00:00:00.000002Z"}),
            [
                number(2, usize::MAX),
                field(4, &[number(1, 0), number(2, 2000)].concat()),
            ]
            .concat(),
        ),
        (
            "io.k8s.api.core.v1.Volume",
            json!({"name": "é\n".repeat(9000), "emptyDir": {"sizeLimit": "1Gi"}}),
            [
                field(1, "é\n".repeat(9000).as_bytes()),
                field(2, &field(2, &field(2, &field(1, b"1Gi")))),
            ]
            .concat(),
        ),
    ];
    for (name, value, bytes) in rows {
        let schema = SchemaSet::builtin().get(name).unwrap();
        let encoded = Encoder::of(schema)
            .unwrap()
            .object(value.to_string().as_bytes());
        assert_eq!(open(&encoded).unwrap().message, bytes, "{value}");
        assert_eq!(read(schema, &bytes), Ok(value));
    }
}

#[test]
fn a_list_is_its_head_and_its_items() {
    let schema = SchemaSet::builtin().of_kind("", "v1", "ConfigMap").unwrap();
    let stored =
        br#"{"kind":"ConfigMap","apiVersion":"v1","metadata":{"name":"a"},"data":{"k":"v"}}"#;
    let name = field(1, &field(1, b"a"));
    let data = field(2, &[field(1, b"k"), field(2, b"v")].concat());
    for (encoder, api_version, kind, item) in [
        (
            Encoder::of(schema).unwrap(),
            "v1",
            "ConfigMapList",
            [name.clone(), data].concat(),
        ),
        (
            Encoder::partial(),
            "meta.k8s.io/v1",
            "PartialObjectMetadataList",
            name,
        ),
    ] {
        let mut items = Vec::new();
        encoder.list_item(stored, &mut items);
        let list = [
            encoder.list_head(br#"{"resourceVersion":"7"}"#, items.len()),
            items,
        ]
        .concat();
        let expected = Envelope {
            api_version: api_version.into(),
            kind: kind.into(),
            message: &[field(1, &field(2, b"7")), field(2, &item)].concat(),
        };
        assert_eq!(open(&list), Ok(expected));
    }
}

#[test]
fn every_list_has_the_field_numbers_that_the_encoder_assumes() {
    let lists = SchemaSet::builtin().schemas();
    let lists: Vec<_> = lists
        .filter(|list| list.gvk.is_some() && list.field("items").is_some())
        .collect();
    assert!(lists.len() > 50);
    for list in lists {
        let numbers = ["metadata", "items"].map(|name| list.field(name).unwrap().number.clone());
        assert_eq!(numbers, [[1], [2]], "{}", list.name);
    }
}

#[test]
fn a_watch_frame_starts_with_its_length() {
    for object in [vec![7; 3], vec![7; 127], vec![7; 70_000]] {
        let event = [field(1, b"ADDED"), field(2, &field(1, &object))].concat();
        let mut frame = bytes::BytesMut::new();
        watch_frame(&mut frame, "ADDED", &object);
        assert_eq!(
            frame,
            [&(event.len() as u32).to_be_bytes()[..], &event].concat()
        );
    }
}

#[test]
fn aggregated_discovery_has_a_message() {
    let document = json!({"kind": "APIGroupDiscoveryList", "apiVersion": "apidiscovery.k8s.io/v2", "items": [{"versions": [{
        "version": "v1", "resources": [{"resource": "pods", "responseKind": {"kind": "Pod"}, "verbs": ["get"], "subresources": [{"subresource": "log"}]}],
    }]}]});
    let resource = [
        field(1, b"pods"),
        field(2, &field(3, b"Pod")),
        field(5, b"get"),
        field(8, &field(1, b"log")),
    ]
    .concat();
    let expected = field(
        2,
        &field(2, &[field(1, b"v1"), field(2, &resource)].concat()),
    );
    assert_eq!(open(&encode(&document).unwrap()).unwrap().message, expected);
}
