//! The keywords of a schema that Kubernetes does not support, and the rules of its list and map types.

use super::structure::{branches, require_type};
use crate::resources::checks::Findings;
use schema::structural::ERRORS_MAX;
use serde_json::Value;
use std::collections::BTreeSet;
use types::json::{entries, items, text};

const TYPES: [&str; 6] = ["array", "boolean", "integer", "number", "object", "string"];
const UNSUPPORTED: [&str; 6] = [
    "id",
    "additionalItems",
    "patternProperties",
    "definitions",
    "dependencies",
    "$ref",
];
const EMBEDDED: &str = "x-kubernetes-embedded-resource";
const LIST_TYPE: &str = "x-kubernetes-list-type";
const MAP_KEYS: &str = "x-kubernetes-list-map-keys";
const MAP_TYPE: &str = "x-kubernetes-map-type";

/// Where in a schema a node is.
#[derive(Clone, Copy, Default)]
struct Place<'a> {
    is_below_root: bool,
    /// Inside `apiVersion`, `kind` or `metadata` of a resource.
    is_in_metadata: bool,
    /// The place as it is named in an error, if defaults are forbidden there.
    without_defaults: Option<&'a str>,
}

/// False if the node has a keyword that a structural schema cannot express.
pub(super) fn is_supported(node: &Value) -> bool {
    UNSUPPORTED.iter().all(|key| node.get(key).is_none()) && items(&node["items"]).is_empty()
}

pub(super) fn validate(openapi: &Value, path: &str, found: &mut Findings) {
    check(openapi, Place::default(), path, found);
}

fn check(node: &Value, place: Place, path: &str, found: &mut Findings) {
    if !node.is_object() || found.0.len() >= ERRORS_MAX {
        return;
    }
    check_supported(node, place, path, found);
    let below = Place {
        is_below_root: true,
        ..place
    };
    if let Some(values) = node.get("additionalProperties") {
        let (at, mut below) = (format!("{path}.additionalProperties"), below);
        if *values != true && !node["properties"].is_null() {
            found.forbidden(
                &at,
                "additionalProperties and properties are mutual exclusive",
            );
        }
        if place.is_in_metadata {
            below.without_defaults =
                Some("inside additionalProperties applying to object metadata");
        }
        check(values, below, &at, found);
    }
    for (name, property) in entries(&node["properties"]) {
        let (top_level, mut below) = (format!("in top-level {name}"), below);
        if matches!(name.as_str(), "apiVersion" | "kind" | "metadata") {
            below.is_in_metadata |= !place.is_below_root || node[EMBEDDED] == true;
            if !place.is_below_root {
                below.without_defaults = Some(&top_level);
            }
        }
        check(
            property,
            below,
            &format!("{path}.properties[{name}]"),
            found,
        );
    }
    for (branch, at) in branches(node, path) {
        check(branch, below, &at, found);
    }
    check(&node["items"], below, &format!("{path}.items"), found);
    if node["x-kubernetes-preserve-unknown-fields"] == false {
        found.invalid(
            format!("{path}.x-kubernetes-preserve-unknown-fields"),
            false,
            "must be true or undefined",
        );
    }
    check_topology(node, path, found);
}

fn check_supported(node: &Value, place: Place, path: &str, found: &mut Findings) {
    let type_ = text(&node["type"]);
    if !type_.is_empty() && !TYPES.contains(&type_) {
        found.not_supported(format!("{path}.type"), type_, &TYPES);
    }
    if let (Some(_), Some(place)) = (node.get("default"), place.without_defaults) {
        found.forbidden(
            format!("{path}.default"),
            format!("must not be set {place}"),
        );
    }
    for key in UNSUPPORTED
        .into_iter()
        .filter(|key| node.get(key).is_some())
    {
        found.forbidden(format!("{path}.{key}"), format!("{key} is not supported"));
    }
    let forbidden = [
        (
            type_ == "null",
            "type",
            "type cannot be set to null, use nullable as an alternative",
        ),
        (
            !items(&node["items"]).is_empty(),
            "items",
            "items must be a schema object and not an array",
        ),
        (
            place.is_in_metadata && node[EMBEDDED] == true,
            EMBEDDED,
            "must not be used inside of resource meta",
        ),
        (
            node["uniqueItems"] == true,
            "uniqueItems",
            "uniqueItems cannot be set to true since the runtime complexity becomes quadratic",
        ),
    ];
    for (_, key, detail) in forbidden.into_iter().filter(|(applies, ..)| *applies) {
        found.forbidden(format!("{path}.{key}"), detail);
    }
}

/// `x-kubernetes-map-type`, `x-kubernetes-list-type` and `x-kubernetes-list-map-keys`.
fn check_topology(node: &Value, path: &str, found: &mut Findings) {
    let extensions: [(&str, &str, &[&str]); 2] = [
        (MAP_TYPE, "object", &["atomic", "granular"]),
        (LIST_TYPE, "array", &["atomic", "set", "map"]),
    ];
    for (key, type_, supported) in extensions {
        if let Some(value) = node[key].as_str() {
            require_type(node, type_, path, &format!("{key} is specified"), found);
            if !supported.contains(&value) {
                found.not_supported(format!("{path}.{key}"), value, supported);
            }
        }
    }
    let (list_type, item) = (text(&node[LIST_TYPE]), &node["items"]);
    if list_type != "map" && node.get(MAP_KEYS).is_some() {
        let (at, detail) = (
            format!("{path}.{LIST_TYPE}"),
            format!("must be map if {MAP_KEYS} is non-empty"),
        );
        match list_type {
            "" => found.required(at, detail),
            other => found.invalid(at, other, detail),
        }
    }
    let granular = match text(&item["type"]) {
        "array" if !matches!(text(&item[LIST_TYPE]), "" | "atomic") => Some(LIST_TYPE),
        "object" if item[MAP_TYPE] != "atomic" => Some(MAP_TYPE),
        _ => None,
    };
    if let ("set", Some(key)) = (list_type, granular) {
        let detail = format!("must be atomic as item of a list with {LIST_TYPE}=set");
        found.invalid(
            format!("{path}.items.{key}"),
            item[LIST_TYPE].clone(),
            detail,
        );
    }
    if list_type == "map" {
        check_map_list(node, path, found);
    }
    if matches!(list_type, "set" | "map") && item["nullable"] == true {
        found.forbidden(
            format!("{path}.items.nullable"),
            format!("cannot be nullable when {LIST_TYPE} is {list_type}"),
        );
    }
}

fn check_map_list(node: &Value, path: &str, found: &mut Findings) {
    let (keys, item, keys_path) = (
        &node[MAP_KEYS],
        &node["items"],
        format!("{path}.{MAP_KEYS}"),
    );
    if items(keys).is_empty() {
        found.required(
            &keys_path,
            format!("must not be empty if {LIST_TYPE} is map"),
        );
    }
    if !item.is_object() {
        return found.required(
            format!("{path}.items"),
            format!("must have a schema if {LIST_TYPE} is map"),
        );
    }
    if item["type"] != "object" {
        let detail = format!("must be object if parent array's {LIST_TYPE} is map");
        return found.invalid(format!("{path}.items.type"), text(&item["type"]), detail);
    }
    let names: BTreeSet<&str> = items(keys).iter().map(text).collect();
    if names
        .iter()
        .any(|name| item["properties"].get(name).is_none())
    {
        found.invalid(
            &keys_path,
            keys.clone(),
            "entries must all be names of item properties",
        );
    }
    if names.len() < items(keys).len() {
        found.invalid(
            &keys_path,
            keys.clone(),
            "must not contain duplicate entries",
        );
    }
    let required: BTreeSet<&str> = items(&item["required"]).iter().map(text).collect();
    for (name, key) in
        entries(&item["properties"]).filter(|(name, _)| names.contains(name.as_str()))
    {
        let at = format!("{path}.items.properties[{name}]");
        if matches!(text(&key["type"]), "array" | "object") {
            let detail = format!("must be a scalar type if parent array's {LIST_TYPE} is map");
            found.invalid(format!("{at}.type"), "object", detail);
        }
        if !required.contains(name.as_str()) && key.get("default").is_none() {
            let detail = format!(
                "this property is in {MAP_KEYS}, so it must have a default or be a required property"
            );
            found.required(format!("{at}.default"), detail);
        }
        if key["nullable"] == true {
            found.forbidden(
                format!("{at}.nullable"),
                format!("this property is in {MAP_KEYS}, so it cannot be nullable"),
            );
        }
    }
}
