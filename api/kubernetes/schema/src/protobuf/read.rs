//! Reads a client's protobuf message into JSON. Unknown fields are skipped, and a message that comes twice is merged.

use super::messages::{Count, Field, Message, SCHEMA_PROPS, Table, Ty};
use super::wire::{Reader, Wire, varint};
use base64::Engine;
use chrono::{DateTime, SecondsFormat};
use encoding::base64::STANDARD;
use encoding::json;
use encoding::weight::{self, Budget};
use serde_json::{Map, Value, json};

/// Deeper nesting of messages is refused, because reading recurses.
const MAX_DEPTH: usize = 100;

/// Go also sends the fields that are not set, and they are dropped only after reading.
const MAX_WEIGHT: usize = 2 * weight::MAX;

type Object = Map<String, Value>;

#[derive(Clone, Copy)]
struct Place<'a> {
    depth: usize,
    budget: &'a Budget,
}

pub(super) fn message(message: &Message, bytes: &[u8]) -> Result<Value, String> {
    let budget = &Budget::new(MAX_WEIGHT);
    merge(message, bytes, Value::Null, Place { depth: 0, budget })
}

/// `earlier` is what a previous occurrence of the same field held.
fn merge(message: &Message, bytes: &[u8], earlier: Value, at: Place<'_>) -> Result<Value, String> {
    at.budget.charge(weight::ITEM + weight::COLLECTION)?;
    if at.depth > MAX_DEPTH {
        return Err(format!(
            "messages are nested more than {MAX_DEPTH} levels deep"
        ));
    }
    let mut object = match earlier {
        Value::Object(object) => object,
        _ => Object::new(),
    };
    let depth = at.depth + 1;
    fields(message, &[], bytes, &mut object, Place { depth, ..at })?;
    Ok(Value::Object(object))
}

fn fields(
    message: &Message,
    inlined: &[u32],
    bytes: &[u8],
    object: &mut Object,
    at: Place<'_>,
) -> Result<(), String> {
    for found in Reader(bytes) {
        let (number, wire) = found?;
        let leads_to = |field: &&Field| {
            field.inlined.starts_with(inlined)
                && *field.inlined.get(inlined.len()).unwrap_or(&field.number) == number
        };
        let Some(field) = message.fields.iter().find(leads_to) else {
            continue;
        };
        match field.inlined.get(..=inlined.len()) {
            Some(inner) => fields(message, inner, wire.bytes()?, object, at)?,
            None => put(
                field,
                wire,
                object.entry(field.name).or_insert(Value::Null),
                at,
            )?,
        }
    }
    Ok(())
}

fn put(field: &Field, wire: Wire<'_>, slot: &mut Value, at: Place<'_>) -> Result<(), String> {
    match (field.count, field.ty, wire) {
        (Count::One, Ty::Message(index), _) => {
            *slot = merge(Table::get().at(index), wire.bytes()?, slot.take(), at)?;
        }
        (Count::One, ty, _) => *slot = value(ty, wire, at)?,
        (Count::List, ty @ (Ty::Int32 | Ty::Int64 | Ty::Bool), Wire::Bytes(mut packed)) => {
            while !packed.is_empty() {
                push(slot, value(ty, Wire::Varint(varint(&mut packed)?), at)?);
            }
        }
        (Count::List, ty, _) => push(slot, value(ty, wire, at)?),
        (Count::Map | Count::MapOfLists, ty, _) => {
            let entry = wire.bytes()?;
            let key = last(entry, 1)?.map(Wire::text).transpose()?;
            let inner = last(entry, 2)?.unwrap_or(Wire::Bytes(&[]));
            slot[key.unwrap_or_default()] = match field.count {
                Count::MapOfLists => repeated(inner.bytes()?, 1, &|item| value(ty, item, at))?,
                _ => value(ty, inner, at)?,
            };
        }
    }
    Ok(())
}

fn push(list: &mut Value, item: Value) {
    types::json::ensure_list(list).push(item);
}

fn value(ty: Ty, wire: Wire<'_>, at: Place<'_>) -> Result<Value, String> {
    at.budget.charge(weight::ITEM)?;
    let schema = |wire: Wire<'_>| {
        merge(
            Table::get().extra(SCHEMA_PROPS),
            wire.bytes()?,
            Value::Null,
            at,
        )
    };
    let inner = |number: u32| last(wire.bytes()?, number);
    let integer = |number: u32| inner(number)?.map_or(Ok(0), Wire::varint);
    let text = |number: u32| inner(number)?.map_or(Ok(String::new()), Wire::text);
    Ok(match ty {
        Ty::String => Value::String(wire.text()?),
        Ty::Bytes => Value::String(STANDARD.encode(wire.bytes()?)),
        Ty::Int32 => Value::from(wire.varint()? as i32),
        Ty::Int64 => Value::from(wire.varint()? as i64),
        Ty::Bool => Value::Bool(wire.varint()? != 0),
        Ty::Double => double(wire)?,
        Ty::Message(index) => merge(Table::get().at(index), wire.bytes()?, Value::Null, at)?,
        Ty::Quantity if inner(1)?.is_none() => Value::from("0"),
        Ty::Quantity => Value::String(text(1)?),
        Ty::IntOrString if integer(1)? == 1 => Value::String(text(3)?),
        Ty::IntOrString => Value::from(integer(2)? as i32),
        Ty::Time | Ty::MicroTime if wire.bytes()?.is_empty() => Value::Null,
        Ty::Time => time(integer(1)?, 0, SecondsFormat::Secs)?,
        Ty::MicroTime => time(integer(1)?, integer(2)?, SecondsFormat::Micros)?,
        Ty::Raw => match inner(1)?.map(Wire::bytes).transpose()? {
            None | Some([]) => Value::Null,
            Some(text) => {
                at.budget.charge(weight::of_json(text))?;
                json::parse(text)?.value
            }
        },
        Ty::Empty => json!({}),
        Ty::SchemaOrSchemas | Ty::SchemaOrStrings if inner(2)?.is_none() => {
            inner(1)?.map_or(Ok(Value::Null), schema)?
        }
        Ty::SchemaOrSchemas => repeated(wire.bytes()?, 2, &schema)?,
        Ty::SchemaOrStrings => repeated(wire.bytes()?, 2, &|item| value(Ty::String, item, at))?,
        Ty::BoolOrSchema => match inner(2)? {
            Some(found) => schema(found)?,
            None => Value::Bool(integer(1)? != 0),
        },
    })
}

/// The last occurrence of a field in a message.
fn last(message: &[u8], number: u32) -> Result<Option<Wire<'_>>, String> {
    let mut last = None;
    for found in Reader(message) {
        let (own, wire) = found?;
        if own == number {
            last = Some(wire);
        }
    }
    Ok(last)
}

/// Every occurrence of a field in a message, as a list.
fn repeated(
    message: &[u8],
    number: u32,
    item: &dyn Fn(Wire<'_>) -> Result<Value, String>,
) -> Result<Value, String> {
    let mut items = Vec::new();
    for found in Reader(message) {
        let (own, wire) = found?;
        if own == number {
            items.push(item(wire)?);
        }
    }
    Ok(Value::Array(items))
}

fn double(wire: Wire<'_>) -> Result<Value, String> {
    let Wire::Fixed64(bits) = wire else {
        return Err("unexpected wire type".to_owned());
    };
    json::from_float(f64::from_bits(bits))
}

fn time(seconds: u64, nanos: u64, format: SecondsFormat) -> Result<Value, String> {
    let time = DateTime::from_timestamp(seconds as i64, nanos as u32).ok_or("time out of range")?;
    Ok(Value::String(time.to_rfc3339_opts(format, true)))
}
