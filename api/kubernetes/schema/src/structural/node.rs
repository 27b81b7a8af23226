//! One node of a structural schema, read from its JSON.

use super::formats;
use crate::ListType;
use regex::Regex;
use serde_json::{Number, Value};
use std::collections::BTreeMap;
use std::sync::OnceLock;
use types::json::{entries, items, text};

/// The most errors that one check of one object reports.
pub const ERRORS_MAX: usize = types::error::MAX_FIELD_ERRORS;

/// The fields of a resource that its schema cannot prune.
pub(super) const RESOURCE_FIELDS: [&str; 3] = ["apiVersion", "kind", "metadata"];

#[derive(Debug)]
pub struct Node {
    /// Empty for any type. `x-kubernetes-int-or-string` has two.
    pub(super) types: &'static [&'static str],
    pub(super) nullable: bool,
    pub(super) is_root: bool,
    /// `x-kubernetes-embedded-resource`
    pub is_embedded: bool,
    /// This node or one below it is an embedded resource.
    pub contains_embedded: bool,
    pub(super) preserves_unknown: bool,
    /// The default and its weight.
    pub(super) default: Option<(Value, usize)>,
    /// A node below this one has a default.
    pub(super) contains_defaults: bool,
    pub properties: BTreeMap<String, Node>,
    /// The properties that have a default.
    pub(super) defaulted: Vec<String>,
    /// `additionalProperties`, if it is a schema.
    pub(super) values: Option<Box<Node>>,
    /// `additionalProperties`, if it is a boolean.
    pub(super) allows_additional: Option<bool>,
    pub items: Option<Box<Node>>,
    pub(super) list: ListType,
    pub(super) constraints: Box<Constraints>,
}

/// The value validations of OpenAPI.
#[derive(Debug)]
pub(super) struct Constraints {
    /// Empty if the format is not one that is checked.
    pub format: String,
    pub allowed: Vec<Value>,
    pub required: Vec<String>,
    /// The bound, and whether it is exclusive.
    pub minimum: Option<(Number, bool)>,
    pub maximum: Option<(Number, bool)>,
    pub multiple_of: Option<Number>,
    pub length: Limits,
    pub item_count: Limits,
    pub property_count: Limits,
    pub pattern: String,
    /// Compiled when the first value is checked.
    pub regex: OnceLock<Result<Regex, String>>,
    pub all_of: Vec<Node>,
    pub any_of: Vec<Node>,
    pub one_of: Vec<Node>,
    pub not: Option<Box<Node>>,
}

/// Inclusive bounds of a count.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    pub min: usize,
    pub max: usize,
}

impl Node {
    /// The schema of a whole custom resource.
    pub fn root(openapi: &Value) -> Self {
        Self {
            is_root: true,
            is_embedded: false,
            ..Self::new(openapi)
        }
    }

    /// The schema of a value inside one. `openapi` is a decoded JSONSchemaProps, whose depth decoding has bounded.
    pub fn new(openapi: &Value) -> Self {
        let is_set = |key: &str| openapi[key] == true;
        let properties: BTreeMap<String, Self> = entries(&openapi["properties"])
            .map(|(name, property)| (name.clone(), Self::new(property)))
            .collect();
        let (values, element) = (
            nested(&openapi["additionalProperties"]),
            nested(&openapi["items"]),
        );
        let children = || {
            properties
                .values()
                .chain(values.as_deref())
                .chain(element.as_deref())
        };
        let is_embedded = is_set("x-kubernetes-embedded-resource");
        let default = openapi.get("default").filter(|default| !default.is_null());
        Self {
            types: match text(&openapi["type"]) {
                _ if is_set("x-kubernetes-int-or-string") => &["integer", "string"],
                "array" => &["array"],
                "boolean" => &["boolean"],
                "integer" => &["integer"],
                "number" => &["number"],
                "object" => &["object"],
                "string" => &["string"],
                _ => &[],
            },
            nullable: is_set("nullable"),
            is_root: false,
            is_embedded,
            contains_embedded: is_embedded || children().any(|child| child.contains_embedded),
            preserves_unknown: is_set("x-kubernetes-preserve-unknown-fields"),
            default: default.map(|default| (canonical(default), encoding::weight::of(default))),
            contains_defaults: children()
                .any(|child| child.default.is_some() || child.contains_defaults),
            defaulted: (properties.iter())
                .filter(|(_, property)| property.default.is_some())
                .map(|(name, _)| name.clone())
                .collect(),
            allows_additional: openapi["additionalProperties"].as_bool(),
            list: match text(&openapi["x-kubernetes-list-type"]) {
                "set" => ListType::Set,
                "map" => ListType::Map(strings(&openapi["x-kubernetes-list-map-keys"])),
                _ => ListType::Atomic,
            },
            constraints: Box::new(Constraints::new(openapi)),
            properties,
            values,
            items: element,
        }
    }

    /// The schema of a field or of a map's value.
    pub fn child(&self, key: &str) -> Option<&Self> {
        self.properties.get(key).or(self.values.as_deref())
    }

    /// The path of a field, `spec.size`, or of a map's value, `spec.sizes[small]`.
    pub fn path_to(&self, parent: &str, key: &str) -> String {
        if self.properties.contains_key(key) {
            join(parent, key)
        } else {
            format!("{parent}[{key}]")
        }
    }

    /// The default, as it is written into objects.
    pub fn default_value(&self) -> Option<&Value> {
        self.default.as_ref().map(|(value, _)| value)
    }
}

impl Constraints {
    fn new(openapi: &Value) -> Self {
        let bound = |key: &str, exclusive: &str| {
            Some((
                openapi[key].as_number()?.clone(),
                openapi[exclusive] == true,
            ))
        };
        let count = |key: &str| {
            openapi[key]
                .as_i64()
                .map(|count| usize::try_from(count).unwrap_or_default())
        };
        let limits = |min: &str, max: &str| Limits {
            min: count(min).unwrap_or_default(),
            max: count(max).unwrap_or(usize::MAX),
        };
        let branches = |key: &str| items(&openapi[key]).iter().map(Node::new).collect();
        let format = text(&openapi["format"]);
        Self {
            format: if formats::is_recognized(text(&openapi["type"]), format) {
                format.to_owned()
            } else {
                String::new()
            },
            allowed: items(&openapi["enum"]).iter().map(canonical).collect(),
            required: strings(&openapi["required"]),
            minimum: bound("minimum", "exclusiveMinimum"),
            maximum: bound("maximum", "exclusiveMaximum"),
            multiple_of: openapi["multipleOf"].as_number().cloned(),
            length: limits("minLength", "maxLength"),
            item_count: limits("minItems", "maxItems"),
            property_count: limits("minProperties", "maxProperties"),
            pattern: text(&openapi["pattern"]).to_owned(),
            regex: OnceLock::new(),
            all_of: branches("allOf"),
            any_of: branches("anyOf"),
            one_of: branches("oneOf"),
            not: nested(&openapi["not"]),
        }
    }
}

/// `parent.key`, or `key` at the root.
pub fn join(parent: &str, key: &str) -> String {
    match parent {
        "" => key.to_owned(),
        _ => format!("{parent}.{key}"),
    }
}

/// Sorts keys and writes numbers as Go does, so that equal values have equal JSON.
pub(super) fn canonicalize(value: &mut Value) {
    match value {
        Value::Number(number) => *number = crate::scalars::number(number.clone()),
        Value::Array(items) => items.iter_mut().for_each(canonicalize),
        Value::Object(fields) => {
            fields.sort_keys();
            fields.values_mut().for_each(canonicalize);
        }
        _ => {}
    }
}

fn canonical(value: &Value) -> Value {
    let mut value = value.clone();
    canonicalize(&mut value);
    value
}

fn nested(openapi: &Value) -> Option<Box<Node>> {
    openapi.is_object().then(|| Box::new(Node::new(openapi)))
}

fn strings(list: &Value) -> Vec<String> {
    items(list)
        .iter()
        .map(|item| text(item).to_owned())
        .collect()
}
