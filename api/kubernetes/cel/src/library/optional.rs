//! Optional values. `or` and `orValue` are only declared here; the interpreter runs them, because they are lazy.

use crate::budget::Budget;
use crate::error::{Error, failed};
use crate::value::{Outcome, Value};

pub(super) const SIGNATURES: &[&str] = &[
    "optional.of optional.ofNonZeroValue(A) -> optional<A>",
    "optional.none() -> optional<A>",
    "hasValue(self optional<A>) -> bool",
    "value(self optional<A>) -> A",
    "or(self optional<A>, optional<A>) -> optional<A>",
    "orValue(self optional<A>, A) -> A",
    "first last(self list<A>) -> optional<A>",
    "optional.unwrap(list<optional<A>>) -> list<A>",
    "unwrapOpt(self list<optional<A>>) -> list<A>",
];

/// 0001-01-01T00:00:00Z, which is Go's zero time.
const FIRST_SECOND: i64 = -62_135_596_800;

pub(super) fn call<'a>(name: &str, arguments: &[Value<'a>], budget: &mut Budget) -> Outcome<'a> {
    use Value::*;
    Ok(match (name, arguments) {
        ("optional.none", []) => Optional(None),
        ("optional.ofNonZeroValue", [value]) if is_zero(value) => Optional(None),
        ("optional.of" | "optional.ofNonZeroValue", [value]) => {
            Value::optional(Some(value.clone()))
        }
        ("hasValue", [Optional(value)]) => Bool(value.is_some()),
        ("value", [Optional(Some(value))]) => Value::clone(value),
        ("value", [Optional(None)]) => return Err(failed("optional.none() dereference")),
        ("first" | "last", [List(list)]) if list.is_empty() => Optional(None),
        ("first", [List(list)]) => Value::optional(Some(list.get(0, budget)?)),
        ("last", [List(list)]) => Value::optional(Some(list.get(list.len() - 1, budget)?)),
        ("optional.unwrap" | "unwrapOpt", [List(list)]) => {
            let mut values = Vec::new();
            for element in list.to_vec(budget)? {
                let Optional(value) = element else {
                    return Err(Error::NoOverload);
                };
                values.extend(value.as_deref().cloned());
            }
            Value::list(values)
        }
        _ => return Err(Error::NoOverload),
    })
}

fn is_zero(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) | Value::Duration(0) => true,
        Value::Timestamp(time) => {
            time.timestamp() == FIRST_SECOND && time.timestamp_subsec_nanos() == 0
        }
        Value::String(text) => text.is_empty(),
        Value::Bytes(bytes) => bytes.is_empty(),
        Value::List(list) => list.is_empty(),
        Value::Map(map) => map.is_empty(),
        other => other.whole_number() == Some(0),
    }
}
