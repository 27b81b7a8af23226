//! Validation of one device of a ResourceSlice: attributes, capacities, taints and counters.

use super::policy;
use crate::resources::checks::Findings;
use crate::resources::formats::{amount, indexed};
use crate::resources::resource::fields::{self, bounded, bounded_set};
use serde_json::Value;
use types::json::{entries, items};
use types::names;

const ATTRIBUTES_AND_CAPACITIES_MAX: usize = 32;
const ATTRIBUTE_MAX_BYTES: usize = 64;
const TAINTS_MAX: usize = 16;
const CONSUMED_SETS_MAX: usize = 2;
const COUNTERS_MAX: usize = 32;
const ATTRIBUTE_VALUES_MAX: usize = 48;
const LISTS: [&str; 4] = ["bools", "ints", "strings", "versions"];

pub(super) fn validate(device: &Value, path: &str, found: &mut Findings) {
    found.has_format(format!("{path}.name"), &device["name"], names::label);
    let count = entries(&device["attributes"]).count() + entries(&device["capacity"]).count();
    if count > ATTRIBUTES_AND_CAPACITIES_MAX {
        return found.invalid(path, count, format!("the total number of attributes and capacities must not exceed {ATTRIBUTES_AND_CAPACITIES_MAX}"));
    }
    let values = entries(&device["attributes"]).map(|(_, it)| count_values(it));
    let count: usize = values.sum();
    if count > ATTRIBUTE_VALUES_MAX {
        let why =
            format!("the total number of attribute values must not exceed {ATTRIBUTE_VALUES_MAX}");
        return found.invalid(path, count, why);
    }

    for (name, attribute) in entries(&device["attributes"]) {
        fields::attribute_name(name, &format!("{path}.attributes"), found);
        validate_attribute(attribute, &format!("{path}.attributes[{name}]"), found);
    }
    for (name, capacity) in entries(&device["capacity"]) {
        fields::attribute_name(name, &format!("{path}.capacity"), found);
        let (policy, at) = (
            &capacity["requestPolicy"],
            format!("{path}.capacity[{name}].requestPolicy"),
        );
        if device["allowMultipleAllocations"] == true {
            policy::validate(policy, &amount(&capacity["value"]), &at, found);
        } else if !policy.is_null() {
            found.forbidden(at, "allowMultipleAllocations must be true");
        }
    }
    for (at, taint) in bounded(device, path, "taints", TAINTS_MAX, found) {
        fields::taint(taint, &at, found);
    }
    for (at, set) in bounded_set(
        device,
        path,
        "consumesCounters",
        "counterSet",
        CONSUMED_SETS_MAX,
        found,
    ) {
        validate_counters(set, "counterSet", &at, found);
    }
    fields::binding_conditions(device, path, found);
}

/// A set of counters, whose name is in the field `name_key`.
pub(super) fn validate_counters(set: &Value, name_key: &str, path: &str, found: &mut Findings) {
    found.requires_format(format!("{path}.{name_key}"), &set[name_key], names::label);
    let at = format!("{path}.counters");
    match entries(&set["counters"]).count() {
        0 => found.required(at, ""),
        1..=COUNTERS_MAX => {
            entries(&set["counters"]).for_each(|(name, _)| found.all(&at, name, names::label(name)))
        }
        count => found.too_many(at, count, COUNTERS_MAX),
    }
}

pub(super) fn has_list_attribute(device: &Value) -> bool {
    entries(&device["attributes"]).any(|(_, it)| LISTS.iter().any(|key| !it[*key].is_null()))
}

/// An attribute that is no list counts as one.
fn count_values(attribute: &Value) -> usize {
    let listed = LISTS.iter().map(|key| items(&attribute[*key]).len());
    listed.sum::<usize>().max(1)
}

fn validate_attribute(attribute: &Value, path: &str, found: &mut Findings) {
    for key in LISTS {
        if attribute[key].as_array().is_some_and(Vec::is_empty) {
            let why = "must not be empty if specified";
            found.invalid(format!("{path}.{key}"), attribute[key].clone(), why);
        }
    }

    for key in ["string", "version"] {
        let single = (format!("{path}.{key}"), &attribute[key]);
        let listed = indexed(&attribute[format!("{key}s")], format!("{path}.{key}s"));
        for (at, value) in listed.chain([single]) {
            let is_malformed = |version: &str| semver::Version::parse(version).is_err();
            if key == "version" && value.as_str().is_some_and(is_malformed) {
                found.invalid(&at, value.clone(), fields::NOT_A_VERSION);
            }
            found.at_most_bytes(at, value, ATTRIBUTE_MAX_BYTES);
        }
    }

    let why = "exactly one value must be specified";
    match entries(attribute).filter(|(_, it)| !it.is_null()).count() {
        1 => {}
        0 => found.invalid(path, "", why),
        _ => found.invalid(path, attribute.clone(), why),
    }
}
