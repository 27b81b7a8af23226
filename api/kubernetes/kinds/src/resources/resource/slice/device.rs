//! Validation of one device of a ResourceSlice: attributes, capacities, taints and counters.

use crate::resources::checks::Findings;
use crate::resources::formats::{ABOVE_ZERO, amount};
use crate::resources::resource::fields::{self, bounded, bounded_set};
use serde_json::Value;
use types::json::{entries, items, text};
use types::names;
use types::quantity::Quantity;

const ATTRIBUTES_AND_CAPACITIES_MAX: usize = 32;
const ATTRIBUTE_MAX_BYTES: usize = 64;
const TAINTS_MAX: usize = 16;
const CONSUMED_SETS_MAX: usize = 2;
const COUNTERS_MAX: usize = 32;
const VALID_VALUES_MAX: usize = 10;

pub(super) fn validate(device: &Value, path: &str, found: &mut Findings) {
    found.has_format(format!("{path}.name"), &device["name"], names::label);
    let count = entries(&device["attributes"]).count() + entries(&device["capacity"]).count();
    if count > ATTRIBUTES_AND_CAPACITIES_MAX {
        return found.invalid(path, count, format!("the total number of attributes and capacities must not exceed {ATTRIBUTES_AND_CAPACITIES_MAX}"));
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
            validate_policy(policy, &amount(&capacity["value"]), &at, found);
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

fn validate_attribute(attribute: &Value, path: &str, found: &mut Findings) {
    for key in ["string", "version"] {
        found.at_most_bytes(
            format!("{path}.{key}"),
            &attribute[key],
            ATTRIBUTE_MAX_BYTES,
        );
    }
    if attribute["version"]
        .as_str()
        .is_some_and(|version| semver::Version::parse(version).is_err())
    {
        found.invalid(
            format!("{path}.version"),
            text(&attribute["version"]),
            "must be a string compatible with semver.org spec 2.0.0",
        );
    }
    match entries(attribute)
        .filter(|(_, value)| !value.is_null())
        .count()
    {
        1 => {}
        0 => found.invalid(path, "", "exactly one value must be specified"),
        _ => found.invalid(
            path,
            attribute.clone(),
            "exactly one value must be specified",
        ),
    }
}

/// How much of a shared device's `capacity` one request may take.
fn validate_policy(policy: &Value, capacity: &Quantity, path: &str, found: &mut Findings) {
    let key = match (
        items(&policy["validValues"]).is_empty(),
        policy["validRange"].is_null(),
    ) {
        (true, true) => return,
        (false, true) => "validValues",
        (true, false) => "validRange",
        (false, false) => {
            return found.forbidden(path, r#"exactly one policy can be specified, cannot specify "validValues" and "validRange" at the same time"#);
        }
    };
    let Some(default) = Quantity::from_json(&policy["default"]) else {
        return found.required(
            format!("{path}.default"),
            format!("required when {key} is defined"),
        );
    };
    if key == "validRange" {
        return validate_range(
            &policy[key],
            &default,
            capacity,
            &format!("{path}.{key}"),
            found,
        );
    }
    let mut previous = None;
    for (at, value) in bounded_set(policy, path, key, "", VALID_VALUES_MAX, found) {
        if previous
            .replace(amount(value))
            .is_some_and(|previous| previous > amount(value))
        {
            found.invalid(
                &at,
                value.clone(),
                "values must be sorted in ascending order",
            );
        }
        if amount(value) > *capacity {
            found.invalid(
                at,
                value.clone(),
                format!("option is larger than capacity value: {capacity}"),
            );
        }
    }
    if !items(&policy[key])
        .iter()
        .any(|value| amount(value) == default)
    {
        found.invalid(
            format!("{path}.{key}"),
            default.to_string(),
            "default value is not valid according to the requestPolicy",
        );
    }
}

fn validate_range(
    range: &Value,
    default: &Quantity,
    capacity: &Quantity,
    path: &str,
    found: &mut Findings,
) {
    let [Some(min), max, step] = ["min", "max", "step"].map(|key| Quantity::from_json(&range[key]))
    else {
        return found.required(format!("{path}.min"), "required when validRange is defined");
    };
    let mut check = |is_wrong: bool, key: &str, value: &Quantity, why: String| {
        if is_wrong {
            found.invalid(format!("{path}.{key}"), value.to_string(), why);
        }
    };
    check(
        min > *capacity,
        "min",
        &min,
        format!("min is larger than capacity value: {capacity}"),
    );
    check(
        *default < min,
        "min",
        default,
        format!("default is less than min: {min}"),
    );
    if let Some(max) = &max {
        check(
            min > *max,
            "max",
            &min,
            format!("min is larger than max: {max}"),
        );
        check(
            max > capacity,
            "max",
            max,
            format!("max is larger than capacity value: {capacity}"),
        );
        check(
            default > max,
            "max",
            default,
            format!("default is more than max: {max}"),
        );
    }
    let Some(step) = step else {
        return;
    };
    if step.sign() <= 0 {
        return check(true, "step", &step, ABOVE_ZERO.to_owned());
    }
    let second = min.add(&step);
    check(
        second > *capacity,
        "step",
        &step,
        format!("one step {second} is larger than capacity value: {capacity}"),
    );
    for value in max.iter().chain([default]) {
        let is_between_steps = value.sub(&min).value().checked_rem(step.value()) != Some(0);
        check(
            is_between_steps,
            "step",
            value,
            format!("value is not a multiple of a given step ({step}) from ({min})"),
        );
    }
}
