//! The value validations of numbers: the format's range, bounds and `multipleOf`. Integers are compared exactly.

use super::node::Constraints;
use serde_json::Number;
use std::cmp::Ordering;

/// The relative error that a quotient may have and still count as an integer, as in Kubernetes.
const TOLERANCE: f64 = 1e-9;

/// False if the number does not fit the type and format.
pub(super) fn is_in_range(number: &Number, type_: &str, format: &str) -> bool {
    match (type_, format) {
        ("integer", "int32") => number
            .as_i64()
            .is_some_and(|whole| i32::try_from(whole).is_ok()),
        ("integer", _) => number.is_i64(),
        ("number", "float") => float(number).abs() <= f64::from(f32::MAX),
        _ => true,
    }
}

/// What the number should be and is not: `less than 10`.
pub(super) fn violations(constraints: &Constraints, number: &Number) -> Vec<String> {
    // Kubernetes prints a bound in the type of the value that it is compared with.
    let shown = |bound: &Number| {
        if number.is_i64() {
            go_number(bound)
        } else {
            go_float(float(bound))
        }
    };
    let mut found = Vec::new();
    if let Some(factor) = &constraints.multiple_of
        && !is_multiple(number, factor)
    {
        found.push(format!("a multiple of {}", shown(factor)));
    }
    let bounds = [
        (&constraints.minimum, Ordering::Less, "greater"),
        (&constraints.maximum, Ordering::Greater, "less"),
    ];
    for (bound, beyond, word) in bounds {
        let Some((bound, is_exclusive)) = bound else {
            continue;
        };
        let order = compare(number, bound);
        if order == beyond || (*is_exclusive && order == Ordering::Equal) {
            let or_equal = if *is_exclusive { "" } else { " or equal to" };
            found.push(format!("{word} than{or_equal} {}", shown(bound)));
        }
    }
    found
}

/// A number as Go's `%v` prints it.
pub fn go_number(number: &Number) -> String {
    if number.is_f64() {
        go_float(float(number))
    } else {
        number.to_string()
    }
}

fn go_float(number: f64) -> String {
    let scientific = format!("{number:e}");
    let (digits, exponent) = scientific.split_once('e').unwrap_or((&scientific, "0"));
    match exponent.parse::<i32>().unwrap_or_default() {
        -4..6 => number.to_string(),
        exponent => format!("{digits}e{exponent:+03}"),
    }
}

fn compare(left: &Number, right: &Number) -> Ordering {
    match (left.as_i64(), right.as_i64()) {
        (Some(left), Some(right)) => left.cmp(&right),
        _ => float(left).total_cmp(&float(right)),
    }
}

fn is_multiple(number: &Number, factor: &Number) -> bool {
    match (number.as_i64(), factor.as_i64()) {
        _ if float(factor) <= 0.0 => false,
        (Some(number), Some(factor)) => number % factor == 0,
        _ => {
            let quotient = float(number) / float(factor);
            (quotient - quotient.round()).abs() <= TOLERANCE * quotient.abs()
        }
    }
}

fn float(number: &Number) -> f64 {
    number.as_f64().unwrap_or_default()
}
