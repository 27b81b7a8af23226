//! Replaces sensitive values, such as a Secret's data, in objects and field diffs. Keys stay, so a reader still sees what changed.
//!
//! A kind names its sensitive fields in `Strategy::sensitive_fields`. `removed` masks the past values of the other kinds.

mod answer;
mod removed;

pub use answer::{answer, any_object};
pub use removed::RemovedValues;

use crate::catalog::Catalog;
use crate::kind::Kind;
use protocol::FieldChange;
use serde_json::Value;
use types::json::below;

const MASK: &str = "***";
const MASK_BEFORE: &str = "*** (before)";
const MASK_AFTER: &str = "*** (after)";
/// kubectl, kapp and other tools keep a copy of the whole object in an annotation.
const ANNOTATIONS: [&str; 2] = ["metadata", "annotations"];

/// Whether a text is one of the masks.
pub fn is_mask(text: &str) -> bool {
    [MASK, MASK_BEFORE, MASK_AFTER].contains(&text)
}

/// Masks a whole object.
pub fn object(kind: &Kind, object: &mut Value) {
    at_path(kind, "", object);
}

/// Masks the lines of a field diff.
pub fn diff(kind: &Kind, lines: &mut [FieldChange]) {
    for line in lines {
        at_path(kind, &line.path, &mut line.from);
        at_path(kind, &line.path, &mut line.to);
    }
}

/// For clients: masks two versions of an object. As in `kubectl diff`, a changed value becomes `*** (before)` and `*** (after)`.
pub fn pair(resource: &str, before: Option<&mut Value>, after: Option<&mut Value>) {
    if let Some(kind) = Catalog::builtin().by_resource(resource) {
        versions(kind, before, after);
    }
}

/// Like `pair`, for a kind of any catalog.
pub fn versions(kind: &Kind, mut before: Option<&mut Value>, mut after: Option<&mut Value>) {
    for path in sensitive_paths(kind) {
        blank_pair(
            before.as_deref_mut().and_then(|side| descend(side, &path)),
            after.as_deref_mut().and_then(|side| descend(side, &path)),
        );
    }
}

/// Masks `value`, which is the part of an object at `path`. The path may lead to a sensitive field, into one, or to a parent of one.
pub fn at_path(kind: &Kind, path: &str, value: &mut Value) {
    for sensitive in sensitive_paths(kind) {
        let mut prefix = String::new();
        let mut rest = &sensitive[..];
        while let [next, tail @ ..] = rest
            && prefix != path
        {
            prefix = below(&prefix, next);
            rest = tail;
        }
        let is_reached = path
            .strip_prefix(&prefix)
            .is_some_and(|tail| tail.is_empty() || tail.starts_with(['.', '[']));
        if is_reached && let Some(found) = descend(value, rest) {
            blank(found);
        }
    }
}

fn sensitive_paths(kind: &Kind) -> Vec<Vec<&str>> {
    let fields = kind.strategy.sensitive_fields();
    let mut paths: Vec<Vec<&str>> = fields.iter().map(|field| vec![*field]).collect();
    if !paths.is_empty() {
        paths.push(ANNOTATIONS.to_vec());
    }
    paths
}

fn descend<'a>(value: &'a mut Value, path: &[&str]) -> Option<&'a mut Value> {
    path.iter()
        .try_fold(value, |value, key| value.get_mut(*key))
}

fn blank(value: &mut Value) {
    match value {
        Value::Null => {}
        Value::Object(fields) => fields.values_mut().for_each(blank),
        _ => *value = MASK.into(),
    }
}

fn blank_pair(before: Option<&mut Value>, after: Option<&mut Value>) {
    match (before, after) {
        (Some(Value::Object(before)), Some(Value::Object(after))) => {
            let added = after
                .iter_mut()
                .filter(|(key, _)| !before.contains_key(*key));
            added.for_each(|(_, value)| blank(value));
            for (key, value) in before {
                blank_pair(Some(value), after.get_mut(key));
            }
        }
        (Some(before), Some(after)) if before != after => {
            *before = MASK_BEFORE.into();
            *after = MASK_AFTER.into();
        }
        (before, after) => before.into_iter().chain(after).for_each(blank),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_diff_line_is_masked_at_any_depth() {
        let applied = "kapp.k14s.io/original";
        let annotation = below("metadata.annotations", applied);
        for (path, value, expected) in [
            ("data.password", json!("eA=="), json!("***")),
            ("data[\"tls.key\"]", json!("eA=="), json!("***")),
            ("data", json!({"a": "eA=="}), json!({"a": "***"})),
            (&annotation, json!("{}"), json!("***")),
            (
                "metadata",
                json!({"name": "s", "annotations": {applied: "{}", "a": "b"}}),
                json!({"name": "s", "annotations": {applied: "***", "a": "***"}}),
            ),
            (
                "",
                json!({"type": "Opaque", "data": {"a": "eA=="}}),
                json!({"type": "Opaque", "data": {"a": "***"}}),
            ),
            ("metadata.labels.data", json!("x"), json!("x")),
            ("database", json!("x"), json!("x")),
        ] {
            for (resource, expected) in [("secrets", &expected), ("configmaps", &value)] {
                let list = |value: &Value| {
                    vec![FieldChange {
                        keyed_path: None,
                        path: path.to_owned(),
                        from: value.clone(),
                        to: value.clone(),
                    }]
                };
                let mut masked = list(&value);
                diff(
                    Catalog::builtin().by_resource(resource).unwrap(),
                    &mut masked,
                );
                assert_eq!(masked, list(expected), "{resource} {path}");
            }
        }
    }

    #[test]
    fn a_masked_pair_still_shows_which_values_changed() {
        let mut before = json!({"data": {"same": "1", "changed": "2", "removed": "3"}});
        let mut after = json!({"data": {"same": "1", "changed": "4", "added": "5"}});
        let mut alone = after.clone();
        pair("secrets", Some(&mut before), Some(&mut after));
        pair("secrets", None, Some(&mut alone));
        assert_eq!(
            [before, after, alone].map(|side| side["data"].clone()),
            [
                json!({"same": "***", "changed": "*** (before)", "removed": "***"}),
                json!({"same": "***", "changed": "*** (after)", "added": "***"}),
                json!({"same": "***", "changed": "***", "added": "***"}),
            ]
        );
    }
}
