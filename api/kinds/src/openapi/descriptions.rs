//! The descriptions of the built-in schemas, which `kubectl explain` shows. `describe.py` extracts them, and `NOTICE` credits them.
//!
//! They are unpacked for one rendering and then dropped, so a server that nobody asks never holds them.

use super::format::Format;
use flate2::read::GzDecoder;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io::Read;

pub(super) static PACKED: &[u8] = include_bytes!("descriptions.json.gz");

/// By schema, then by field. The empty name is the schema's own.
pub(super) struct Descriptions(BTreeMap<String, BTreeMap<String, String>>);

impl Descriptions {
    pub fn unpack() -> Self {
        let mut text = String::new();
        let read = GzDecoder::new(PACKED).read_to_string(&mut text);
        let table = read.ok().and_then(|_| serde_json::from_str(&text).ok());
        Self(table.expect("the descriptions are gzipped JSON: a test unpacks them"))
    }

    /// Moves a schema's descriptions into its rendering.
    pub fn add(&mut self, name: &str, schema: &mut Value, format: Format) {
        for (field, text) in self.0.remove(name).unwrap_or_default() {
            let node = match field.as_str() {
                "" => Some(&mut *schema),
                field => schema
                    .get_mut("properties")
                    .and_then(|fields| fields.get_mut(field)),
            };
            let Some(node) = node else {
                continue;
            };
            // OpenAPI v3 ignores whatever stands beside a reference.
            if format == Format::V3 && node.get("$ref").is_some() {
                *node = json!({"allOf": [node.take()]});
            }
            node["description"] = text.into();
        }
    }
}
