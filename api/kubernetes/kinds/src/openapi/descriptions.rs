//! The descriptions of the built-in schemas, which `kubectl explain` shows.
//!
//! They are unpacked for one rendering and then dropped, so a server that nobody asks never holds them.

use super::format::Format;
use serde_json::{Map, Value, json};

/// JSON schemas by name.
pub(super) struct Descriptions(Map<String, Value>);

impl Descriptions {
    pub fn load() -> Self {
        let text = std::io::read_to_string(flate2::read::GzDecoder::new(schema::DESCRIPTIONS))
            .expect("compile.py wrote gzip");
        Self(serde_json::from_str(&text).expect("compile.py wrote a JSON object"))
    }

    /// Copies the descriptions of a schema and its fields into its rendering.
    pub fn add(&self, name: &str, schema: &mut Value, format: Format) {
        let Some(source) = self.0.get(name) else {
            return;
        };
        describe(schema, source, format);
        let fields = schema.get_mut("properties").and_then(Value::as_object_mut);
        for (field, node) in fields.into_iter().flatten() {
            describe(node, &source["properties"][field], format);
        }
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
