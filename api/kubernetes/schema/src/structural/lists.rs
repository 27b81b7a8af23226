//! `x-kubernetes-list-type`: the items of a set, and the keys of a map list, are unique.

use super::node::{ERRORS_MAX, Node};
use crate::ListType;
use encoding::go::go_json;
use serde_json::Value;
use std::collections::BTreeMap;
use types::error::FieldError;

impl Node {
    /// Reports the second occurrence of each repeated item or key.
    pub fn validate_lists(&self, value: &Value) -> Vec<FieldError> {
        let mut errors = Vec::new();
        self.find_duplicates(value, "", &mut errors);
        errors
    }

    fn find_duplicates(&self, value: &Value, path: &str, errors: &mut Vec<FieldError>) {
        let is_nested = |value: &Value| value.is_object() || value.is_array();
        match value {
            Value::Object(fields) => {
                for (key, value) in fields.iter().filter(|(_, value)| is_nested(value)) {
                    if let Some(child) = self.child(key) {
                        child.find_duplicates(value, &self.path_to(path, key), errors);
                    }
                }
            }
            Value::Array(items) => {
                self.check_unique(items, path, errors);
                let Some(element) = &self.items else {
                    return;
                };
                for (index, item) in items.iter().enumerate().filter(|(_, item)| is_nested(item)) {
                    element.find_duplicates(item, &format!("{path}[{index}]"), errors);
                }
            }
            _ => {}
        }
    }

    fn check_unique(&self, items: &[Value], path: &str, errors: &mut Vec<FieldError>) {
        let mut counts: BTreeMap<String, usize> = BTreeMap::new();
        for (index, item) in items.iter().enumerate() {
            if errors.len() >= ERRORS_MAX {
                return;
            }
            let identity = match &self.list {
                ListType::Atomic => return,
                ListType::Set => item.clone(),
                ListType::Map(keys) if item.is_object() || item.is_null() => key_of(keys, item),
                ListType::Map(_) => {
                    let detail = "must be an object for an array of list-type map";
                    errors.push(FieldError::invalid(
                        format!("{path}[{index}]"),
                        item.clone(),
                        detail,
                    ));
                    return;
                }
            };
            let count = counts.entry(go_json(&identity)).or_default();
            *count += 1;
            if *count == 2 {
                errors.push(FieldError::duplicate(format!("{path}[{index}]"), identity));
            }
        }
    }
}

/// The key fields of an item of a map list.
pub(super) fn key_of(keys: &[String], item: &Value) -> Value {
    let field = |key: &String| Some((key.clone(), item.get(key)?.clone()));
    Value::Object(keys.iter().filter_map(field).collect())
}
