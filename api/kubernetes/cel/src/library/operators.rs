//! Arithmetic, comparison, `in` and `size`. The logical operators and indexing are only declared here; the interpreter runs them.

use crate::budget::Budget;
use crate::compare::{compare, concatenate, contains, equal};
use crate::error::{Error, failed};
use crate::time::in_range;
use crate::value::{Outcome, Value};
use chrono::{DateTime, TimeDelta, Utc};
use std::cmp::Ordering;

pub(super) const SIGNATURES: &[&str] = &[
    "_&&_ _||_(bool, bool) -> bool",
    "!_(bool) -> bool",
    "_?_:_(bool, A, A) -> A",
    "_[_](list<A>, int) -> A",
    "_[_](map<A,B>, A) -> B",
    "_[?_](list<A>, int) -> optional<A>",
    "_[?_](map<A,B>, A) -> optional<B>",
    "_[_] _[?_](optional<list<A>>, int) -> optional<A>",
    "_[_] _[?_](optional<map<A,B>>, A) -> optional<B>",
    "_==_ _!=_(A, A) -> bool",
    "_<_ _<=_ _>_ _>=_(T, T) -> bool for bool string bytes timestamp duration",
    "_<_ _<=_ _>_ _>=_(int, T) -> bool for int uint double",
    "_<_ _<=_ _>_ _>=_(uint, T) -> bool for int uint double",
    "_<_ _<=_ _>_ _>=_(double, T) -> bool for int uint double",
    "_+_ _-_ _*_ _/_(T, T) -> T for int uint double",
    "_%_(T, T) -> T for int uint",
    "-_(T) -> T for int double",
    "_+_(T, T) -> T for string bytes",
    "_+_(list<A>, list<A>) -> list<A>",
    "_+_ _-_(T, duration) -> T for timestamp duration",
    "_+_(duration, timestamp) -> timestamp",
    "_-_(timestamp, timestamp) -> duration",
    "@in(A, list<A>) -> bool",
    "@in(A, map<A,B>) -> bool",
    "size(T) -> int for string bytes",
    "size(self T) -> int for string bytes",
    "size(list<A>) -> int",
    "size(self list<A>) -> int",
    "size(map<A,B>) -> int",
    "size(self map<A,B>) -> int",
];

pub(super) fn call<'a>(name: &str, arguments: &[Value<'a>], budget: &mut Budget) -> Outcome<'a> {
    use Value::*;
    Ok(match (name, arguments) {
        ("_==_", [a, b]) => Bool(equal(a, b, budget)?),
        ("_!=_", [a, b]) => Bool(!equal(a, b, budget)?),
        ("_<_", [a, b]) => Bool(compare(a, b, budget)?.is_some_and(Ordering::is_lt)),
        ("_<=_", [a, b]) => Bool(compare(a, b, budget)?.is_some_and(Ordering::is_le)),
        ("_>_", [a, b]) => Bool(compare(a, b, budget)?.is_some_and(Ordering::is_gt)),
        ("_>=_", [a, b]) => Bool(compare(a, b, budget)?.is_some_and(Ordering::is_ge)),
        ("!_", [Bool(value)]) => Bool(!value),
        ("@in", [wanted, List(list)]) => Bool(contains(list, wanted, budget)?),
        ("@in", [key, Map(map)]) => Bool(map.get(key, budget)?.is_some()),
        ("size", [String(text)]) => {
            budget.charge_scan(text.len())?;
            Int(text.chars().count() as i64)
        }
        ("size", [Bytes(bytes)]) => Int(bytes.len() as i64),
        ("size", [List(list)]) => Int(list.len() as i64),
        ("size", [Map(map)]) => Int(map.len() as i64),
        ("-_", [Int(number)]) => Int(number.checked_neg().ok_or_else(overflow)?),
        ("-_", [Double(number)]) => Double(-number),
        ("_+_", [String(a), String(b)]) => {
            budget.charge(a.len() + b.len())?;
            Value::string([&**a, &**b].concat())
        }
        ("_+_", [Bytes(a), Bytes(b)]) => {
            budget.charge(a.len() + b.len())?;
            Bytes([&**a, &**b].concat().into())
        }
        ("_+_", [List(a), List(b)]) => concatenate(a, b, budget)?,
        (_, [a, b]) => arithmetic(name, a, b)?,
        _ => return Err(Error::NoOverload),
    })
}

pub(super) fn arithmetic<'a>(name: &str, a: &Value, b: &Value) -> Outcome<'a> {
    use Value::*;
    Ok(match (name, a, b) {
        (_, &Int(a), &Int(b)) => Int(integer(name, a, b)?),
        (_, &Uint(a), &Uint(b)) => {
            let result = wide(name, a.into(), b.into())?.try_into();
            Uint(result.map_err(|_| failed("unsigned integer overflow"))?)
        }
        ("_+_", Double(a), Double(b)) => Double(a + b),
        ("_-_", Double(a), Double(b)) => Double(a - b),
        ("_*_", Double(a), Double(b)) => Double(a * b),
        ("_/_", Double(a), Double(b)) => Double(a / b),
        ("_+_" | "_-_", &Duration(a), &Duration(b)) => Duration(integer(name, a, b)?),
        ("_+_", &Timestamp(time), &Duration(nanos))
        | ("_+_", &Duration(nanos), &Timestamp(time)) => {
            shift(time, TimeDelta::nanoseconds(nanos))?
        }
        ("_-_", &Timestamp(time), &Duration(nanos)) => shift(time, -TimeDelta::nanoseconds(nanos))?,
        ("_-_", &Timestamp(a), &Timestamp(b)) => {
            Duration((a - b).num_nanoseconds().ok_or_else(overflow)?)
        }
        _ => return Err(Error::NoOverload),
    })
}

fn integer(name: &str, a: i64, b: i64) -> Result<i64, Error> {
    let result = wide(name, a.into(), b.into())?;
    result.try_into().map_err(|_| overflow())
}

fn wide(name: &str, a: i128, b: i128) -> Result<i128, Error> {
    match name {
        "_+_" => Ok(a + b),
        "_-_" => Ok(a - b),
        "_*_" => Ok(a.saturating_mul(b)),
        "_/_" => a.checked_div(b).ok_or_else(|| failed("division by zero")),
        "_%_" => a.checked_rem(b).ok_or_else(|| failed("modulus by zero")),
        _ => Err(Error::NoOverload),
    }
}

fn shift<'a>(time: DateTime<Utc>, by: TimeDelta) -> Outcome<'a> {
    let shifted = time.checked_add_signed(by).and_then(in_range);
    shifted
        .map(Value::Timestamp)
        .ok_or_else(|| failed("timestamp overflow"))
}

fn overflow() -> Error {
    failed("integer overflow")
}
