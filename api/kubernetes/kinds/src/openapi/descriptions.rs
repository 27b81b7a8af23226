//! The descriptions of the built-in schemas, which `kubectl explain` shows. `build.rs` generates them.
//!
//! They are unpacked for one rendering and then dropped, so a server that nobody asks never holds them.

use super::format::Format;
use serde_json::{Map, Value, json};

const COMPRESSED: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptions.json.gz"));

/// JSON schemas by name.
pub(super) struct Descriptions(Map<String, Value>);

impl Descriptions {
    pub fn load() -> Self {
        let text = std::io::read_to_string(flate2::read::GzDecoder::new(COMPRESSED))
            .expect("build.rs wrote gzip");
        Self(serde_json::from_str(&text).expect("build.rs wrote a JSON object"))
    }

    /// Copies the descriptions of a schema and its fields into its rendering.
    pub fn add(&self, name: &str, schema: &mut Value, format: Format) {
        let list = self.of_list(name);
        let Some(source) = self.0.get(name).or(list.as_ref()) else {
            return;
        };
        describe(schema, source, format);
        let fields = schema.get_mut("properties").and_then(Value::as_object_mut);
        for (field, node) in fields.into_iter().flatten() {
            describe(node, &source["properties"][field], format);
        }
    }

    /// k8s-openapi has one generic list type, without a schema.
    fn of_list(&self, name: &str) -> Option<Value> {
        let item = name.strip_suffix("List")?;
        let (fields, kind) = (&self.0.get(item)?["properties"], item.rsplit('.').next()?);
        Some(json!({
            "description": format!("The answer to a request that lists {kind} objects."),
            "properties": {
                "apiVersion": fields["apiVersion"],
                "kind": fields["kind"],
                "metadata": {"description": "The list's resource version, and the token for its next page."},
                "items": {"description": format!("The {kind} objects of this page.")},
            },
        }))
    }
}

fn describe(node: &mut Value, source: &Value, format: Format) {
    let Some(description) = source.get("description") else {
        return;
    };
    // OpenAPI v3 ignores whatever stands beside a reference.
    if format == Format::V3 && node.get("$ref").is_some() {
        *node = json!({"allOf": [node.take()]});
    }
    node["description"] = description.clone();
}
