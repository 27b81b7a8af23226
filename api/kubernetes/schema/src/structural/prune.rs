//! Pruning: removes the fields that the schema does not name, and the nulls that it neither allows nor defaults.

use super::node::{Node, RESOURCE_FIELDS, canonicalize};
use encoding::json::MAX_STRICT_ERRORS;
use serde_json::{Map, Value};
use std::fmt::Write;

#[derive(Debug, Default)]
pub struct Pruned {
    /// The paths of the first unknown fields, sorted.
    pub unknown: Vec<String>,
    /// An unknown field or a null was removed.
    pub changed: bool,
    path: String,
}

impl Node {
    /// Prunes a value, sorts its keys and writes its numbers as Go does. The type and metadata of a resource are left alone.
    pub fn prune(&self, value: &mut Value) -> Pruned {
        let mut pruned = Pruned::default();
        pruned.value(Some(self), false, value);
        pruned.unknown.sort();
        pruned
    }
}

impl Pruned {
    /// `preserves`: the value is an item of a list that preserves unknown fields.
    fn value(&mut self, node: Option<&Node>, preserves: bool, value: &mut Value) {
        let preserves = preserves || node.is_some_and(|node| node.preserves_unknown);
        match value {
            Value::Object(fields) => self.fields(node, preserves, fields),
            Value::Array(items) => {
                let element = node.and_then(|node| node.items.as_deref());
                let length = self.path.len();
                for (index, item) in items.iter_mut().enumerate() {
                    let _ = write!(self.path, "[{index}]");
                    self.value(element, preserves, item);
                    self.path.truncate(length);
                }
            }
            scalar => canonicalize(scalar),
        }
    }

    fn fields(&mut self, node: Option<&Node>, preserves: bool, fields: &mut Map<String, Value>) {
        let is_resource = node.is_some_and(|node| node.is_root || node.is_embedded);
        let is_map = node.is_some_and(|node| node.allows_additional.is_some());
        let length = self.path.len();
        fields.retain(|key, value| {
            if is_resource && RESOURCE_FIELDS.contains(&key.as_str()) {
                return true;
            }
            if length > 0 {
                self.path.push('.');
            }
            self.path.push_str(key);
            let is_kept = match node.and_then(|node| node.child(key)) {
                Some(child) if value.is_null() => child.nullable || child.default.is_some(),
                None if preserves => {
                    canonicalize(value);
                    true
                }
                None if !is_map => {
                    if self.unknown.len() < MAX_STRICT_ERRORS {
                        self.unknown
                            .push(encoding::json::reported_path(&self.path).to_owned());
                    }
                    false
                }
                child => {
                    self.value(child, false, value);
                    true
                }
            };
            self.path.truncate(length);
            self.changed |= !is_kept;
            is_kept
        });
        fields.sort_keys();
    }
}
