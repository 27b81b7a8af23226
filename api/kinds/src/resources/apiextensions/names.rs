//! The rules for the names of a custom kind, which are RFC 1035 labels.

use crate::resources::checks::Findings;
use serde_json::Value;
use types::json::{items, text};

const LABEL_MAX: usize = 63;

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
    let mut messages = Vec::new();
    if name.len() > LABEL_MAX {
        messages.push(format!("must be no more than {LABEL_MAX} characters"));
    }
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    if !name.starts_with(|c: char| c.is_ascii_lowercase())
        || name.ends_with('-')
        || !name.chars().all(is_allowed)
    {
        messages.push(
            "a DNS-1035 label must consist of lower case alphanumeric characters or '-', start with an alphabetic character, and end \
             with an alphanumeric character (e.g. 'my-name',  or 'abc-123', regex used for validation is '[a-z]([-a-z0-9]*[a-z0-9])?')"
                .to_owned(),
        );
    }
    (!messages.is_empty()).then(|| messages.join(","))
}
