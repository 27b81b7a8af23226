//! Flattens an object into its leaf values, each with a path that names the same field in every version.
//!
//! A list item is named by its keys where the schema has them (`containers[name=web]`), so inserting an item does not move the others.

use past::described::{Described, item_name};
use schema::Schema;
use serde_json::Value;
use std::collections::BTreeSet;
use types::error::StatusError;
use types::json::below;

/// Fields that no writer chooses, or that every write changes.
const LEFT_OUT: [&str; 4] = [
    "apiVersion",
    "kind",
    "metadata.managedFields",
    "metadata.resourceVersion",
];
/// The total length of all paths. Each repeats its parents' keys, so it can far exceed the object's size.
const PATH_BYTES_MAX: usize = 16 << 20;

#[derive(Default)]
struct Leaves {
    found: Vec<(String, Value)>,
    path_bytes: usize,
}

/// In the object's own order. An empty map or list is a leaf.
pub(super) fn leaves(schema: &Schema, object: Value) -> Result<Vec<(String, Value)>, StatusError> {
    let mut leaves = Leaves::default();
    leaves.walk(String::new(), object, Described::root(schema))?;
    Ok(leaves.found)
}

impl Leaves {
    fn walk(
        &mut self,
        path: String,
        value: Value,
        described: Described,
    ) -> Result<(), StatusError> {
        self.path_bytes += path.len();
        if self.path_bytes > PATH_BYTES_MAX {
            return Err(StatusError::bad_request(
                "the object has too many fields to list; use 'reckon history' instead",
            ));
        }
        match value {
            _ if LEFT_OUT.contains(&path.as_str()) => {}
            Value::Object(fields) if !fields.is_empty() => {
                for (key, value) in fields {
                    self.walk(below(&path, &key), value, described.child(&key))?;
                }
            }
            Value::Array(items) if !items.is_empty() => {
                let mut taken = BTreeSet::new();
                for (index, item) in items.into_iter().enumerate() {
                    // Kubernetes allows some duplicate keys, such as two env entries with one name.
                    let name =
                        item_name(described.list, &item).filter(|name| taken.insert(name.clone()));
                    let name = name.unwrap_or_else(|| index.to_string());
                    self.walk(format!("{path}[{name}]"), item, described.item())?;
                }
            }
            leaf => self.found.push((path, leaf)),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kinds::catalog::Catalog;
    use serde_json::json;

    #[test]
    fn list_items_are_named_by_their_keys() {
        let catalog = Catalog::builtin();
        let schema = catalog.by_resource("pods").unwrap().schema();
        let pod = json!({
            "kind": "Pod",
            "metadata": {"resourceVersion": "7", "labels": {"a.b/c": "d"}, "finalizers": ["x"]},
            "spec": {"containers": [{"args": ["-v"], "name": "web", "env": [{"name": "A"}, {"name": "A"}], "resources": {}}]},
        });
        let (paths, _): (Vec<_>, Vec<_>) = leaves(schema, pod).unwrap().into_iter().unzip();
        assert_eq!(
            paths,
            [
                r#"metadata.labels["a.b/c"]"#,
                "metadata.finalizers[=x]",
                "spec.containers[name=web].args[0]",
                "spec.containers[name=web].name",
                "spec.containers[name=web].env[name=A].name",
                "spec.containers[name=web].env[1].name",
                "spec.containers[name=web].resources",
            ]
        );
        let wide = json!({"k".repeat(1 << 20): vec![0; 20]});
        assert_eq!(leaves(schema, wide).unwrap_err().code, 400);
    }
}
