//! `matches`, `find` and `findAll`, in Go's syntax (RE2).

use super::strings::count_limit;
use crate::budget::Budget;
use crate::error::Error;
use crate::value::{Outcome, Value};

pub(super) const SIGNATURES: &[&str] = &[
    "matches(string, string) -> bool",
    "matches(self string, string) -> bool",
    "find(self string, string) -> string",
    "findAll(self string, string) -> list<string>",
    "findAll(self string, string, int) -> list<string>",
];

pub(super) fn call<'a>(name: &str, arguments: &[Value<'a>], budget: &mut Budget) -> Outcome<'a> {
    let [Value::String(text), Value::String(pattern), limit @ ..] = arguments else {
        return Err(Error::NoOverload);
    };
    let matcher = budget.matcher(pattern)?;
    budget.charge_each(text.len() + 1, matcher.ticks_per_byte)?;
    match name {
        "matches" => Ok(Value::Bool(matcher.regex.is_match(text))),
        "find" => {
            let found = matcher.regex.find(text);
            Value::copied(found.map_or("", |found| found.as_str()), budget)
        }
        _ => {
            let mut all = Vec::new();
            for found in matcher.regex.find_iter(text).take(count_limit(limit)?) {
                // Each search may read to the end of the text.
                budget.charge_scan(
                    (text.len() - found.end()).saturating_mul(matcher.ticks_per_byte),
                )?;
                all.push(Value::copied(found.as_str(), budget)?);
            }
            Ok(Value::list(all))
        }
    }
}
