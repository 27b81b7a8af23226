//! Defaulting: fills in absent fields, and nulls where the schema is not nullable. A default gets the defaults inside it too.

use super::node::Node;
use encoding::weight;
use serde_json::Value;

/// The most weight that defaults add to one object. An object that reaches it is too large to be stored.
const DEFAULTED_BYTES_MAX: usize = weight::MAX + 1;

impl Node {
    /// Returns true if a default was set.
    pub fn apply_defaults(&self, value: &mut Value) -> bool {
        let mut added = 0;
        self.fill(value, &mut added);
        added > 0
    }

    fn fill(&self, value: &mut Value, added: &mut usize) {
        if *added >= DEFAULTED_BYTES_MAX {
            return;
        }
        if let Some((default, bytes)) = &self.default
            && value.is_null()
            && !self.nullable
        {
            *value = default.clone();
            *added += (*bytes).max(1);
        }
        if !self.contains_defaults {
            return;
        }
        match value {
            Value::Object(fields) => {
                let count = fields.len();
                for name in &self.defaulted {
                    if let Some((default, bytes)) = &self.properties[name].default
                        && !fields.contains_key(name)
                    {
                        fields.insert(name.clone(), default.clone());
                        *added += weight::ITEM + name.len() + bytes;
                    }
                }
                if fields.len() > count {
                    fields.sort_keys();
                }
                for (key, value) in fields {
                    if let Some(child) = self.child(key) {
                        child.fill(value, added);
                    }
                }
            }
            Value::Array(items) => {
                if let Some(element) = &self.items {
                    items.iter_mut().for_each(|item| element.fill(item, added));
                }
            }
            _ => {}
        }
    }
}
