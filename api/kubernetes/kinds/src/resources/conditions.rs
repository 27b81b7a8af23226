//! Validates a list of `metav1.Condition`, wherever a status has one.

use super::checks::Findings;
use serde_json::Value;
use std::collections::BTreeSet;
use types::json::{items, text};
use types::names;

const REASON_BYTES_MAX: usize = 1024;
const MESSAGE_BYTES_MAX: usize = 32 * 1024;
const REASON_FORMAT: &str = "a condition reason must start with alphabetic character, optionally followed by a string of alphanumeric \
    characters or '_,:', and must end with an alphanumeric character or '_' (e.g. 'my_name',  or 'MY_NAME',  or 'MyName',  or \
    'ReasonA,ReasonB',  or 'ReasonA:ReasonB', regex used for validation is '[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?')";

pub fn validate(conditions: &Value, path: &str, found: &mut Findings) {
    let mut seen = BTreeSet::new();
    for (index, condition) in items(conditions).iter().enumerate() {
        let at = |field: &str| format!("{path}[{index}].{field}");
        let reason = text(&condition["reason"]);
        if !seen.insert(text(&condition["type"])) {
            found.duplicate(format!("{path}[{index}]"), condition.clone());
        }
        found.requires_format(at("type"), &condition["type"], names::qualified_name);
        found.one_of(
            at("status"),
            &condition["status"],
            &["False", "True", "Unknown"],
        );
        found.not_negative(at("observedGeneration"), &condition["observedGeneration"]);
        if condition["lastTransitionTime"].is_null() {
            found.required(at("lastTransitionTime"), "");
        }
        if reason.is_empty() {
            found.required(at("reason"), "");
        } else if !is_reason(reason) {
            found.invalid(at("reason"), reason, REASON_FORMAT);
        }
        for (field, max) in [("reason", REASON_BYTES_MAX), ("message", MESSAGE_BYTES_MAX)] {
            if text(&condition[field]).len() > max {
                found.too_long(at(field), max);
            }
        }
    }
}

fn is_reason(reason: &str) -> bool {
    reason.starts_with(|c: char| c.is_ascii_alphabetic())
        && !reason.ends_with([',', ':'])
        && reason
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "_,:".contains(c))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn missing_and_repeated_conditions_are_named() {
        let ready = json!({"type": "Ready", "status": "True", "lastTransitionTime": "2026-01-02T03:04:05Z", "reason": "A"});
        let mut found = Findings::new();
        validate(
            &json!([ready, ready, {"observedGeneration": -1}]),
            "c",
            &mut found,
        );

        let found = Vec::from_iter(found.0.iter().map(ToString::to_string));
        assert!(
            found[0].starts_with("c[1]: Duplicate value: {"),
            "{found:?}"
        );
        assert_eq!(
            found[1..],
            [
                "c[2].type: Required value",
                "c[2].status: Required value",
                "c[2].observedGeneration: Invalid value: -1: must be greater than or equal to 0",
                "c[2].lastTransitionTime: Required value",
                "c[2].reason: Required value",
            ]
        );
    }
}
