//! `int()`, `string()`, `timestamp()` and the other conversions, and `type()`.

use crate::budget::{Budget, UNIT};
use crate::compare::double;
use crate::error::{Error, failed};
use crate::time;
use crate::value::{Outcome, Value};
use chrono::DateTime;

pub(super) const SIGNATURES: &[&str] = &[
    "int(T) -> int for int uint double string timestamp duration",
    "uint(T) -> uint for int uint double string",
    "double(T) -> double for int uint double string",
    "bool(T) -> bool for bool string",
    "string(T) -> string for bool int uint double string bytes timestamp duration net.IP net.CIDR",
    "bytes(T) -> bytes for bytes string",
    "timestamp(T) -> timestamp for timestamp string int",
    "duration(T) -> duration for duration string int",
    "dyn(A) -> dyn",
    "type(A) -> type",
];

pub(super) fn call<'a>(name: &str, arguments: &[Value<'a>], budget: &mut Budget) -> Outcome<'a> {
    use Value::*;
    let [value] = arguments else {
        return Err(Error::NoOverload);
    };
    Ok(match (name, value) {
        ("type", _) => Type(value.type_name()),
        ("dyn", _)
        | ("bool", Bool(_))
        | ("string", String(_))
        | ("bytes", Bytes(_))
        | ("timestamp", Timestamp(_))
        | ("duration", Duration(_)) => value.clone(),
        (_, String(text)) => {
            budget.charge(text.len())?;
            let parsed = from_string(name, text);
            parsed
                .ok_or_else(|| failed(format!("type conversion error from 'string' to '{name}'")))?
        }
        ("string", _) => Value::string(to_string(value, budget)?),
        ("double", _) => Double(double(value)?),
        ("int", Timestamp(time)) => Int(time.timestamp()),
        ("int", Duration(nanos)) => Int(*nanos),
        ("int", _) => Int(truncated(value, "integer overflow")?),
        ("uint", _) => Uint(truncated(value, "unsigned integer overflow")?),
        ("duration", Int(nanos)) => Duration(*nanos),
        ("timestamp", Int(seconds)) => {
            let time = DateTime::from_timestamp(*seconds, 0).and_then(time::in_range);
            Timestamp(time.ok_or_else(|| failed("timestamp overflow"))?)
        }
        _ => return Err(Error::NoOverload),
    })
}

fn from_string<'a>(name: &str, text: &str) -> Option<Value<'a>> {
    match (name, text) {
        ("int", _) => text.parse().ok().map(Value::Int),
        ("uint", _) => text.parse().ok().map(Value::Uint),
        ("double", _) => text.parse().ok().map(Value::Double),
        ("bool", "1" | "t" | "T" | "true" | "True" | "TRUE") => Some(Value::Bool(true)),
        ("bool", "0" | "f" | "F" | "false" | "False" | "FALSE") => Some(Value::Bool(false)),
        ("bytes", _) => Some(Value::Bytes(text.as_bytes().into())),
        ("timestamp", _) => time::parse_timestamp(text).map(Value::Timestamp),
        ("duration", _) => time::parse_duration(text).map(Value::Duration),
        _ => None,
    }
}

fn truncated<T: TryFrom<i128>>(number: &Value, overflow: &str) -> Result<T, Error> {
    let whole = match number {
        Value::Double(number) => Value::Double(number.trunc()).whole_number(),
        Value::Int(_) | Value::Uint(_) => number.whole_number(),
        _ => return Err(Error::NoOverload),
    };
    let fitting = whole.and_then(|whole| T::try_from(whole).ok());
    fitting.ok_or_else(|| failed(overflow))
}

pub(super) fn to_string(value: &Value, budget: &mut Budget) -> Result<String, Error> {
    budget.charge(UNIT + value.text_bytes())?;
    Ok(match value {
        Value::Bool(_) | Value::Int(_) | Value::Uint(_) | Value::String(_) => value.describe(),
        Value::Double(number) => shortest(*number),
        Value::Bytes(bytes) => String::from_utf8(bytes.to_vec())
            .map_err(|_| failed("invalid UTF-8 in bytes, cannot convert to string"))?,
        Value::Timestamp(time) => time::format_timestamp(time),
        Value::Duration(nanos) => time::format_duration(*nanos),
        Value::Ip(address) => address.to_string(),
        Value::Cidr(network) => network.to_string(),
        _ => return Err(Error::NoOverload),
    })
}

/// Go's `%g`.
fn shortest(number: f64) -> String {
    if number.is_infinite() {
        return if number > 0.0 { "+Inf" } else { "-Inf" }.to_owned();
    }
    if number == 0.0 || (1e-4..1e6).contains(&number.abs()) {
        return number.to_string();
    }
    with_signed_exponent(&format!("{number:e}"))
}

/// `1e6` as `1e+06`.
pub(super) fn with_signed_exponent(text: &str) -> String {
    match text.split_once('e') {
        Some((mantissa, exponent)) => {
            format!("{mantissa}e{:+03}", exponent.parse::<i32>().unwrap_or(0))
        }
        None => text.to_owned(),
    }
}
