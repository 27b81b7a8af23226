//! Validation of a request policy, which says how much of a shared device's capacity one request may take.

use crate::resources::checks::{Findings, NOT_NEGATIVE};
use crate::resources::formats::{ABOVE_ZERO, amount};
use crate::resources::resource::fields::bounded_set;
use serde_json::Value;
use types::json::items;
use types::quantity::Quantity;

const VALID_VALUES_MAX: usize = 10;

/// A policy's `validRange`, with its default.
struct Range {
    default: Quantity,
    min: Quantity,
    max: Option<Quantity>,
    step: Option<Quantity>,
}

pub(super) fn validate(policy: &Value, capacity: &Quantity, path: &str, found: &mut Findings) {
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
        let why = format!("required when {key} is defined");
        return found.required(format!("{path}.default"), why);
    };

    let at = format!("{path}.{key}");
    if key == "validValues" {
        validate_values(policy, &default, capacity, path, found);
    } else if let Some(range) = Range::of(policy) {
        range.validate(capacity, &at, found);
    } else {
        found.required(format!("{at}.min"), "required when validRange is defined");
    }
}

/// The rules that release 0.6 lacks. That release rounds a fractional range to whole numbers before it checks the steps.
pub fn validate_added(policy: &Value, path: &str, found: &mut Findings) {
    let (Some(range), path) = (Range::of(policy), format!("{path}.validRange")) else {
        return;
    };

    let (is_fractional, mut is_representable) = (range.is_fractional(), true);
    for (key, value) in range.values() {
        let why = if is_fractional && Quantity::milli(value.milli_value()) != *value {
            "value cannot be represented as a milli value"
        } else if is_fractional || range.step.as_ref().is_none_or(|it| it.sign() <= 0) {
            continue;
        } else if value.sign() < 0 {
            NOT_NEGATIVE
        } else if *value > Quantity::units(i64::MAX) {
            "must not be larger than 9223372036854775807"
        } else {
            continue;
        };
        found.invalid(format!("{path}.{key}"), value.to_string(), why);
        is_representable = false;
    }

    if is_fractional && is_representable {
        range.validate_steps(&path, found);
    }
}

/// Whether release 0.6 may refuse a valid policy. Its rounding accepts any range whose step is at most 1.
pub fn needs_fractional_steps(policy: &Value) -> bool {
    Range::of(policy).is_some_and(|it| it.is_fractional() && it.step > Some(Quantity::units(1)))
}

fn validate_values(
    policy: &Value,
    default: &Quantity,
    capacity: &Quantity,
    path: &str,
    found: &mut Findings,
) {
    let (key, mut previous) = ("validValues", None);
    for (at, value) in bounded_set(policy, path, key, "", VALID_VALUES_MAX, found) {
        if previous.is_some_and(|previous| previous > amount(value)) {
            let why = "values must be sorted in ascending order";
            found.invalid(&at, value.clone(), why);
        }
        if amount(value) > *capacity {
            let why = format!("option is larger than capacity value: {capacity}");
            found.invalid(at, value.clone(), why);
        }
        previous = Some(amount(value));
    }

    if !items(&policy[key]).iter().any(|it| amount(it) == *default) {
        let why = "default value is not valid according to the requestPolicy";
        found.invalid(format!("{path}.{key}"), default.to_string(), why);
    }
}

impl Range {
    /// None unless the policy has a default and a range with a minimum.
    fn of(policy: &Value) -> Option<Self> {
        let [min, max, step] =
            ["min", "max", "step"].map(|key| Quantity::from_json(&policy["validRange"][key]));
        Some(Self {
            default: Quantity::from_json(&policy["default"])?,
            min: min?,
            max,
            step,
        })
    }

    fn values(&self) -> impl Iterator<Item = (&'static str, &Quantity)> {
        let optional = [("max", &self.max), ("step", &self.step)].into_iter();
        let optional = optional.filter_map(|(key, value)| Some((key, value.as_ref()?)));
        let required = [("default", &self.default), ("min", &self.min)];
        required.into_iter().chain(optional)
    }

    fn is_fractional(&self) -> bool {
        let unit = Quantity::units(1).nanos();
        self.values().any(|(_, it)| it.nanos() % unit != 0)
    }

    fn validate(&self, capacity: &Quantity, path: &str, found: &mut Findings) {
        let Self { default, min, .. } = self;
        let mut refuse = |key: &str, value: &Quantity, why: String| {
            found.invalid(format!("{path}.{key}"), value.to_string(), why);
        };
        let too_large = |what: &str| format!("{what} is larger than capacity value: {capacity}");

        if min > capacity {
            refuse("min", min, too_large("min"));
        }
        if default < min {
            refuse(
                "default",
                default,
                format!("default is less than min: {min}"),
            );
        }

        if let Some(max) = &self.max {
            if min > max {
                refuse("max", min, format!("min is larger than max: {max}"));
            }
            if max > capacity {
                refuse("max", max, too_large("max"));
            }
            if default > max {
                refuse(
                    "default",
                    default,
                    format!("default is more than max: {max}"),
                );
            }
        }

        match &self.step {
            Some(step) if step.sign() <= 0 => refuse("step", step, ABOVE_ZERO.to_owned()),
            Some(step) if min.add(step) > *capacity => {
                refuse(
                    "step",
                    step,
                    too_large(&format!("one step {}", min.add(step))),
                );
            }
            _ => {}
        }
        if !self.is_fractional() {
            self.validate_steps(path, found);
        }
    }

    fn validate_steps(&self, path: &str, found: &mut Findings) {
        let (min, Some(step)) = (&self.min, &self.step) else {
            return;
        };
        for value in [&self.default].into_iter().chain(&self.max) {
            if value.next_step(min, step).is_some_and(|it| it != *value) {
                let why = format!("value is not a multiple of a given step ({step}) from ({min})");
                found.invalid(format!("{path}.step"), value.to_string(), why);
            }
        }
    }
}
