//! Validation of the fields that several device kinds have: names, selectors, opaque configuration and binding conditions.

use crate::resources::checks::{Findings, NOT_NEGATIVE};
use crate::resources::formats::{Indexed, amount, indexed};
use serde_json::{Value, json};
use types::json::{entries, items, text};
use types::names;

pub(super) const CONFIGS_MAX: usize = 32;
pub(super) const TAINT_EFFECTS: &[&str] = &["NoExecute", "NoSchedule", "None"];
pub const NOT_A_VERSION: &str =
    "must be a string compatible with semver.org spec 2.0.0, with at most 18 digits in numbers";
const SELECTORS_MAX: usize = 32;
const EXPRESSION_MAX_BYTES: usize = 10 << 10;
const OPAQUE_MAX_BYTES: usize = 10 << 10;
const POOL_NAME_MAX: usize = 253;
const IDENTIFIER_MAX: usize = 32;
const BINDING_CONDITIONS_MAX: usize = 4;

/// The items of the list `object[key]` with their paths. A list of more than `max` items is refused, and yields none.
pub(super) fn bounded<'a>(
    object: &'a Value,
    path: &str,
    key: &str,
    max: usize,
    found: &mut Findings,
) -> Indexed<'a> {
    let (count, at) = (items(&object[key]).len(), format!("{path}.{key}"));
    if count > max {
        found.too_many(&at, count, max);
        return indexed(&Value::Null, at);
    }
    indexed(&object[key], at)
}

/// [`bounded`] for a list whose items must differ in the field `id`, or are strings that must differ if `id` is empty.
pub(super) fn bounded_set<'a>(
    object: &'a Value,
    path: &str,
    key: &str,
    id: &str,
    max: usize,
    found: &mut Findings,
) -> Indexed<'a> {
    let list = items(&object[key]);
    if list.len() <= max {
        found.distinct(
            &format!("{path}.{key}"),
            "",
            list.iter()
                .map(|item| if id.is_empty() { item } else { &item[id] }),
        );
    }
    bounded(object, path, key, max, found)
}

pub(super) fn selectors(object: &Value, path: &str, found: &mut Findings) {
    for (at, selector) in bounded(object, path, "selectors", SELECTORS_MAX, found) {
        let (expression, path) = (
            text(&selector["cel"]["expression"]),
            format!("{at}.cel.expression"),
        );
        if selector["cel"].is_null() {
            found.required(format!("{at}.cel"), "");
        } else if expression.len() > EXPRESSION_MAX_BYTES {
            found.too_long(path, EXPRESSION_MAX_BYTES);
        } else {
            found.extend(cel::device::check_selector(expression, &path));
        }
    }
}

/// An item of a `config` list.
pub(super) fn configuration(config: &Value, path: &str, found: &mut Findings) {
    let opaque = &config["opaque"];
    if opaque.is_null() {
        return found.required(format!("{path}.opaque"), "");
    }
    found.driver_name(format!("{path}.opaque.driver"), &opaque["driver"]);
    opaque_data(
        &opaque["parameters"],
        format!("{path}.opaque.parameters"),
        found,
    );
}

pub(super) fn opaque_data(data: &Value, path: String, found: &mut Findings) {
    match data {
        Value::Null => found.required(path, ""),
        _ if data.to_string().len() > OPAQUE_MAX_BYTES => found.too_long(path, OPAQUE_MAX_BYTES),
        Value::Object(_) => {}
        _ => found.invalid(path, "<value omitted>", "must be a valid JSON object"),
    }
}

/// Subdomains, separated by slashes.
pub(super) fn pool_name(name: &Value, path: String, found: &mut Findings) {
    match text(name) {
        "" => found.required(path, ""),
        name if name.len() > POOL_NAME_MAX => found.too_long(path, POOL_NAME_MAX),
        name => name
            .split('/')
            .for_each(|part| found.all(&path, part, names::subdomain(part))),
    }
}

/// The name of an attribute or a capacity: a C identifier, with an optional domain before it.
pub(super) fn attribute_name(name: &str, path: &str, found: &mut Findings) {
    let identifier = match name.split_once('/') {
        Some((_, rest)) if rest.contains('/') => {
            return found.invalid(path, name, "must not contain more than one slash");
        }
        Some(("", _)) => return found.invalid(path, "", "the domain must not be empty"),
        Some((_, "")) => return found.invalid(path, "", "the name must not be empty"),
        Some((domain, identifier)) => {
            found.driver_name(path, &json!(domain));
            identifier
        }
        None => name,
    };
    if identifier.len() > IDENTIFIER_MAX {
        found.too_long(path, IDENTIFIER_MAX);
    }
    let is_word = identifier
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    if !is_word || !identifier.starts_with(|first: char| !first.is_ascii_digit()) {
        found.invalid(
            path,
            identifier,
            "a valid C identifier must start with alphabetic character or '_', followed by a string of alphanumeric characters or '_' \
             (e.g. 'my_name',  or 'MY_NAME',  or 'MyName', regex used for validation is '[A-Za-z_][A-Za-z0-9_]*')",
        );
    }
}

/// Quantities by the names of a device's capacities.
pub fn capacities(amounts: &Value, path: &str, found: &mut Findings) {
    for (name, value) in entries(amounts) {
        attribute_name(name, path, found);
        not_negative(value, format!("{path}[{name}]"), found);
    }
}

pub fn not_negative(quantity: &Value, path: String, found: &mut Findings) {
    if amount(quantity).sign() < 0 {
        found.invalid(path, quantity.clone(), NOT_NEGATIVE);
    }
}

/// The node selector of a slice or a device has one term, because an allocation joins those of its devices.
pub fn single_term(holder: &Value, path: &str, found: &mut Findings) {
    let terms = &holder["nodeSelector"]["nodeSelectorTerms"];
    if items(terms).len() > 1 {
        found.invalid(
            format!("{path}.nodeSelector.nodeSelectorTerms"),
            terms.clone(),
            "must have exactly one node selector term",
        );
    }
}

pub(super) fn binding_conditions(device: &Value, path: &str, found: &mut Findings) {
    let (success, failure) = ("bindingConditions", "bindingFailureConditions");
    for (key, other) in [(success, failure), (failure, success)] {
        for (at, name) in bounded_set(device, path, key, "", BINDING_CONDITIONS_MAX, found) {
            found.has_format(&at, name, names::qualified_name);
            if key == failure && items(&device[success]).contains(name) {
                found.invalid(
                    at,
                    name.clone(),
                    format!("{failure} must not overlap with {success}"),
                );
            }
        }
        if items(&device[key]).is_empty() && !items(&device[other]).is_empty() {
            found.invalid(
                format!("{path}.{key}"),
                Value::Null,
                format!("{key} are required to use {other}"),
            );
        }
    }
}

pub(super) fn taint(taint: &Value, at: &str, found: &mut Findings) {
    found.has_format(format!("{at}.key"), &taint["key"], names::qualified_name);
    found.has_format(format!("{at}.value"), &taint["value"], names::label_value);
    found.one_of(format!("{at}.effect"), &taint["effect"], TAINT_EFFECTS);
}
