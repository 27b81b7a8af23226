//! The field and label selectors of an access review: their validation, and their text form.

use kinds::resources::checks::Findings;
use kinds::resources::selector::label_selector;
use kinds::selector::{FieldSelector, FieldTerm};
use serde_json::{Value, json};
use types::error::FieldError;
use types::json::{items, text};
use types::selector::LabelSelector;

pub(super) const FIELDS: &str = "fieldSelector";
pub(super) const LABELS: &str = "labelSelector";

/// An unknown operator is valid, because a newer client may send one. `to_text` ignores its requirement.
pub(super) fn validate(attributes: &Value, errors: &mut Vec<FieldError>) {
    for field in [FIELDS, LABELS] {
        let Some(selector) = attributes.get(field) else {
            continue;
        };
        let path = format!("spec.resourceAttributes.{field}");
        let (raw, requirements) = (text(&selector["rawSelector"]), &selector["requirements"]);
        match (raw.is_empty(), items(requirements).is_empty()) {
            (false, false) => errors.push(FieldError::invalid(
                format!("{path}.rawSelector"),
                raw,
                "may not specified at the same time as requirements",
            )),
            (true, true) => errors.push(FieldError::required(
                format!("{path}.requirements"),
                format!("when {path} is specified, requirements or rawSelector is required"),
            )),
            _ => {}
        }
        for (index, requirement) in items(requirements).iter().enumerate() {
            if field == FIELDS && text(&requirement["key"]).is_empty() {
                let path = format!("{path}.requirements[{index}].key");
                errors.push(FieldError::required(path, "must be specified"));
            }
        }
        let mut found = Findings::new();
        label_selector(
            &json!({"matchExpressions": requirements}),
            &path,
            &mut found,
        );
        // A field's keys and values have no format.
        let applies = |error: &FieldError| match field {
            FIELDS => error.path.ends_with(".values"),
            _ => !error.path.ends_with(".operator"),
        };
        errors.extend(found.0.into_iter().filter(applies).map(|mut error| {
            error.path = error.path.replace("matchExpressions", "requirements");
            error
        }));
    }
}

/// What cannot be parsed is left out, which asks for more, and is noted in `ignored`.
pub(super) fn to_text(attributes: &Value, field: &str, ignored: &mut Vec<String>) -> String {
    let (selector, is_fields) = (&attributes[field], field == FIELDS);
    let parts = match text(&selector["rawSelector"]) {
        "" => {
            let convert = if is_fields { field_term } else { label_term };
            Vec::from_iter(items(&selector["requirements"]).iter().map(convert))
        }
        raw if is_fields => vec![FieldSelector::parse(raw).ok().map(|_| raw.to_owned())],
        raw => vec![LabelSelector::parse(raw).ok().map(|_| raw.to_owned())],
    };
    let kept = Vec::from_iter(parts.iter().flatten().map(String::as_str));
    if kept.len() < parts.len() {
        let how = if kept.is_empty() {
            "ignored"
        } else {
            "partially ignored"
        };
        ignored.push(format!(
            "spec.resourceAttributes.{field} {how} due to parse error"
        ));
    }
    kept.join(",")
}

fn field_term(requirement: &Value) -> Option<String> {
    let (field, [value]) = (text(&requirement["key"]), items(&requirement["values"])) else {
        return None;
    };
    let equal = match text(&requirement["operator"]) {
        // The text form cannot escape a key.
        _ if field.contains([',', '=', '!', '\\']) => return None,
        "In" => true,
        "NotIn" => false,
        _ => return None,
    };
    let (field, value) = (field.to_owned(), text(value).to_owned());
    let terms = vec![FieldTerm {
        field,
        equal,
        value,
    }];
    Some(FieldSelector { terms }.to_string())
}

fn label_term(requirement: &Value) -> Option<String> {
    let selector = LabelSelector::from_object(Some(&json!({"matchExpressions": [requirement]})));
    selector.ok().map(|selector| selector.to_string())
}
