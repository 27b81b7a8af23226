//! `"%s has %d".format([name, count])`

use super::conversions::{to_string, with_signed_exponent};
use super::strings::quote;
use crate::budget::{Budget, UNIT};
use crate::compare::double;
use crate::error::{Error, failed};
use crate::value::{List, Value};

const DEFAULT_PRECISION: usize = 6;
const MAX_PRECISION: usize = 100;

pub(super) fn format(
    mut template: &str,
    values: &List,
    budget: &mut Budget,
) -> Result<String, Error> {
    let (mut text, mut index) = (String::new(), 0);
    while let Some((literal, clause)) = template.split_once('%') {
        text.push_str(literal);
        if let Some(rest) = clause.strip_prefix('%') {
            text.push('%');
            template = rest;
            continue;
        }
        if index >= values.len() {
            return Err(failed(format!("index {index} out of range")));
        }
        let (precision, rest) = precision(clause)?;
        let mut rest = rest.chars();
        let verb = rest
            .next()
            .ok_or_else(|| failed("unexpected end of string"))?;
        let value = values.get(index, budget)?;
        match convert(verb, precision, &value, budget) {
            Err(Error::NoOverload) => {
                return Err(failed(format!(
                    "error during formatting: the clause %{verb} cannot be used on a value of type {}",
                    value.type_name()
                )));
            }
            converted => text.push_str(&converted?),
        }
        (template, index) = (rest.as_str(), index + 1);
    }
    Ok(text + template)
}

fn precision(clause: &str) -> Result<(usize, &str), Error> {
    let Some(digits) = clause.strip_prefix('.') else {
        return Ok((DEFAULT_PRECISION, clause));
    };
    let rest = digits.trim_start_matches(|c: char| c.is_ascii_digit());
    match digits[..digits.len() - rest.len()].parse() {
        Ok(precision) if precision <= MAX_PRECISION => Ok((precision, rest)),
        _ => Err(failed(format!(
            "could not parse formatting clause: the precision must be at most {MAX_PRECISION}"
        ))),
    }
}

fn convert(
    verb: char,
    precision: usize,
    value: &Value,
    budget: &mut Budget,
) -> Result<String, Error> {
    let whole = value
        .whole_number()
        .filter(|_| !matches!(value, Value::Double(_)));
    let sign = if whole < Some(0) { "-" } else { "" };
    let text = match (verb, whole.map(i128::unsigned_abs), value) {
        ('s', ..) => {
            let mut text = String::new();
            write_value(value, false, &mut text, budget)?;
            return Ok(text);
        }
        ('d', Some(number), _) => format!("{sign}{number}"),
        ('b', Some(number), _) => format!("{sign}{number:b}"),
        ('o', Some(number), _) => format!("{sign}{number:o}"),
        ('x' | 'X', Some(number), _) => format!("{sign}{number:x}"),
        ('b', _, Value::Bool(value)) => u8::from(*value).to_string(),
        ('x' | 'X', _, Value::String(text)) => hexadecimal(text.as_bytes(), budget)?,
        ('x' | 'X', _, Value::Bytes(bytes)) => hexadecimal(bytes, budget)?,
        ('f', ..) => format!("{:.precision$}", double(value)?),
        ('e', ..) => with_signed_exponent(&format!("{:.precision$e}", double(value)?)),
        _ => return Err(Error::NoOverload),
    };
    budget.charge(UNIT + text.len())?;
    Ok(if verb == 'X' {
        text.to_uppercase()
    } else {
        text
    })
}

fn hexadecimal(bytes: &[u8], budget: &mut Budget) -> Result<String, Error> {
    budget.charge_each(bytes.len(), 2)?;
    let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
    Ok(digits
        .filter_map(|digit| char::from_digit(digit.into(), 16))
        .collect())
}

/// Inside a list or a map, a value is written as a literal.
fn write_value(
    value: &Value,
    nested: bool,
    text: &mut String,
    budget: &mut Budget,
) -> Result<(), Error> {
    budget.charge(UNIT)?;
    match value {
        Value::List(list) => {
            text.push('[');
            for index in 0..list.len() {
                text.push_str(if index == 0 { "" } else { ", " });
                write_value(&list.get(index, budget)?, true, text, budget)?;
            }
            text.push(']');
        }
        Value::Map(map) => {
            text.push('{');
            for (index, (key, value)) in map.entries(budget)?.iter().enumerate() {
                text.push_str(if index == 0 { "" } else { ", " });
                write_value(key, true, text, budget)?;
                text.push(':');
                write_value(value, true, text, budget)?;
            }
            text.push('}');
        }
        Value::Null => text.push_str("null"),
        Value::Type(name) => text.push_str(name),
        Value::Double(_) if nested => {
            text.push_str(&convert('f', DEFAULT_PRECISION, value, budget)?)
        }
        scalar => {
            let plain = to_string(scalar, budget)?;
            text.push_str(&match scalar {
                Value::String(_) if nested => quote(&plain),
                Value::Bytes(_) if nested => format!("b{}", quote(&plain)),
                Value::Timestamp(_) if nested => format!("timestamp({plain:?})"),
                Value::Duration(_) if nested => format!("duration({plain:?})"),
                _ => plain,
            });
        }
    }
    Ok(())
}
