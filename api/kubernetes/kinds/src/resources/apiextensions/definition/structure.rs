//! The rules that make a schema structural (KEP-2335): every field has a type, and `allOf`, `anyOf`, `oneOf` and `not` only restrict values.

use crate::resources::checks::Findings;
use encoding::pattern;
use schema::structural::ERRORS_MAX;
use serde_json::{Value, json};
use types::error::FieldError;
use types::json::{entries, items, text};

const EMBEDDED: &str = "x-kubernetes-embedded-resource";
const INT_OR_STRING: &str = "x-kubernetes-int-or-string";
const PRESERVES_UNKNOWN: &str = "x-kubernetes-preserve-unknown-fields";

/// What a schema inside `allOf`, `anyOf`, `oneOf` or `not` may not have, and what it must be instead.
const FORBIDDEN_IN_BRANCHES: [(&str, &str); 13] = [
    ("type", "empty"),
    ("additionalProperties", "undefined"),
    ("default", "undefined"),
    ("title", "empty"),
    ("description", "empty"),
    ("nullable", "false"),
    (PRESERVES_UNKNOWN, "false"),
    (EMBEDDED, "false"),
    (INT_OR_STRING, "false"),
    ("x-kubernetes-list-map-keys", "empty"),
    ("x-kubernetes-list-type", "undefined"),
    ("x-kubernetes-map-type", "undefined"),
    ("x-kubernetes-validations", "empty"),
];

#[derive(Clone, Copy, PartialEq)]
enum Level {
    Root,
    Item,
    Field,
}

/// The errors are sorted by their text.
pub(super) fn validate(openapi: &Value, path: &str) -> Vec<FieldError> {
    let mut found = Findings::new();
    check_node(openapi, Level::Root, path, &mut found);
    for (branch, at) in branches(openapi, path) {
        check_complete(branch, &at, openapi, path, &mut found);
    }
    found.0.sort_by_cached_key(ToString::to_string);
    found.0
}

/// The schemas in a node's `not`, `allOf`, `oneOf` and `anyOf`, with their paths.
pub(super) fn branches<'a>(node: &'a Value, path: &str) -> Vec<(&'a Value, String)> {
    let mut found = Vec::from_iter(node.get("not").map(|not| (not, format!("{path}.not"))));
    for key in ["allOf", "oneOf", "anyOf"] {
        let listed = items(&node[key]).iter().enumerate();
        found.extend(listed.map(|(index, branch)| (branch, format!("{path}.{key}[{index}]"))));
    }
    found
}

/// Reports a `type` that is missing or is not `expected`.
pub(super) fn require_type(
    node: &Value,
    expected: &str,
    path: &str,
    condition: &str,
    found: &mut Findings,
) {
    let detail = format!("must be {expected} if {condition}");
    match text(&node["type"]) {
        "" => found.required(format!("{path}.type"), detail),
        other if other != expected => found.invalid(format!("{path}.type"), other, detail),
        _ => {}
    }
}

fn check_node(node: &Value, level: Level, path: &str, found: &mut Findings) {
    if !node.is_object() || found.0.len() >= ERRORS_MAX {
        return;
    }
    if node["type"] == "array" && !node["items"].is_object() {
        found.required(format!("{path}.items"), "must be specified");
    }
    check_node(&node["items"], Level::Item, &format!("{path}.items"), found);
    for (name, property) in entries(&node["properties"]) {
        check_node(
            property,
            Level::Field,
            &format!("{path}.properties[{name}]"),
            found,
        );
    }
    if let Some(values) = node.get("additionalProperties") {
        let at = format!("{path}.additionalProperties");
        if level == Level::Root {
            found.forbidden(&at, "must not be used at the root");
        }
        if node[EMBEDDED] == true {
            found.forbidden(&at, format!("must not be used if {EMBEDDED} is set"));
        }
        check_node(values, Level::Field, &at, found);
    }
    for key in [PRESERVES_UNKNOWN, EMBEDDED] {
        if node[INT_OR_STRING] == true && node[key] == true {
            found.invalid(
                format!("{path}.{key}"),
                true,
                format!("must be false if {INT_OR_STRING} is true"),
            );
        }
    }
    check_type(node, level, path, found);
    if level == Level::Root || node[EMBEDDED] == true {
        check_resource(node, level, path, found);
    }
    // `anyOf: [{type: integer}, {type: string}]` is allowed here and in the first of `allOf`.
    let int_or_string = json!([{"type": "integer"}, {"type": "string"}]);
    let allowed = [&node["anyOf"], &node["allOf"][0]["anyOf"]];
    let allowed: Vec<&Value> = allowed
        .into_iter()
        .filter(|list| **list == int_or_string)
        .flat_map(items)
        .collect();
    check_values(node, &allowed, path, found);
}

fn check_type(node: &Value, level: Level, path: &str, found: &mut Findings) {
    let type_ = text(&node["type"]);
    if node[EMBEDDED] == true {
        require_type(node, "object", path, &format!("{EMBEDDED} is true"), found);
    } else if type_.is_empty() && node[INT_OR_STRING] != true && node[PRESERVES_UNKNOWN] != true {
        let place = match level {
            Level::Root => "at the root",
            Level::Item => "for specified array items",
            Level::Field => "for specified object fields",
        };
        found.required(format!("{path}.type"), format!("must not be empty {place}"));
    }
    if level == Level::Root && !matches!(type_, "" | "object") {
        found.invalid(format!("{path}.type"), type_, "must be object at the root");
    }
}

fn check_resource(node: &Value, level: Level, path: &str, found: &mut Findings) {
    let properties = &node["properties"];
    for (name, expected) in [
        ("kind", "string"),
        ("apiVersion", "string"),
        ("metadata", "object"),
    ] {
        if let Some(type_) = properties.get(name).map(|property| text(&property["type"]))
            && type_ != expected
        {
            found.invalid(
                format!("{path}.properties[{name}].type"),
                type_,
                format!("must be {expected}"),
            );
        }
    }
    let is_allowed = |(key, value): (&String, &Value)| match key.as_str() {
        "type" | "default" => true,
        "properties" => entries(value).all(|(name, _)| name == "name" || name == "generateName"),
        _ => false,
    };
    if level == Level::Root && !entries(&properties["metadata"]).all(is_allowed) {
        let detail = "must not specify anything other than name and generateName, but metadata is implicitly specified";
        found.forbidden(format!("{path}.properties[metadata]"), detail);
    }
    if node[EMBEDDED] == true && node[PRESERVES_UNKNOWN] != true && properties.is_null() {
        let detail = format!("must not be empty if {EMBEDDED} is true without {PRESERVES_UNKNOWN}");
        found.required(format!("{path}.properties"), detail);
    }
}

/// `allowed` are the branches that may have a type.
fn check_values(node: &Value, allowed: &[&Value], path: &str, found: &mut Findings) {
    for (branch, at) in branches(node, path) {
        if !allowed.iter().any(|one| std::ptr::eq(*one, branch)) {
            check_branch(branch, allowed, &at, found);
        }
    }
    if let Some(source) = node["pattern"].as_str()
        && let Err(error) = pattern::check(source)
    {
        let detail = format!("must be a valid regular expression, but isn't: {error}");
        found.invalid(format!("{path}.pattern"), source, detail);
    }
}

fn check_branch(branch: &Value, allowed: &[&Value], path: &str, found: &mut Findings) {
    if !branch.is_object() || found.0.len() >= ERRORS_MAX {
        return;
    }
    check_values(branch, allowed, path, found);
    check_branch(&branch["items"], &[], &format!("{path}.items"), found);
    for (name, property) in entries(&branch["properties"]) {
        let at = format!("{path}.properties[{name}]");
        check_branch(property, &[], &at, found);
        if name == "metadata" {
            found.forbidden(at, "must not be specified in a nested context");
        }
    }
    for (key, instead) in FORBIDDEN_IN_BRANCHES {
        if branch.get(key).is_some() {
            found.forbidden(
                format!("{path}.{key}"),
                format!("must be {instead} to be structural"),
            );
        }
    }
}

/// Each field that a branch at the root restricts must be specified outside the branches.
fn check_complete(
    branch: &Value,
    branch_path: &str,
    node: &Value,
    path: &str,
    found: &mut Findings,
) {
    if !branch.is_object() || found.0.len() >= ERRORS_MAX {
        return;
    }
    if !node.is_object() {
        return found.required(path, format!("because it is defined in {branch_path}"));
    }
    for (inner, at) in branches(branch, branch_path) {
        check_complete(inner, &at, node, path, found);
    }
    let mut below = |step: String, branch: &Value, node: &Value| {
        check_complete(
            branch,
            &format!("{branch_path}.{step}"),
            node,
            &format!("{path}.{step}"),
            found,
        );
    };
    below("items".to_owned(), &branch["items"], &node["items"]);
    for (name, property) in entries(&branch["properties"]) {
        below(
            format!("properties[{name}]"),
            property,
            &node["properties"][name],
        );
    }
}
