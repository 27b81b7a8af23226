//! Node labels in the objects that select nodes by them: validation, and warnings about deprecated keys.

use super::pod::validation;
use super::pod::warnings::RENAMED_LABELS;
use crate::resources::checks::Findings;
use crate::resources::formats::indexed;
use serde_json::Value;
use types::json::text;
use types::names;

pub fn successor(key: &str) -> Option<&'static str> {
    RENAMED_LABELS
        .iter()
        .find(|row| row.0 == key)
        .map(|row| row.2)
}

/// The warning about this key, if it is deprecated.
pub fn deprecation(key: &str) -> Option<String> {
    if let Some((_, since, successor)) = RENAMED_LABELS.iter().find(|row| row.0 == key) {
        return Some(format!(
            "deprecated since {since}; use {successor:?} instead"
        ));
    }
    let message = match key {
        "app.kubernetes.io/created-by" => "deprecated since v1.9",
        "scheduler.alpha.kubernetes.io/preferAvoidPods" => {
            "deprecated since v1.22; use Taints and Tolerations instead"
        }
        "node-role.kubernetes.io/master" => "use \"node-role.kubernetes.io/control-plane\" instead",
        _ => return None,
    };
    Some(message.to_owned())
}

/// The warnings about the `matchExpressions` of a label selector or a node selector term.
pub fn expression_warnings(term: &Value, path: &str) -> Vec<String> {
    let expressions = indexed(
        &term["matchExpressions"],
        format!("{path}.matchExpressions"),
    );
    let warning = |(at, expression): (String, &Value)| {
        let key = text(&expression["key"]);
        Some(format!("{at}.key: {key} is {}", deprecation(key)?))
    };
    expressions.filter_map(warning).collect()
}

/// A NodeSelector whose values must be valid too.
pub fn validate_selector(selector: &Value, path: &str, found: &mut Findings) {
    validation::node_selector(selector, path, found);
    for (at, term) in indexed(
        &selector["nodeSelectorTerms"],
        format!("{path}.nodeSelectorTerms"),
    ) {
        for (at, requirement) in
            indexed(&term["matchExpressions"], format!("{at}.matchExpressions"))
        {
            for (at, value) in indexed(&requirement["values"], format!("{at}.values")) {
                found.has_format(at, value, names::label_value);
            }
        }
    }
}
