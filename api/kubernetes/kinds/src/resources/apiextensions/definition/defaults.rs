//! Validates the defaults of a structural schema: each must survive pruning, and be a valid value of its field.

use crate::resources::apiextensions::embedded;
use crate::resources::checks::Findings;
use cel::rules::Rules;
use schema::structural::{ERRORS_MAX, Node};
use schema::unstructured::coerce_embedded;
use serde_json::{Value, json};
use types::error::FieldError;
use types::json::entries;

/// The way from an embedded resource down to a value in its type or metadata: field names, and None for a list's item.
type Trail<'a> = Vec<Option<&'a str>>;

pub(super) fn validate(openapi: &Value, path: &str, found: &mut Findings) {
    visit(&Node::root(openapi), &Trail::new(), path, found);
}

/// Evaluates the validation rules at and below each field that has a default. The schema is otherwise valid.
pub(super) fn validate_by_rules(openapi: &Value, path: &str, found: &mut Findings) {
    if !openapi.is_object() || found.0.len() >= ERRORS_MAX {
        return;
    }
    // As the only field of an object, so that the rules of its real parents do not run.
    if let Some(default) = openapi.get("default")
        && let Ok(rules) = Rules::compile(
            &json!({"type": "object", "properties": {"default": openapi}}),
            path,
        )
    {
        for mut error in rules.validate(None, &json!({"default": default})) {
            error.path = format!("{path}.{}", error.path);
            found.push(error);
        }
    }
    validate_by_rules(&openapi["items"], &format!("{path}.items"), found);
    for (name, property) in entries(&openapi["properties"]) {
        validate_by_rules(property, &format!("{path}.properties[{name}]"), found);
    }
}

fn visit<'a>(node: &'a Node, trail: &Trail<'a>, path: &str, found: &mut Findings) {
    if found.0.len() >= ERRORS_MAX {
        return;
    }
    if let Some(default) = node.default_value() {
        let at = format!("{path}.default");
        let errors = if trail.is_empty() {
            check_outside_metadata(node, default, &at)
        } else {
            check_in_metadata(trail, default, &at)
        };
        found.extend(if errors.is_empty() {
            node.validate(&at, None, default)
        } else {
            errors
        });
    }
    let properties = node
        .properties
        .iter()
        .map(|(name, property)| (Some(name.as_str()), property));
    for (name, child) in node
        .items
        .as_deref()
        .map(|item| (None, item))
        .into_iter()
        .chain(properties)
    {
        let mut trail = trail.clone();
        if !trail.is_empty()
            || (node.is_embedded && matches!(name, Some("apiVersion" | "kind" | "metadata")))
        {
            trail.push(name);
        }
        let at = name.map_or_else(
            || format!("{path}.items"),
            |name| format!("{path}.properties[{name}]"),
        );
        visit(child, &trail, &at, found);
    }
}

fn check_outside_metadata(node: &Node, default: &Value, path: &str) -> Vec<FieldError> {
    let mut value = default.clone();
    if !node.prune(&mut value).unknown.is_empty() {
        return vec![FieldError::invalid(
            path,
            default.clone(),
            "must not have unknown fields",
        )];
    }
    resource_errors(node, value, path)
}

/// Puts the default into an otherwise valid resource, and validates that.
fn check_in_metadata(trail: &Trail, default: &Value, path: &str) -> Vec<FieldError> {
    let mut resource = trail
        .iter()
        .rev()
        .fold(default.clone(), |value, step| match step {
            Some(name) => json!({*name: value}),
            None => json!([value]),
        });
    for (key, value) in [("apiVersion", "validation/v1"), ("kind", "Validation")] {
        if resource.get(key).is_none() {
            resource[key] = json!(value);
        }
    }
    let node = Node::new(&json!({"x-kubernetes-embedded-resource": true}));
    let invalid = |error| {
        FieldError::invalid(
            path,
            default.clone(),
            format!("must result in valid metadata: {error}"),
        )
    };
    resource_errors(&node, resource, "")
        .into_iter()
        .take(1)
        .map(invalid)
        .collect()
}

fn resource_errors(node: &Node, mut value: Value, path: &str) -> Vec<FieldError> {
    match coerce_embedded(node, &mut value, path, &mut Vec::new()) {
        Ok(()) => embedded::validate(node, &value, path),
        Err(error) => vec![*error],
    }
}
