//! The schemas of an OpenAPI document: `definitions` in v2, `components.schemas` in v3.

use super::custom;
use super::descriptions::Descriptions;
use super::format::Format::{self, V2, V3};
use super::format::reference;
use schema::{Schema, SchemaSet, Shape};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

/// The schemas in `open` and all that they refer to, sorted by name. `only_custom` leaves out the built-in ones.
pub(super) fn schemas(
    mut open: Vec<&Schema>,
    format: Format,
    only_custom: bool,
) -> Map<String, Value> {
    let mut found = BTreeMap::new();
    while let Some(schema) = open.pop() {
        if schema.is_anonymous() || found.insert(&schema.name, schema).is_some() {
            continue;
        }
        for field in schema.fields() {
            let mut ty = &field.ty;
            while let Some(element) = ty.element() {
                ty = element;
            }
            open.extend(ty.schema());
        }
    }
    found.retain(|name, _| !only_custom || SchemaSet::builtin().get(name).is_none());
    let descriptions = (!only_custom).then(Descriptions::load);
    let described = |(name, schema): (&String, &Schema)| {
        let mut rendered = render(schema, format);
        if let Some(descriptions) = &descriptions {
            descriptions.add(name, &mut rendered, format);
        }
        (name.clone(), rendered)
    };
    found.into_iter().map(described).collect()
}

fn render(schema: &Schema, format: Format) -> Value {
    if let Some(mut out) = custom::render(schema, format) {
        add_kind(schema, &mut out);
        return out;
    }
    let row = &eventstore::json::parse(schema.row.as_bytes(), eventstore::json::MAX_DEPTH)
        .unwrap_or_default();
    let mut out = json!({});
    match (&schema.shape, format) {
        (Shape::Quantity, V3) => out["oneOf"] = json!([{"type": "string"}, {"type": "number"}]),
        (Shape::IntOrString, V3) => {
            out = json!({"format": "int-or-string", "oneOf": [{"type": "integer"}, {"type": "string"}]})
        }
        (Shape::Quantity, V2) => out["type"] = json!("string"),
        (Shape::IntOrString, V2) => out = json!({"type": "string", "format": "int-or-string"}),
        _ => copy(
            row,
            &mut out,
            &[
                ("type", "type"),
                ("format", "format"),
                ("required", "required"),
            ],
        ),
    }
    if let Some(fields) = row.get("fields").and_then(Value::as_object) {
        out["properties"] = fields
            .iter()
            .map(|(name, row)| (name.clone(), render_field(row, format)))
            .collect::<Map<_, _>>()
            .into();
    }
    copy(row, &mut out, &[("map", "x-kubernetes-map-type")]);
    add_kind(schema, &mut out);
    if let Some(unions) = row.get("unions").and_then(Value::as_array) {
        let union = |union: &Value| {
            let mut out = json!({});
            copy(
                union,
                &mut out,
                &[
                    ("discriminator", "discriminator"),
                    ("fields", "fields-to-discriminateBy"),
                ],
            );
            out
        };
        out["x-kubernetes-unions"] = unions.iter().map(union).collect();
    }
    out
}

fn add_kind(schema: &Schema, out: &mut Value) {
    if let Some((group, version, kind)) = &schema.gvk {
        out["x-kubernetes-group-version-kind"] =
            json!([{"group": group, "kind": kind, "version": version}]);
    }
}

fn render_field(row: &Value, format: Format) -> Value {
    let mut out = render_type(row, format);
    let zero = row
        .get("always")
        .filter(|_| row.get("pointer").is_none())
        .and_then(|_| match row.get("type").and_then(Value::as_str) {
            Some("string") => Some(json!("")),
            Some("integer" | "number") => Some(json!(0)),
            Some("boolean") => Some(json!(false)),
            Some(_) => None,
            None => Some(json!({})),
        });
    if let (Some(zero), V3) = (row.get("default").cloned().or(zero), format) {
        if out.get("$ref").is_some() {
            out = json!({"allOf": [out]});
        }
        out["default"] = zero;
    }
    let copied = [
        ("list", "x-kubernetes-list-type"),
        ("keys", "x-kubernetes-list-map-keys"),
        ("map", "x-kubernetes-map-type"),
        ("merge_key", "x-kubernetes-patch-merge-key"),
        ("strategy", "x-kubernetes-patch-strategy"),
    ];
    if format == V3
        && out.get("$ref").is_some()
        && copied.iter().any(|(field, _)| row.get(field).is_some())
    {
        out = json!({"allOf": [out]});
    }
    copy(row, &mut out, &copied);
    out
}

fn render_type(row: &Value, format: Format) -> Value {
    if let Some(name) = row.get("ref").and_then(Value::as_str) {
        return reference(name, format);
    }
    let mut out = json!({});
    let copied = [("type", "type"), ("format", "format"), ("enum", "enum")];
    copy(row, &mut out, &copied);
    if let Some(items) = row.get("items") {
        out["items"] = render_type(items, format);
    }
    if let Some(values) = row.get("values") {
        out["additionalProperties"] = render_type(values, format);
    }
    out
}

fn copy(from: &Value, to: &mut Value, fields: &[(&str, &str)]) {
    for (source, target) in fields {
        if let Some(value) = from.get(source) {
            to[*target] = value.clone();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_renders_what_the_documents_said() {
        let rows = [
            (
                "io.k8s.api.core.v1.ContainerPort",
                json!({"type": "object", "required": ["containerPort"], "properties": {"containerPort": {"type": "integer", "format": "int32", "default": 0}, "hostIP": {"type": "string"}, "hostPort": {"type": "integer", "format": "int32"}, "name": {"type": "string"}, "protocol": {"type": "string", "default": "TCP", "enum": ["SCTP", "TCP", "UDP"]}}}),
            ),
            (
                "io.k8s.api.core.v1.Pod",
                json!({"type": "object", "properties": {"apiVersion": {"type": "string"}, "kind": {"type": "string"},
                "metadata": {"default": {}, "allOf": [{"$ref": "#/components/schemas/io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta"}]}, "spec": {"default": {}, "allOf": [{"$ref": "#/components/schemas/io.k8s.api.core.v1.PodSpec"}]}, "status": {"default": {}, "allOf": [{"$ref": "#/components/schemas/io.k8s.api.core.v1.PodStatus"}]}},
                "x-kubernetes-group-version-kind": [{"group": "", "kind": "Pod", "version": "v1"}]}),
            ),
            (
                "io.k8s.apimachinery.pkg.api.resource.Quantity",
                json!({"oneOf": [{"type": "string"}, {"type": "number"}]}),
            ),
        ];
        for (name, expected) in rows {
            assert_eq!(
                render(SchemaSet::builtin().get(name).unwrap(), V3),
                expected,
                "{name}"
            );
        }
        let containers = &render(
            SchemaSet::builtin()
                .get("io.k8s.api.core.v1.PodSpec")
                .unwrap(),
            V3,
        )["properties"]["containers"];
        assert_eq!(containers["x-kubernetes-patch-merge-key"], "name");
    }
}
