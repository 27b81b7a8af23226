//! Equality and order of values, and concatenation, which for sets and map lists also depends on the identity of elements.

use super::budget::{Budget, UNIT};
use super::error::Error;
use super::schema::Form;
use super::value::{List, Map, Outcome, Value};
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt::Write;

/// Values of different types are unequal, except for numbers.
pub(super) fn equal(a: &Value, b: &Value, budget: &mut Budget) -> Result<bool, Error> {
    Ok(match (a, b) {
        (Value::Null, Value::Null) | (Value::Optional(None), Value::Optional(None)) => true,
        (Value::Optional(Some(a)), Value::Optional(Some(b))) => {
            budget.charge(1)?;
            equal(a, b, budget)?
        }
        (Value::List(a), Value::List(b)) => a.len() == b.len() && equal_lists(a, b, budget)?,
        (Value::Map(a), Value::Map(b)) => a.len() == b.len() && equal_maps(a, b, budget)?,
        (Value::Type(a), Value::Type(b)) | (Value::Format(a), Value::Format(b)) => a == b,
        (Value::Quantity(a), Value::Quantity(b)) => a == b,
        (Value::Ip(a), Value::Ip(b)) => a == b,
        (Value::Cidr(a), Value::Cidr(b)) => a == b,
        (Value::Semver(a), Value::Semver(b)) => {
            budget.charge(a.pre.len() + b.pre.len())?;
            a.cmp_precedence(b).is_eq()
        }
        (Value::Url(a), Value::Url(b)) => {
            budget.charge_scan(a.bytes())?;
            a == b
        }
        _ => match compare(a, b, budget) {
            Err(Error::NoOverload) => false,
            order => order? == Some(Ordering::Equal),
        },
    })
}

/// None if either is NaN.
pub(super) fn compare(
    a: &Value,
    b: &Value,
    budget: &mut Budget,
) -> Result<Option<Ordering>, Error> {
    budget.charge_scan(a.text_bytes().min(b.text_bytes()))?;
    order(a, b)
}

/// `compare` for a caller that has already paid.
pub(super) fn order(a: &Value, b: &Value) -> Result<Option<Ordering>, Error> {
    Ok(Some(match (a, b) {
        (Value::Bool(a), Value::Bool(b)) => a.cmp(b),
        (Value::Int(a), Value::Int(b)) | (Value::Duration(a), Value::Duration(b)) => a.cmp(b),
        (Value::Int(_) | Value::Uint(_), Value::Int(_) | Value::Uint(_)) => {
            a.whole_number().cmp(&b.whole_number())
        }
        (Value::Timestamp(a), Value::Timestamp(b)) => a.cmp(b),
        (Value::String(a), Value::String(b)) => a.as_bytes().cmp(b.as_bytes()),
        (Value::Bytes(a), Value::Bytes(b)) => a.cmp(b),
        _ => return Ok(double(a)?.partial_cmp(&double(b)?)),
    }))
}

pub(super) fn double(number: &Value) -> Result<f64, Error> {
    match *number {
        Value::Int(number) => Ok(number as f64),
        Value::Uint(number) => Ok(number as f64),
        Value::Double(number) => Ok(number),
        _ => Err(Error::NoOverload),
    }
}

pub(super) fn contains(list: &List, wanted: &Value, budget: &mut Budget) -> Result<bool, Error> {
    for index in 0..list.len() {
        if equal(wanted, &list.get(index, budget)?, budget)? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// `a + b`. A set keeps its own elements, and a map list takes those of `b` in place of its own.
pub(super) fn concatenate<'a>(a: &List<'a>, b: &List<'a>, budget: &mut Budget) -> Outcome<'a> {
    let form = &a.schema().form;
    let mut values = a.to_vec(budget)?;
    if !matches!(form, Form::Set | Form::MapList(_)) {
        values.append(&mut b.to_vec(budget)?);
        return Ok(Value::list(values));
    }
    let mut positions = positions(a, budget)?;
    for value in b.to_vec(budget)? {
        let identity = identity(&value, form, budget)?;
        let position = *positions.entry(identity).or_insert(values.len());
        if position == values.len() {
            values.push(value);
        } else if *form != Form::Set {
            values[position] = value;
        }
    }
    Ok(Value::list_like(values, a.schema()))
}

/// The order does not matter if `a` is a set or a map list.
fn equal_lists(a: &List, b: &List, budget: &mut Budget) -> Result<bool, Error> {
    let form = &a.schema().form;
    let positions = match form {
        Form::Set | Form::MapList(_) => Some(positions(a, budget)?),
        _ => None,
    };
    for index in 0..b.len() {
        let theirs = b.get(index, budget)?;
        let position = match &positions {
            Some(positions) => positions.get(&identity(&theirs, form, budget)?).copied(),
            None => Some(index),
        };
        match position {
            Some(position) if equal(&a.get(position, budget)?, &theirs, budget)? => {}
            _ => return Ok(false),
        }
    }
    Ok(true)
}

fn equal_maps(a: &Map, b: &Map, budget: &mut Budget) -> Result<bool, Error> {
    // Fields that the schema does not declare are compared too.
    if let (Map::Json(a, a_schema), Map::Json(b, b_schema)) = (a, b) {
        for (name, ours) in *a {
            budget.charge(3 + name.len() / 4)?;
            let Some(theirs) = b.get(name) else {
                return Ok(false);
            };
            let ours = Value::from_json(ours, a_schema.child(name), budget)?;
            let theirs = Value::from_json(theirs, b_schema.child(name), budget)?;
            if !equal(&ours, &theirs, budget)? {
                return Ok(false);
            }
        }
        return Ok(true);
    }
    for (key, ours) in a.entries(budget)? {
        match b.get(&key, budget)? {
            Some(theirs) if equal(&ours, &theirs, budget)? => {}
            _ => return Ok(false),
        }
    }
    Ok(true)
}

fn positions(list: &List, budget: &mut Budget) -> Result<BTreeMap<String, usize>, Error> {
    let mut positions = BTreeMap::new();
    for index in 0..list.len() {
        let value = list.get(index, budget)?;
        positions.insert(identity(&value, &list.schema().form, budget)?, index);
    }
    Ok(positions)
}

/// A text that is the same for two elements of a set or a map list exactly if one stands for the other.
fn identity(element: &Value, form: &Form, budget: &mut Budget) -> Result<String, Error> {
    let mut text = String::new();
    match (form, element) {
        (Form::MapList(keys), Value::Map(object)) => {
            for key in keys {
                let value = object.property(key, budget)?.unwrap_or(Value::Null);
                write_identity(&value, &mut text, budget)?;
            }
        }
        _ => write_identity(element, &mut text, budget)?,
    }
    Ok(text)
}

fn write_identity(value: &Value, text: &mut String, budget: &mut Budget) -> Result<(), Error> {
    budget.charge(UNIT)?;
    let _ = match value {
        Value::List(list) => {
            for index in 0..list.len() {
                write_identity(&list.get(index, budget)?, text, budget)?;
            }
            write!(text, "list {};", list.len())
        }
        Value::Map(map) => {
            for (key, value) in map.entries(budget)? {
                write_identity(&key, text, budget)?;
                write_identity(&value, text, budget)?;
            }
            write!(text, "map {};", map.len())
        }
        Value::String(string) => {
            budget.charge(string.len())?;
            write!(text, "{}:{};", string.len(), &**string)
        }
        Value::Bytes(bytes) => {
            budget.charge_each(bytes.len(), 4)?;
            write!(text, "b\"{}\";", bytes.escape_ascii())
        }
        Value::Duration(_) | Value::Timestamp(_) => write!(text, "{value:?};"),
        other if let Some(number) = other.whole_number() => write!(text, "{number};"),
        // No schema puts values of the remaining types into a list, except for doubles, booleans and null.
        other => write!(text, "{};", other.describe()),
    };
    Ok(())
}
