//! The rules for the names of a custom kind, which are RFC 1035 labels.

use crate::resources::checks::Findings;
use serde_json::Value;
use types::json::{items, text};

/// `spec.names` or `status.acceptedNames`. Absent names are not reported.
pub(super) fn validate(names: &Value, path: &str, found: &mut Findings) {
    for key in ["plural", "singular"] {
        if !text(&names[key]).is_empty() {
            check_label(text(&names[key]), format!("{path}.{key}"), found);
        }
    }
    for key in ["kind", "listKind"] {
        if !text(&names[key]).is_empty() {
            check_kind(text(&names[key]), format!("{path}.{key}"), found);
        }
    }
    if !text(&names["kind"]).is_empty() && names["kind"] == names["listKind"] {
        found.invalid(
            format!("{path}.listKind"),
            names["listKind"].clone(),
            "kind and listKind may not be the same",
        );
    }
    for key in ["shortNames", "categories"] {
        for (index, name) in items(&names[key]).iter().enumerate() {
            check_label(text(name), format!("{path}.{key}[{index}]"), found);
        }
    }
}

pub(super) fn check_label(name: &str, path: String, found: &mut Findings) {
    if let Some(message) = label_error(name) {
        found.invalid(path, name, message);
    }
}

pub(super) fn check_kind(kind: &str, path: String, found: &mut Findings) {
    if let Some(message) = label_error(&kind.to_lowercase()) {
        found.invalid(
            path,
            kind,
            format!("may have mixed case, but should otherwise match: {message}"),
        );
    }
}

fn label_error(name: &str) -> Option<String> {
    let messages = types::names::rfc1035_label(name);
    (!messages.is_empty()).then(|| messages.join(","))
}
