//! Validates a LabelSelector object, wherever a kind has one.

use super::checks::Findings;
use super::metadata;
use serde_json::Value;
use types::json::{items, text};
use types::names;

pub fn label_selector(selector: &Value, path: &str, found: &mut Findings) {
    metadata::validate_labels(
        &selector["matchLabels"],
        &format!("{path}.matchLabels"),
        found,
    );
    for (index, expression) in items(&selector["matchExpressions"]).iter().enumerate() {
        let at = format!("{path}.matchExpressions[{index}]");
        let values = items(&expression["values"]);
        match text(&expression["operator"]) {
            "In" | "NotIn" if values.is_empty() => {
                found.required(
                    format!("{at}.values"),
                    "must be specified when `operator` is 'In' or 'NotIn'",
                );
            }
            "Exists" | "DoesNotExist" if !values.is_empty() => {
                found.forbidden(
                    format!("{at}.values"),
                    "may not be specified when `operator` is 'Exists' or 'DoesNotExist'",
                );
            }
            "In" | "NotIn" | "Exists" | "DoesNotExist" => {}
            operator => found.invalid(
                format!("{at}.operator"),
                operator,
                "not a valid selector operator",
            ),
        }
        let key = text(&expression["key"]);
        found.all(&format!("{at}.key"), key, names::qualified_name(key));
        for (index, value) in values.iter().enumerate() {
            found.all(
                &format!("{at}.values[{index}]"),
                text(value),
                names::label_value(text(value)),
            );
        }
    }
}
