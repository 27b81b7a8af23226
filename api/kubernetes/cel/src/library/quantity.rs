//! Kubernetes' quantity library.

use crate::budget::{Budget, UNIT};
use crate::error::{Error, failed};
use crate::value::{Outcome, Value};
use std::sync::LazyLock;
use types::quantity::Quantity;

pub(super) const SIGNATURES: &[&str] = &[
    "quantity(string) -> kubernetes.Quantity",
    "isQuantity(string) -> bool",
    "sign(kubernetes.Quantity) -> int",
    "sign asInteger(self kubernetes.Quantity) -> int",
    "isInteger(self kubernetes.Quantity) -> bool",
    "asApproximateFloat(self kubernetes.Quantity) -> double",
    "isGreaterThan isLessThan(self T, T) -> bool for kubernetes.Quantity",
    "compareTo(self T, T) -> int for kubernetes.Quantity",
    "add sub(self kubernetes.Quantity, T) -> kubernetes.Quantity for kubernetes.Quantity int",
];

/// The largest magnitude that `Quantity` parses. Its arithmetic saturates not far beyond.
static RANGE: LazyLock<[Quantity; 2]> = LazyLock::new(|| {
    ["-1e29", "1e29"].map(|text| Quantity::parse(text).expect("the bounds are quantities"))
});

pub(super) fn call<'a>(name: &str, arguments: &[Value<'a>], budget: &mut Budget) -> Outcome<'a> {
    use Value::{Bool, Double, Int};
    let (quantity, other) = match arguments {
        [Value::String(text)] if matches!(name, "quantity" | "isQuantity") => {
            budget.charge(UNIT + text.len())?;
            return match Quantity::parse(text) {
                parsed if name == "isQuantity" => Ok(Bool(parsed.is_ok())),
                Ok(quantity) => Ok(Value::Quantity(quantity.into())),
                Err(error) => Err(failed(error.to_string())),
            };
        }
        [Value::Quantity(a)] => (&**a, None),
        [Value::Quantity(a), Value::Quantity(b)] => (&**a, Some(Quantity::clone(b))),
        [Value::Quantity(a), Int(b)] => (&**a, Some(Quantity::units(*b))),
        _ => return Err(Error::NoOverload),
    };
    let is_integer = || Quantity::units(quantity.value()) == *quantity;
    Ok(match (name, other) {
        ("sign", None) => Int(quantity.sign().into()),
        ("isInteger", None) => Bool(is_integer()),
        ("asInteger", None) if is_integer() => Int(quantity.value()),
        ("asInteger", None) => return Err(failed("cannot convert value to integer")),
        ("asApproximateFloat", None) => Double(approximate(quantity)),
        ("isGreaterThan", Some(other)) => Bool(*quantity > other),
        ("isLessThan", Some(other)) => Bool(*quantity < other),
        ("compareTo", Some(other)) => Int(quantity.cmp(&other) as i64),
        ("add", Some(other)) => in_range(quantity.add(&other))?,
        ("sub", Some(other)) => in_range(quantity.sub(&other))?,
        _ => return Err(Error::NoOverload),
    })
}

fn in_range<'a>(quantity: Quantity) -> Outcome<'a> {
    if quantity < RANGE[0] || quantity > RANGE[1] {
        return Err(failed("quantity overflow"));
    }
    Ok(Value::Quantity(quantity.into()))
}

/// A sum is printed like its first term, so this makes the quantity print with an exponent, which `f64` parses.
fn approximate(quantity: &Quantity) -> f64 {
    let offset = Quantity::parse(if quantity.sign() < 0 { "1e0" } else { "-1e0" });
    let exponential = offset.map(|offset| offset.sub(&offset.sub(quantity)));
    let parsed = exponential.map(|quantity| quantity.to_string().parse().ok());
    parsed.ok().flatten().unwrap_or(f64::NAN)
}
