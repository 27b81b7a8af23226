//! Validates one `openAPIV3Schema`. Each stage relies on the ones before: structure, defaults, keywords, validation rules.

use super::{defaults, keywords, structure};
use crate::resources::checks::Findings;
use cel::rules::Rules;
use encoding::go::go_quote;
use schema::SchemaSet;
use schema::structural::formats;
use serde_json::Value;
use std::collections::BTreeSet;
use types::json::{entries, items, text};

/// The keywords that the root may have beside a status subresource, whose schema must not depend on the rest.
const ROOT_KEYWORDS: [(&str, &str); 22] = [
    ("description", "Description"),
    ("type", "Type"),
    ("format", "Format"),
    ("title", "Title"),
    ("maximum", "Maximum"),
    ("exclusiveMaximum", "ExclusiveMaximum"),
    ("minimum", "Minimum"),
    ("exclusiveMinimum", "ExclusiveMinimum"),
    ("maxLength", "MaxLength"),
    ("minLength", "MinLength"),
    ("pattern", "Pattern"),
    ("maxItems", "MaxItems"),
    ("minItems", "MinItems"),
    ("uniqueItems", "UniqueItems"),
    ("multipleOf", "MultipleOf"),
    ("required", "Required"),
    ("items", "Items"),
    ("properties", "Properties"),
    ("externalDocs", "ExternalDocs"),
    ("example", "Example"),
    (
        "x-kubernetes-preserve-unknown-fields",
        "XPreserveUnknownFields",
    ),
    ("x-kubernetes-validations", "XValidations"),
];

pub(super) fn validate(openapi: &Value, has_status: bool, path: &str, all: &mut Findings) {
    if openapi.is_null() {
        return;
    }
    let mut found = Findings::new();
    if has_status {
        validate_root_with_status(openapi, path, &mut found);
    }
    if openapi["nullable"] == true {
        found.forbidden(
            format!("{path}.nullable"),
            "nullable cannot be true at the root",
        );
    }
    let (mut is_readable, mut names_dialect) = (true, false);
    visit(openapi, &mut |node| {
        is_readable &= keywords::is_supported(node);
        names_dialect |= !node["$schema"].is_null();
    });
    if is_readable && !names_dialect {
        match structure::validate(openapi, path) {
            errors if errors.is_empty() => defaults::validate(openapi, path, &mut found),
            errors => found.extend(errors),
        }
    }
    keywords::validate(openapi, path, &mut found);
    if found.0.is_empty() {
        if names_dialect {
            found.invalid(path, "", "OpenAPIV3Schema 'schema' is not supported");
        } else if let Err(error) = SchemaSet::from_openapi("example.com", "v1", "", openapi) {
            found.invalid(path, "", error.to_string());
        } else {
            match Rules::compile(openapi, path) {
                Ok(rules) if rules.is_empty() => {}
                Ok(_) => defaults::validate_by_rules(openapi, path, &mut found),
                Err(errors) => found.extend(errors),
            }
        }
    }
    all.0.extend(found.0);
}

fn validate_root_with_status(openapi: &Value, path: &str, found: &mut Findings) {
    const WHERE: &str = "at the root of the schema if the status subresource is enabled";
    let is_allowed = |key: &str| ROOT_KEYWORDS.iter().any(|(allowed, _)| *allowed == key);
    if !matches!(text(&openapi["type"]), "" | "object") {
        found.invalid(
            format!("{path}.type"),
            openapi["type"].clone(),
            format!("only \"object\" is allowed as the type {WHERE}"),
        );
    } else if let Some((key, _)) = entries(openapi).find(|(key, _)| !is_allowed(key)) {
        let allowed = ROOT_KEYWORDS.map(|(_, name)| name).join(" ");
        found.invalid(
            path,
            key.as_str(),
            format!("only [{allowed}] fields are allowed {WHERE}"),
        );
    }
}

/// Warns about each format that validation ignores and that the old definition did not have.
pub(super) fn format_warnings(old: Option<&Value>, new: &Value) -> Vec<String> {
    let known = old.map_or_default(unrecognized_formats);
    let warning = |format: &&str| format!("unrecognized format {}", go_quote(format));
    unrecognized_formats(new)
        .difference(&known)
        .map(warning)
        .collect()
}

fn unrecognized_formats(crd: &Value) -> BTreeSet<&str> {
    let mut found = BTreeSet::new();
    for version in items(&crd["spec"]["versions"]) {
        visit(&version["schema"]["openAPIV3Schema"], &mut |node| {
            let format = text(&node["format"]);
            if !format.is_empty() && !formats::is_recognized(text(&node["type"]), format) {
                found.insert(format);
            }
        });
    }
    found
}

/// Calls `each` for a schema and all schemas below it.
fn visit<'a>(node: &'a Value, each: &mut dyn FnMut(&'a Value)) {
    if !node.is_object() {
        return;
    }
    each(node);
    let single = ["items", "additionalProperties", "not"].map(|key| &node[key]);
    let branches = ["allOf", "anyOf", "oneOf"]
        .into_iter()
        .flat_map(|key| items(&node[key]));
    let properties = entries(&node["properties"]).map(|(_, property)| property);
    for child in single.into_iter().chain(branches).chain(properties) {
        visit(child, each);
    }
}
