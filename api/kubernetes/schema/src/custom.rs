//! Builds a schema set at run time from one kind's OpenAPI v3 schema, as a CustomResourceDefinition gives it.
//!
//! The result describes structure: types, defaults, list and map types, unknown fields. Value constraints (patterns, bounds, CEL) are
//! served in OpenAPI, and are for the kind's strategy to check.

use super::{Definition, SchemaSet};
use serde_json::{Map, Value, json};

const OBJECT_META: &str = "io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta";
const LIST_META: &str = "io.k8s.apimachinery.pkg.apis.meta.v1.ListMeta";
const INT_OR_STRING: &str = "io.k8s.apimachinery.pkg.util.intstr.IntOrString";
const PRESERVES_UNKNOWN: &str = "x-kubernetes-preserve-unknown-fields";

/// Why an OpenAPI schema cannot describe a kind.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid schema at {path}: {problem}")]
pub struct SchemaError {
    /// `Widget.spec.ports[]`
    pub path: String,
    pub problem: &'static str,
}

impl SchemaSet {
    /// The schemas of a kind and of its list. `openapi` must be structural (KEP-2335): every node has a type, and none is a `$ref`.
    /// `apiVersion`, `kind` and `metadata` are added. Objects are decoded like those of a built-in kind: a wrong type is a 400.
    pub fn from_openapi(
        group: &str,
        version: &str,
        kind: &str,
        openapi: &Value,
    ) -> Result<Self, SchemaError> {
        Self::compile([group, version, kind], None, openapi)
    }

    pub(super) fn compile(
        [group, version, kind]: [&str; 3],
        definition: Option<&Definition>,
        openapi: &Value,
    ) -> Result<Self, SchemaError> {
        let list_kind =
            definition.map_or_else(|| format!("{kind}List"), |own| own.list_kind.clone());
        let is_free = openapi["type"].is_null() && openapi[PRESERVES_UNKNOWN] == true;
        if openapi["type"] != "object" && !is_free {
            return Err(invalid(kind, "the root must have type object"));
        }
        let package: Vec<&str> = group.rsplit('.').chain([version]).collect();
        let mut compiler = Compiler {
            package: package.join("."),
            rows: Map::new(),
            preserves_unknown: false,
            is_definition: definition.is_some(),
        };
        let name = format!("{}.{kind}", compiler.package);

        let mut root = compiler.object(kind, openapi)?;
        add_resource_fields(&mut root);
        root["gvk"] = json!([group, version, kind]);
        root["source"] = openapi.to_string().into();

        let mut fields = type_and_metadata(LIST_META);
        let items = json!({"type": "array", "items": {"ref": name}, "always": true});
        fields.insert("items".into(), items);
        let gvk = json!([group, version, list_kind]);
        let list = json!({"gvk": gvk, "type": "object", "required": ["items"], "fields": fields});

        let list_name = format!("{}.{list_kind}", compiler.package);
        compiler.rows.insert(list_name, list);
        compiler.rows.insert(name, root);
        Ok(Self::read(compiler.rows, Some(Self::builtin())))
    }
}

/// Gives the row of a root or of an embedded resource the fields that every object has.
fn add_resource_fields(row: &mut Value) {
    let mut fields = type_and_metadata(OBJECT_META);
    if let Value::Object(own) = row["fields"].take() {
        for (key, field) in own {
            fields.entry(key).or_insert(field);
        }
    }
    row["fields"] = fields.into();
}

fn type_and_metadata(metadata: &str) -> Map<String, Value> {
    Map::from_iter([
        ("kind".into(), json!({"type": "string"})),
        ("apiVersion".into(), json!({"type": "string"})),
        ("metadata".into(), json!({"ref": metadata, "always": true})),
    ])
}

/// Turns OpenAPI into rows, with one row for each nested object.
struct Compiler {
    /// `com.example.v1`
    package: String,
    rows: Map<String, Value>,
    /// True below an object that preserves unknown fields, where server-side apply accepts any field.
    preserves_unknown: bool,
    /// The rows of a CustomResourceDefinition serve only field ownership. Its objects are pruned by the structural schema.
    is_definition: bool,
}

impl Compiler {
    fn object(&mut self, path: &str, node: &Value) -> Result<Value, SchemaError> {
        let inherited = self.preserves_unknown;
        self.preserves_unknown |= node[PRESERVES_UNKNOWN] == true;
        let mut fields = Map::new();
        for (key, property) in node["properties"].as_object().into_iter().flatten() {
            fields.insert(key.clone(), self.field(&format!("{path}.{key}"), property)?);
        }
        fields.sort_keys();
        let is_open = fields.is_empty() || node["additionalProperties"] == true;
        let mut row = json!({"type": "object"});
        row["fields"] = fields.into();
        copy(node, "required", &mut row, "required");
        copy(node, "x-kubernetes-map-type", &mut row, "map");
        if node[PRESERVES_UNKNOWN] == true || (self.is_definition && (inherited || is_open)) {
            row["preserves_unknown"] = json!(true);
        }
        if node["x-kubernetes-embedded-resource"] == true {
            add_resource_fields(&mut row);
        }
        self.preserves_unknown = inherited;
        Ok(row)
    }

    fn field(&mut self, path: &str, node: &Value) -> Result<Value, SchemaError> {
        let mut row = self.type_of(path, node)?;
        // No Go struct stands behind a custom kind, so zero values are kept.
        row["pointer"] = json!(true);
        copy(node, "default", &mut row, "default");
        copy(node, "x-kubernetes-list-type", &mut row, "list");
        copy(node, "x-kubernetes-list-map-keys", &mut row, "keys");
        copy(node, "x-kubernetes-map-type", &mut row, "map");
        if row["list"] == "map" && row["keys"].as_array().is_none_or(Vec::is_empty) {
            return Err(invalid(
                path,
                "a list of type map needs x-kubernetes-list-map-keys",
            ));
        }
        Ok(row)
    }

    fn type_of(&mut self, path: &str, node: &Value) -> Result<Value, SchemaError> {
        if node.get("$ref").is_some() {
            return Err(invalid(path, "$ref is not supported; inline the schema"));
        }
        if node["x-kubernetes-int-or-string"] == true {
            return Ok(json!({"ref": INT_OR_STRING}));
        }
        let values = &node["additionalProperties"];
        match node["type"].as_str() {
            Some("string" | "integer" | "number" | "boolean") => {
                let mut row = json!({"type": node["type"]});
                copy(node, "format", &mut row, "format");
                Ok(row)
            }
            Some("array") if node["items"].is_object() => {
                let items = self.type_of(&format!("{path}[]"), &node["items"])?;
                Ok(json!({"type": "array", "items": items}))
            }
            Some("array") => Err(invalid(path, "an array needs a schema in items")),
            Some("object") if values.is_object() => {
                let values = self.type_of(&format!("{path}[]"), values)?;
                Ok(json!({"type": "object", "values": values}))
            }
            Some("object") if *values == true && node["properties"].is_null() => {
                Ok(json!({"type": "object", "values": {}}))
            }
            Some("object") => {
                let mut row = self.object(path, node)?;
                row["anonymous"] = json!(true);
                let mut name = format!("{}.{path}", self.package);
                // A property named `a.b` has the same path as property `b` of `a`.
                while self.rows.contains_key(&name) {
                    name.push('_');
                }
                self.rows.insert(name.clone(), row);
                Ok(json!({"ref": name}))
            }
            Some(_) => Err(invalid(
                path,
                "type must be array, boolean, integer, number, object or string",
            )),
            None if node[PRESERVES_UNKNOWN] == true => Ok(json!({})),
            None => Err(invalid(path, "type is required")),
        }
    }
}

fn copy(node: &Value, from: &str, row: &mut Value, to: &str) {
    if let Some(value) = node.get(from) {
        row[to] = value.clone();
    }
}

fn invalid(path: &str, problem: &'static str) -> SchemaError {
    SchemaError {
        path: path.to_owned(),
        problem,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::decode::{Body, FieldValidation, decode};
    use crate::defaults;

    fn with_spec(spec: Value) -> Result<SchemaSet, SchemaError> {
        let openapi = json!({"type": "object", "properties": {"spec": spec}});
        SchemaSet::from_openapi("example.com", "v1", "Widget", &openapi)
    }

    /// The decoded and defaulted spec with the warnings, or the error's message.
    fn decoded(set: &SchemaSet, object: &Value) -> Result<(Value, Vec<String>), String> {
        let schema = set.of_kind("example.com", "v1", "Widget").unwrap();
        let text = object.to_string();
        let (mut value, warnings) =
            decode(schema, Body::Json(text.as_bytes()), FieldValidation::Warn)
                .map_err(|error| error.message)?;
        defaults::default(schema, &mut value);
        Ok((value["spec"].take(), warnings))
    }

    #[test]
    fn objects_are_pruned_defaulted_and_type_checked() {
        let set = with_spec(json!({"type": "object", "properties": {
            "size": {"type": "integer"},
            "port": {"x-kubernetes-int-or-string": true},
            "parts": {"type": "array", "items": {"type": "object", "properties": {"color": {"type": "string", "default": "red"}}}},
            "limits": {"type": "object", "additionalProperties": {"type": "boolean"}},
            "extra": {"type": "object", PRESERVES_UNKNOWN: true, "properties": {"known": {"type": "string"}}},
        }}))
        .unwrap();
        let kept = |spec: Value| (spec.clone(), Ok((spec, vec![])));
        let wrong = |text: &str| {
            Err(format!(
                "Widget in version \"v1\" cannot be handled as a Widget: json: cannot unmarshal {text}"
            ))
        };
        let rows = [
            kept(json!({"size": 0, "port": "http", "limits": {"a": false}, "parts": []})),
            kept(json!({"extra": {"known": "a", "other": {"b": 1}}})),
            (
                json!({"parts": [{}]}),
                Ok((json!({"parts": [{"color": "red"}]}), vec![])),
            ),
            (
                json!({"other": 1}),
                Ok((json!({}), vec!["unknown field \"spec.other\"".to_owned()])),
            ),
            (
                json!({"size": "big"}),
                wrong("string into Go struct field spec.spec.size of type int64"),
            ),
            (
                json!({"extra": {"known": 1}}),
                wrong("number into Go struct field extra.spec.extra.known of type string"),
            ),
        ];
        for (spec, expected) in rows {
            assert_eq!(decoded(&set, &json!({"spec": spec})), expected, "{spec}");
        }
        assert_eq!(
            decoded(&set, &json!({"apiVersion": "example.com/v2"})).unwrap_err(),
            "the API version in the data (example.com/v2) does not match the expected API version (example.com/v1)"
        );
    }

    #[test]
    fn references_resolve_within_their_own_set() {
        let of = |type_: &str| {
            with_spec(json!({"type": "object", "properties": {"a": {"type": type_}}})).unwrap()
        };
        let (strings, integers) = (of("string"), of("integer"));
        let object = json!({"spec": {"a": 1}});
        assert!(decoded(&strings, &object).is_err());
        assert!(decoded(&integers, &object).is_ok());
        assert!(SchemaSet::builtin().get("com.example.v1.Widget").is_none());
    }

    #[test]
    fn schemas_that_are_not_structural_are_refused() {
        let rows = [
            (json!({}), "Widget.spec: type is required"),
            (
                json!({"$ref": "#/a"}),
                "Widget.spec: $ref is not supported; inline the schema",
            ),
            (
                json!({"type": "array"}),
                "Widget.spec: an array needs a schema in items",
            ),
            (
                json!({"type": "array", "items": {"type": "text"}}),
                "Widget.spec[]: type must be array, boolean, integer, number, object or string",
            ),
            (
                json!({"type": "array", "items": {"type": "object"}, "x-kubernetes-list-type": "map"}),
                "Widget.spec: a list of type map needs x-kubernetes-list-map-keys",
            ),
        ];
        for (spec, expected) in rows {
            assert_eq!(
                with_spec(spec).unwrap_err().to_string(),
                format!("invalid schema at {expected}")
            );
        }
        let root =
            SchemaSet::from_openapi("example.com", "v1", "Widget", &json!({"type": "string"}));
        assert_eq!(root.unwrap_err().problem, "the root must have type object");
    }
}
