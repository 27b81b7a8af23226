//! The objects of a request and of its response, as JSON without secret values.

use encoding::{json, yaml};
use schema::{SchemaSet, protobuf};
use serde_json::Value;
use types::access::Access;

/// A larger body is left out.
pub(super) const MAX_BODY_BYTES: usize = 1 << 20;
const MASK: &str = "***";
/// The fields of a Secret, a list, a token's request or review, a Status and a JSON patch that hold no secret.
const PUBLIC_FIELDS: [&str; 16] = [
    "kind",
    "apiVersion",
    "type",
    "immutable",
    "audiences",
    "expirationSeconds",
    "expirationTimestamp",
    "boundObjectRef",
    "authenticated",
    "user",
    "code",
    "reason",
    "op",
    "path",
    "from",
    "propagationPolicy",
];

/// Whether a request's bodies, and the errors that quote them, may hold a Secret's value or a token.
/// The manifests of `reckon apply` and `reckon plan` may be Secrets.
pub(super) fn is_sensitive(access: &Access) -> bool {
    matches!(
        (&*access.group, &*access.resource, &*access.subresource),
        ("", "secrets", _)
            | ("", "serviceaccounts", "token")
            | (_, "tokenreviews" | "applies" | "plans", _)
    )
}

/// Null for a body that is empty or is no object in any encoding.
pub(super) fn decode(bytes: &[u8]) -> Value {
    let value = match protobuf::open(bytes) {
        Ok(envelope) => from_protobuf(&envelope),
        Err(_) => json::parse(bytes).ok().map(|parsed| parsed.value),
    };
    let value = value.or_else(|| Some(yaml::parse(bytes).ok()?.0));
    let value = value.filter(|value| value.is_object() || value.is_array());
    value.unwrap_or_default()
}

fn from_protobuf(envelope: &protobuf::Envelope) -> Option<Value> {
    let api_version = envelope.api_version.as_str();
    let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
    let schema = SchemaSet::builtin().of_kind(group, version, &envelope.kind)?;
    let mut object = protobuf::read(schema, envelope.message).ok()?;
    let fields = object.as_object_mut()?;
    fields.insert("kind".into(), envelope.kind.as_str().into());
    fields.insert("apiVersion".into(), api_version.into());
    Some(object)
}

/// It also masks a Secret that was sent to the path of another resource.
pub(super) fn redact(body: &mut Value, is_sensitive: bool, omit_managed_fields: bool) {
    if is_sensitive || body["kind"] == "Secret" {
        mask_unless_public(body);
    }
    if omit_managed_fields {
        drop_managed_fields(body);
    }
}

/// It keeps only what is known to be public, so that a misspelled field does not leak.
fn mask_unless_public(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(mask_unless_public),
        Value::Object(fields) => {
            for (name, field) in fields {
                match name.as_str() {
                    // `kubectl apply` and other tools keep a copy of the object in an annotation.
                    "metadata" => field.get_mut("annotations").into_iter().for_each(mask),
                    "items" | "spec" | "status" => mask_unless_public(field),
                    name if PUBLIC_FIELDS.contains(&name) => {}
                    _ => mask(field),
                }
            }
        }
        other => mask(other),
    }
}

fn mask(value: &mut Value) {
    match value {
        Value::Null => {}
        Value::Object(fields) => fields.values_mut().for_each(mask),
        _ => *value = MASK.into(),
    }
}

fn drop_managed_fields(object: &mut Value) {
    if let Some(Value::Object(metadata)) = object.get_mut("metadata") {
        metadata.shift_remove("managedFields");
    }
    if let Some(Value::Array(items)) = object.get_mut("items") {
        items.iter_mut().for_each(drop_managed_fields);
    }
    if let Some(Value::Array(rows)) = object.get_mut("rows") {
        let objects = rows.iter_mut().filter_map(|row| row.get_mut("object"));
        objects.for_each(drop_managed_fields);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn no_shape_of_a_body_keeps_a_secret_value() {
        let secret = json!({
            "kind": "Secret", "apiVersion": "v1", "metadata": {"name": "db", "annotations": {"copy": "hush"}},
            "data": {"type": "hush"}, "stringData": {"user": "hush"}, "stringdata": {"path": "hush"},
        });
        for (body, kept) in [
            (secret.clone(), r#""data":{"type":"***"}"#),
            (
                json!({"kind": "SecretList", "items": [secret]}),
                r#""name":"db""#,
            ),
            (
                json!({"kind": "Table", "rows": [{"object": secret}]}),
                "Table",
            ),
            (
                json!([{"op": "add", "path": "/data", "value": {"op": "hush"}}]),
                "/data",
            ),
            (
                json!({"spec": {"token": "hush"}, "status": {"user": {"username": "ann"}}}),
                "ann",
            ),
            (
                json!({"spec": {"audiences": ["vault"]}, "status": {"token": "hush"}}),
                "vault",
            ),
            (
                json!({"kind": "Status", "message": "invalid: hush", "code": 422}),
                "422",
            ),
        ] {
            let mut body = decode(body.to_string().as_bytes());
            redact(&mut body, true, false);
            let text = body.to_string();
            assert!(!text.contains("hush") && text.contains(kept), "{text}");
        }
    }

    #[test]
    fn requests_with_manifests_are_sensitive() {
        for (resource, expected) in [("applies", true), ("plans", true), ("holds", false)] {
            let access = Access {
                group: "reckon.dev".into(),
                resource: resource.into(),
                ..Access::default()
            };
            assert_eq!(is_sensitive(&access), expected, "{resource}");
        }
    }

    #[test]
    fn every_encoding_is_decoded() {
        let map = json!({"kind": "ConfigMap", "apiVersion": "v1", "metadata": {"name": "a", "managedFields": [{"manager": "m"}]}, "data": {"k": "v"}});
        let yaml = yaml::to_string(&map).into_bytes();
        for bytes in [
            map.to_string().into(),
            yaml,
            protobuf::encode(&map).unwrap(),
        ] {
            let mut body = decode(&bytes);
            assert_eq!(body["metadata"]["managedFields"][0]["manager"], "m");
            redact(&mut body, false, true);
            assert_eq!([&body["kind"], &body["data"]["k"]], ["ConfigMap", "v"]);
            assert!(body["metadata"]["managedFields"].is_null());
        }
        assert_eq!(
            [decode(b""), decode(b"plain text")],
            [Value::Null, Value::Null]
        );
    }
}
