//! `x-kubernetes-embedded-resource`: validates the type and metadata of each object that a custom resource contains.

use super::names;
use crate::resources::checks::Findings;
use crate::resources::metadata;
use schema::structural::{ERRORS_MAX, Node, join};
use serde_json::Value;
use types::error::FieldError;
use types::json::{entries, items, text};

/// `value` is decoded, and is at `path` in its object.
pub(crate) fn validate(node: &Node, value: &Value, path: &str) -> Vec<FieldError> {
    let mut found = Findings::new();
    visit(node, value, path, &mut found);
    found.0
}

fn visit(node: &Node, value: &Value, path: &str, found: &mut Findings) {
    if !node.contains_embedded || found.0.len() >= ERRORS_MAX {
        return;
    }
    if node.is_embedded && value.is_object() {
        validate_resource(value, path, found);
    }
    for (key, value) in entries(value) {
        if let Some(child) = node.child(key).filter(|child| child.contains_embedded) {
            visit(child, value, &node.path_to(path, key), found);
        }
    }
    if let Some(element) = &node.items {
        for (index, item) in items(value).iter().enumerate() {
            visit(element, item, &format!("{path}[{index}]"), found);
        }
    }
}

fn validate_resource(resource: &Value, path: &str, found: &mut Findings) {
    for key in ["apiVersion", "kind"] {
        let at = join(path, key);
        match (key, resource.get(key).map(text)) {
            (_, None) => found.required(at, ""),
            (_, Some("")) => found.invalid(at, "", "must not be empty"),
            ("kind", Some(kind)) => names::check_kind(kind, at, found),
            (_, Some(version)) if version.matches('/').count() > 1 => {
                found.invalid(
                    at,
                    version,
                    format!("unexpected GroupVersion string: {version}"),
                );
            }
            _ => {}
        }
    }
    for mut error in metadata::validate_embedded(&resource["metadata"]) {
        error.path = join(path, &error.path);
        found.push(error);
    }
}
