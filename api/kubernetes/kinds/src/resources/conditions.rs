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
        let [name, status, reason] = ["type", "status", "reason"].map(|key| text(&condition[key]));
        if !seen.insert(name) {
            found.duplicate(at("type"), name);
        }
        found.all(&at("type"), name, names::qualified_name(name));
        if !matches!(status, "False" | "True" | "Unknown") {
            found.not_supported(at("status"), status, &["False", "True", "Unknown"]);
        }
        if let Some(generation @ ..0) = condition["observedGeneration"].as_i64() {
            found.invalid(
                at("observedGeneration"),
                generation,
                "must be greater than or equal to zero",
            );
        }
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
