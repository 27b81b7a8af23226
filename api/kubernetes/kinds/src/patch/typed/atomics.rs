//! The atomic lists, maps and structs in a value. Merging one replaces it whole.

use super::{Node, entries, items};
use schema::ListType;
use serde_json::Value;

/// Their paths, such as `.spec.containers[0].args`.
pub fn find(node: Node, value: &Value) -> Vec<String> {
    let mut found = Vec::new();
    visit(node, value, "", &mut found);
    found
}

fn visit(node: Node, value: &Value, path: &str, found: &mut Vec<String>) {
    let node = node.deduced(Some(value));
    match (node, value) {
        (Node::Struct { atomic: true, .. } | Node::Map { atomic: true, .. }, Value::Object(_))
        | (
            Node::List {
                list: ListType::Atomic,
                ..
            },
            Value::Array(_),
        ) => found.push(path.to_owned()),
        (Node::Struct { .. }, _) => {
            for (name, field) in entries(Some(value)).into_iter().flatten() {
                if let Some((child, true)) = node.child(name) {
                    visit(child, field, &format!("{path}.{name}"), found);
                }
            }
        }
        (Node::List { .. }, _) => {
            for (index, item) in items(Some(value)).iter().enumerate() {
                visit(node.item(), item, &format!("{path}[{index}]"), found);
            }
        }
        (Node::Map { .. } | Node::Scalar(_) | Node::Free, _) => {}
    }
}
