//! The fields whose differences an Application or an ApplicationSet is told to ignore.

use encoding::wildcard::matches;
use serde_json::Value;
use types::json::{items, text};

use super::is_set;
use crate::adapter::group_of;
use crate::manager::Manager;

/// As JSON pointers.
pub(super) fn pointers(manager: &Manager, object: &Value) -> Vec<String> {
    let spec = manager.spec();
    let rules = if is_set(manager) {
        Vec::from_iter(items(&spec["ignoreApplicationDifferences"]))
    } else {
        let all = items(&spec["ignoreDifferences"]).iter();
        all.filter(|it| has_kind(it, object)).collect()
    };

    let mut pointers = Vec::new();
    for rule in rules.into_iter().filter(|it| has_name(it, object)) {
        let plain = items(&rule["jsonPointers"]).iter().map(text);
        pointers.extend(plain.filter(|it| it.starts_with('/')).map(str::to_owned));

        let expressions = items(&rule["jqPathExpressions"]).iter();
        pointers.extend(expressions.filter_map(|it| pointer_of(text(it))));
    }
    pointers
}

/// The group and the kind are patterns, so an empty group is the core group.
fn has_kind(rule: &Value, object: &Value) -> bool {
    matches(text(&rule["group"]), group_of(object))
        && matches(text(&rule["kind"]), text(&object["kind"]))
}

/// The name and the namespace are no patterns, and stand for any if they are empty.
fn has_name(rule: &Value, object: &Value) -> bool {
    let agrees = |field: &str| ["", text(&object["metadata"][field])].contains(&text(&rule[field]));
    agrees("name") && agrees("namespace")
}

/// None if the jq expression is more than a path of names.
fn pointer_of(expression: &str) -> Option<String> {
    let is_name = |name: &str| {
        name.starts_with(|it: char| it.is_ascii_alphabetic() || it == '_')
            && name
                .chars()
                .all(|it| it.is_ascii_alphanumeric() || it == '_')
    };
    let is_path = expression.strip_prefix('.')?.split('.').all(is_name);
    is_path.then(|| expression.replace('.', "/"))
}
