//! Validates the parts of a definition's versions: schema, subresources, printer columns, selectable fields and deprecation.
//!
//! Kubernetes reports a part that all versions share once, under `spec`, and any other under `spec.versions[i]`.

use super::schema;
use crate::resources::apiextensions::names;
use crate::resources::checks::Findings;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use types::json::{items, text};

const PARTS: [&str; 4] = [
    "schema",
    "subresources",
    "additionalPrinterColumns",
    "selectableFields",
];
const COLUMN_TYPES: [&str; 5] = ["boolean", "date", "integer", "number", "string"];
const COLUMN_FORMATS: [&str; 8] = [
    "byte",
    "date",
    "date-time",
    "double",
    "float",
    "int32",
    "int64",
    "password",
];
const SELECTABLE_FIELDS_MAX: usize = 8;
const DEPRECATION_WARNING_MAX: usize = 256;

pub(super) struct Versions<'a> {
    new: &'a [Value],
    old: BTreeMap<&'a str, &'a Value>,
    /// Those of [`PARTS`] that are equal in all versions.
    shared: Vec<&'static str>,
}

impl<'a> Versions<'a> {
    pub(super) fn new(new: &'a [Value], old: &'a [Value]) -> Self {
        let is_shared = |part: &&str| {
            new.array_windows()
                .all(|[one, next]| one[*part] == next[*part])
        };
        Self {
            new,
            old: old
                .iter()
                .map(|version| (text(&version["name"]), version))
                .collect(),
            shared: PARTS.into_iter().filter(is_shared).collect(),
        }
    }

    pub(super) fn validate_each(&self, found: &mut Findings) {
        for (index, version) in self.new.iter().enumerate() {
            let path = format!("spec.versions[{index}]");
            if version["schema"]["openAPIV3Schema"].is_null() {
                found.required(format!("{path}.schema.openAPIV3Schema"), "");
            }
            names::check_label(text(&version["name"]), format!("{path}.name"), found);
            validate_deprecation(version, &format!("{path}.deprecationWarning"), found);
            for part in PARTS.into_iter().filter(|part| !self.shared.contains(part)) {
                self.validate_part(
                    part,
                    std::slice::from_ref(version),
                    &format!("{path}.{part}"),
                    found,
                );
            }
        }
    }

    pub(super) fn validate_shared(&self, found: &mut Findings) {
        for part in &self.shared {
            let name = if *part == "schema" {
                "validation"
            } else {
                part
            };
            self.validate_part(part, self.new, &format!("spec.{name}"), found);
        }
    }

    /// `versions` all have the same `part`.
    fn validate_part(&self, part: &str, versions: &[Value], path: &str, found: &mut Findings) {
        let Some(value) = versions.first().map(|first| &first[part]) else {
            return;
        };
        match part {
            "schema"
                if versions
                    .iter()
                    .all(|version| self.has_accepted_schema(version)) => {}
            "schema" => {
                let has_status = versions
                    .iter()
                    .any(|version| !version["subresources"]["status"].is_null());
                schema::validate(
                    &value["openAPIV3Schema"],
                    has_status,
                    &format!("{path}.openAPIV3Schema"),
                    found,
                );
            }
            "subresources" => validate_scale(&value["scale"], &format!("{path}.scale"), found),
            "additionalPrinterColumns" => {
                for (index, column) in items(value).iter().enumerate() {
                    validate_column(column, &format!("{path}[{index}]"), found);
                }
            }
            _ => {
                let distinct = if self.shared.contains(&"schema") {
                    1
                } else {
                    versions.len()
                };
                for version in &versions[..distinct] {
                    validate_selectable(
                        items(value),
                        &version["schema"]["openAPIV3Schema"],
                        path,
                        found,
                    );
                }
            }
        }
    }

    /// Checking a schema is costly, and most updates change only metadata or a CA bundle.
    fn has_accepted_schema(&self, version: &Value) -> bool {
        let old = self.old.get(text(&version["name"]));
        old.is_some_and(|old| {
            old["schema"] == version["schema"] && old["subresources"] == version["subresources"]
        })
    }
}

fn validate_deprecation(version: &Value, path: &str, found: &mut Findings) {
    let Some(warning) = version["deprecationWarning"].as_str() else {
        return;
    };
    if version["deprecated"] != true {
        return found.invalid(path, warning, "can only be set for deprecated versions");
    }
    if warning.len() > DEPRECATION_WARNING_MAX {
        found.invalid(
            path,
            warning,
            format!("must be <= {DEPRECATION_WARNING_MAX} characters long"),
        );
    }
    if warning.is_empty() {
        found.invalid(path, warning, "must not be an empty string");
    }
    if let Some(index) = warning.find(|c: char| c.is_control() || (c.is_whitespace() && c != ' ')) {
        let detail = format!(
            "must only contain printable UTF-8 characters; non-printable character found at index {index}"
        );
        found.invalid(path, warning, detail);
    }
}

fn validate_scale(scale: &Value, path: &str, found: &mut Findings) {
    let rules: [(&str, &[&str], &str); 3] = [
        ("specReplicasPath", &[".spec."], ".spec"),
        ("statusReplicasPath", &[".status."], ".status"),
        (
            "labelSelectorPath",
            &[".spec.", ".status."],
            "either .spec or .status",
        ),
    ];
    for (key, prefixes, place) in rules {
        let (at, value) = (format!("{path}.{key}"), text(&scale[key]));
        let is_absent = scale.is_null() || (key == "labelSelectorPath" && value.is_empty());
        if !is_absent
            && is_json_path(value, &at, found)
            && !prefixes.iter().any(|prefix| value.starts_with(prefix))
        {
            found.invalid(at, value, format!("should be a json path under {place}"));
        }
    }
}

/// Reports why it is not.
fn is_json_path(value: &str, path: &str, found: &mut Findings) -> bool {
    if value.is_empty() {
        found.required(path, "");
    } else if !value.starts_with('.') {
        found.invalid(path, value, "must be a simple json path starting with .");
    }
    value.starts_with('.')
}

fn validate_column(column: &Value, path: &str, found: &mut Findings) {
    let one_of = |words: &[&str]| format!("must be one of {}", words.join(","));
    if text(&column["name"]).is_empty() {
        found.required(format!("{path}.name"), "");
    }
    match text(&column["type"]) {
        "" => found.required(format!("{path}.type"), one_of(&COLUMN_TYPES)),
        known if COLUMN_TYPES.contains(&known) => {}
        other => found.invalid(format!("{path}.type"), other, one_of(&COLUMN_TYPES)),
    }
    let format = text(&column["format"]);
    if !format.is_empty() && !COLUMN_FORMATS.contains(&format) {
        found.invalid(format!("{path}.format"), format, one_of(&COLUMN_FORMATS));
    }
    is_json_path(
        text(&column["jsonPath"]),
        &format!("{path}.JSONPath"),
        found,
    );
}

fn validate_selectable(fields: &[Value], openapi: &Value, path: &str, found: &mut Findings) {
    let mut seen = BTreeSet::new();
    for (index, field) in fields.iter().enumerate() {
        let (at, json_path) = (
            format!("{path}[{index}].jsonPath"),
            text(&field["jsonPath"]),
        );
        match resolve(json_path, openapi) {
            _ if json_path.is_empty() => found.required(at, ""),
            Err(cause) => found.invalid(at, json_path, format!("is an invalid path: {cause}")),
            Ok(target) => {
                if json_path.split('.').nth(1) == Some("metadata") {
                    found.invalid(&at, json_path, "must not point to fields in metadata");
                }
                if !matches!(text(&target["type"]), "string" | "boolean" | "integer") {
                    let detail = "must point to a field of type string, boolean or integer. Enum string fields and strings with formats are allowed.";
                    found.invalid(&at, json_path, detail);
                }
                if !seen.insert(json_path) {
                    found.duplicate(at, json_path);
                }
            }
        }
    }
    if seen.len() > SELECTABLE_FIELDS_MAX {
        found.too_many(path, seen.len(), SELECTABLE_FIELDS_MAX);
    }
}

/// The schema of the field at `.spec.color`.
fn resolve<'a>(json_path: &str, mut openapi: &'a Value) -> Result<&'a Value, String> {
    let mut keys = json_path.split('.');
    if json_path.contains('[') {
        return Err("array notation is not allowed".to_owned());
    }
    if let Some(first) = keys.next().filter(|first| !first.is_empty()) {
        return Err(format!("expected [ or . but got: {first}"));
    }
    for key in keys {
        let child = match &openapi["properties"] {
            Value::Null => openapi.get("additionalProperties"),
            properties => properties.get(key),
        };
        openapi = child.ok_or("does not refer to a valid field")?;
    }
    Ok(openapi)
}
