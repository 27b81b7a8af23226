//! How a custom kind appears in OpenAPI: in v3 with its schema as given, and in v2 without what v2 cannot express.
//!
//! Clients validate against v2, so wherever a restriction is lost, the type goes too: no valid object may be refused.

use super::format::Format::{self, V2, V3};
use super::format::{META, reference};
use schema::Schema;
use serde_json::{Map, Value, json};
use types::json::ensure_list;

const CONVENTIONS: &str = "More info: https://git.k8s.io/community/contributors/devel/sig-architecture/api-conventions.md";
const PRESERVES_UNKNOWN: &str = "x-kubernetes-preserve-unknown-fields";

/// None for a built-in schema. The caller adds the group, version and kind.
pub(super) fn render(schema: &Schema, format: Format) -> Option<Value> {
    let mut out = schema.source()?;
    if format == V2 && out[PRESERVES_UNKNOWN] == true {
        out = json!({"type": "object"});
    } else {
        adapt(&mut out, format);
        add_resource_fields(&mut out, format);
    }
    if let Some(definition) = schema.definition().filter(|own| !own.selectable.is_empty()) {
        let fields = definition
            .selectable
            .iter()
            .map(|path| json!({"fieldPath": path}));
        out["x-kubernetes-selectable-fields"] = fields.collect();
    }
    Some(out)
}

fn adapt(node: &mut Value, format: Format) {
    let is_embedded = node["x-kubernetes-embedded-resource"] == true;
    let is_free = node[PRESERVES_UNKNOWN] == true;
    let Some(keywords) = node.as_object_mut() else {
        return;
    };
    match format {
        V2 => downgrade(keywords, is_free),
        V3 => unfold_int_or_string(keywords),
    }
    for (key, value) in keywords {
        match (key.as_str(), value) {
            ("properties", Value::Object(properties)) => properties
                .values_mut()
                .for_each(|property| adapt(property, format)),
            ("items" | "additionalProperties", inner) => adapt(inner, format),
            _ => {}
        }
    }
    if is_embedded && !(is_free && format == V2) {
        add_resource_fields(node, format);
        let required = ensure_list(&mut node["required"]);
        for name in ["kind", "apiVersion"] {
            if !required.iter().any(|field| field == name) {
                required.push(json!(name));
            }
        }
    }
}

fn downgrade(keywords: &mut Map<String, Value>, is_free: bool) {
    let is_nullable = |node: &Value| node["nullable"] == true;
    let hides_content = is_free || keywords.contains_key("nullable");
    let hides_type = keywords.contains_key("nullable")
        || (is_free
            && keywords
                .get("type")
                .is_some_and(|type_| type_ == "object" || type_ == "array"));
    keywords.retain(|key, _| match key.as_str() {
        "allOf" | "anyOf" | "oneOf" | "not" | "nullable" | "default" => false,
        "items" | "properties" => !hides_content,
        "type" => !hides_type,
        _ => true,
    });
    // A client takes a null for a missing field.
    if let Some(Value::Array(mut required)) = keywords.shift_remove("required") {
        let schema_of = |name: &Value| match keywords.get("properties") {
            Some(properties) => properties.get(name.as_str()?),
            None => keywords.get("additionalProperties"),
        };
        required.retain(|name| !schema_of(name).is_some_and(is_nullable));
        if !required.is_empty() {
            keywords.insert("required".into(), required.into());
        }
    }
}

/// Says in plain OpenAPI what `x-kubernetes-int-or-string` means.
fn unfold_int_or_string(keywords: &mut Map<String, Value>) {
    if !keywords.contains_key("x-kubernetes-int-or-string") {
        return;
    }
    let either = json!([{"type": "integer"}, {"type": "string"}]);
    let is_in_all_of = keywords
        .get("allOf")
        .is_some_and(|all| all[0]["anyOf"] == either);
    match keywords.get("anyOf") {
        Some(any) if *any == either => {}
        _ if is_in_all_of => {}
        Some(_) => ensure_list(keywords.entry("allOf").or_insert(Value::Null))
            .insert(0, json!({"anyOf": either})),
        None => {
            keywords.insert("anyOf".into(), either);
        }
    }
}

fn add_resource_fields(node: &mut Value, format: Format) {
    let mut metadata = reference(&format!("{META}.ObjectMeta"), format);
    if format == V3 {
        metadata = json!({"allOf": [metadata]});
    }
    metadata["description"] = json!(format!(
        "Standard object's metadata. {CONVENTIONS}#metadata"
    ));
    let api_version = format!(
        "APIVersion defines the versioned schema of this representation of an object. Servers should convert recognized schemas to the \
         latest internal value, and may reject unrecognized values. {CONVENTIONS}#resources"
    );
    let kind = format!(
        "Kind is a string value representing the REST resource this object represents. Servers may infer this from the endpoint the \
         client submits requests to. Cannot be updated. In CamelCase. {CONVENTIONS}#types-kinds"
    );
    let properties = &mut node["properties"];
    properties["apiVersion"] = json!({"type": "string", "description": api_version});
    properties["kind"] = json!({"type": "string", "description": kind});
    properties["metadata"] = metadata;
}

#[cfg(test)]
mod tests {
    use super::*;
    use schema::{Definition, SchemaSet};

    fn rendered(openapi: &Value, format: Format) -> Value {
        let definition = Definition {
            list_kind: "WidgetList".into(),
            selectable: vec!["spec.color".into()],
            ..Definition::default()
        };
        let set = SchemaSet::from_definition(["example.com", "v1", "Widget"], openapi, definition)
            .unwrap();
        render(set.of_kind("example.com", "v1", "Widget").unwrap(), format).unwrap()
    }

    #[test]
    fn v3_has_the_whole_schema_and_v2_what_it_can_express() {
        let either = json!([{"type": "integer"}, {"type": "string"}]);
        let same = |given: Value, v2: Value| (given.clone(), given, v2);
        let rows = [
            same(
                json!({"type": "string", "description": "d", "default": "a", "enum": ["a"], "not": {"enum": ["b"]}}),
                json!({"type": "string", "description": "d", "enum": ["a"]}),
            ),
            same(
                json!({"type": "object", "required": ["a", "b"], "properties": {"a": {"type": "string", "nullable": true}, "b": {"type": "string"}}}),
                json!({"type": "object", "required": ["b"], "properties": {"a": {}, "b": {"type": "string"}}}),
            ),
            same(
                json!({"type": "object", PRESERVES_UNKNOWN: true, "properties": {"a": {"type": "string"}}}),
                json!({PRESERVES_UNKNOWN: true}),
            ),
            (
                json!({"x-kubernetes-int-or-string": true}),
                json!({"x-kubernetes-int-or-string": true, "anyOf": either}),
                json!({"x-kubernetes-int-or-string": true}),
            ),
        ];
        for (spec, v3, v2) in rows {
            let openapi = json!({"type": "object", "properties": {"spec": spec}});
            assert_eq!(rendered(&openapi, V3)["properties"]["spec"], v3);
            assert_eq!(rendered(&openapi, V2)["properties"]["spec"], v2);
        }
    }

    #[test]
    fn the_root_and_embedded_resources_get_type_and_metadata() {
        let embedded = json!({"type": "object", "x-kubernetes-embedded-resource": true, "properties": {"a": {"type": "string"}}});
        let out = rendered(
            &json!({"type": "object", "properties": {"a": embedded}}),
            V2,
        );
        for resource in [&out, &out["properties"]["a"]] {
            let names: Vec<&String> = types::json::entries(&resource["properties"])
                .map(|(name, _)| name)
                .collect();
            assert_eq!(names, ["a", "apiVersion", "kind", "metadata"]);
            assert_eq!(
                resource["properties"]["metadata"]["$ref"],
                format!("#/definitions/{META}.ObjectMeta")
            );
        }
        assert_eq!(
            out["properties"]["a"]["required"],
            json!(["kind", "apiVersion"])
        );
        assert_eq!(
            rendered(&json!({"type": "object", PRESERVES_UNKNOWN: true}), V2),
            json!({"type": "object", "x-kubernetes-selectable-fields": [{"fieldPath": "spec.color"}]})
        );
    }
}
