//! The standard string functions and cel-go's string extension. Positions count code points.

use super::printf;
use crate::budget::Budget;
use crate::error::{Error, failed};
use crate::value::{List, Outcome, Value};

pub(super) const SIGNATURES: &[&str] = &[
    "contains startsWith endsWith(self string, string) -> bool",
    "charAt substring(self string, int) -> string",
    "substring(self string, int, int) -> string",
    "indexOf lastIndexOf(self string, string) -> int",
    "indexOf lastIndexOf(self string, string, int) -> int",
    "lowerAscii upperAscii trim(self string) -> string",
    "replace(self string, string, string) -> string",
    "replace(self string, string, string, int) -> string",
    "split(self string, string) -> list<string>",
    "split(self string, string, int) -> list<string>",
    "join(self list<string>) -> string",
    "join(self list<string>, string) -> string",
    "format(self string, list<dyn>) -> string",
    "strings.quote jsonpatch.escapeKey(string) -> string",
];

pub(super) fn call<'a>(name: &str, arguments: &[Value<'a>], budget: &mut Budget) -> Outcome<'a> {
    use Value::*;
    let (text, rest): (&str, _) = match (name, arguments) {
        ("join", [List(list)]) => return join(list, "", budget),
        ("join", [List(list), String(separator)]) => return join(list, separator, budget),
        ("startsWith" | "endsWith", [String(text), String(part)]) => {
            budget.charge_scan(part.len())?;
            return Ok(Bool(match name {
                "startsWith" => text.starts_with(&**part),
                _ => text.ends_with(&**part),
            }));
        }
        (_, [String(text), rest @ ..]) => (text, rest),
        _ => return Err(Error::NoOverload),
    };
    // Each of these reads the whole string and its arguments, and most make a string that is no longer.
    budget.charge(arguments.iter().map(Value::text_bytes).sum())?;
    Ok(match (name, rest) {
        ("contains", [String(part)]) => Bool(text.contains(&**part)),
        ("charAt", [Int(index)]) => {
            let rest = &text[offset(text, *index)?..];
            Value::string(&rest[..rest.ceil_char_boundary(1)])
        }
        ("substring", [Int(start)]) => Value::string(&text[offset(text, *start)?..]),
        ("substring", [Int(start), Int(end)]) if start > end => {
            return Err(failed(format!(
                "invalid substring range. start: {start}, end: {end}"
            )));
        }
        ("substring", [Int(start), Int(end)]) => {
            Value::string(&text[offset(text, *start)?..offset(text, *end)?])
        }
        ("indexOf", [String(part)]) => position(text, text.find(&**part)),
        ("lastIndexOf", [String(part)]) => position(text, text.rfind(&**part)),
        ("indexOf" | "lastIndexOf", [String(part), Int(from)]) => search(name, text, part, *from)?,
        ("lowerAscii", []) => Value::string(text.to_ascii_lowercase()),
        ("upperAscii", []) => Value::string(text.to_ascii_uppercase()),
        ("trim", []) => Value::string(text.trim()),
        ("replace", [String(old), String(new), limit @ ..]) => {
            let count = text.matches(&**old).take(count_limit(limit)?).count();
            budget.charge_each(count, 1 + new.len())?;
            Value::string(text.replacen(&**old, new, count))
        }
        ("split", [String(separator), limit @ ..]) => {
            split(text, separator, count_limit(limit)?, budget)?
        }
        ("format", [List(values)]) => Value::string(printf::format(text, values, budget)?),
        ("strings.quote", []) => Value::copied(&quote(text), budget)?,
        ("jsonpatch.escapeKey", []) => {
            Value::copied(&text.replace('~', "~0").replace('/', "~1"), budget)?
        }
        _ => return Err(Error::NoOverload),
    })
}

/// An optional last argument. A negative one is no limit.
pub(super) fn count_limit(argument: &[Value]) -> Result<usize, Error> {
    match argument {
        [] => Ok(usize::MAX),
        [Value::Int(limit)] => Ok(usize::try_from(*limit).unwrap_or(usize::MAX)),
        _ => Err(Error::NoOverload),
    }
}

/// The byte at which a code point starts, or the end.
fn offset(text: &str, index: i64) -> Result<usize, Error> {
    let mut offsets = text.char_indices().map(|(at, _)| at).chain([text.len()]);
    let offset = usize::try_from(index)
        .ok()
        .and_then(|index| offsets.nth(index));
    offset.ok_or_else(|| failed(format!("index out of range: {index}")))
}

fn position<'a>(text: &str, offset: Option<usize>) -> Value<'a> {
    Value::Int(offset.map_or(-1, |offset| text[..offset].chars().count() as i64))
}

fn search<'a>(name: &str, text: &str, part: &str, from: i64) -> Outcome<'a> {
    let found = match offset(text, from) {
        Err(error) if from < 0 => return Err(error),
        Err(_) => None,
        Ok(from) if name == "indexOf" => text[from..].find(part).map(|at| from + at),
        Ok(from) => text[..text.floor_char_boundary(from + part.len())].rfind(part),
    };
    Ok(position(text, found))
}

fn split<'a>(text: &str, separator: &str, limit: usize, budget: &mut Budget) -> Outcome<'a> {
    let mut parts = Vec::new();
    if !separator.is_empty() {
        for part in text.splitn(limit, separator) {
            parts.push(Value::copied(part, budget)?);
        }
        return Ok(Value::list(parts));
    }
    let mut rest = text;
    while !rest.is_empty() && parts.len() < limit {
        let is_last = parts.len() + 1 == limit;
        let end = if is_last {
            rest.len()
        } else {
            rest.ceil_char_boundary(1)
        };
        parts.push(Value::copied(&rest[..end], budget)?);
        rest = &rest[end..];
    }
    Ok(Value::list(parts))
}

fn join<'a>(list: &List, separator: &str, budget: &mut Budget) -> Outcome<'a> {
    let mut joined = String::new();
    for index in 0..list.len() {
        let Value::String(part) = list.get(index, budget)? else {
            return Err(Error::NoOverload);
        };
        budget.charge(separator.len() + part.len())?;
        joined.extend([if index == 0 { "" } else { separator }, &*part]);
    }
    Ok(Value::string(joined))
}

pub(super) fn quote(text: &str) -> String {
    let mut quoted = String::from('"');
    for c in text.chars() {
        match "\x07\x08\x0c\n\r\t\x0b\\\"".find(c) {
            Some(at) => quoted.extend(['\\', char::from(b"abfnrtv\\\""[at])]),
            None => quoted.push(c),
        }
    }
    quoted + "\""
}
