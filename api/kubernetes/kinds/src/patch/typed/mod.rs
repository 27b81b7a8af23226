//! Objects as their schema sees them: which paths a value has, how two values differ, how one is merged into another.
//!
//! Structs and maps merge by field, unless they are atomic; lists by their keys or as sets, unless they are atomic, which is the
//! rule. A part that is atomic is one value. Source: structured-merge-diff `typed`; KEP-555.

pub mod atomics;
pub mod check;
pub mod compare;
pub mod merge;
pub mod paths;
pub mod quantities;

use super::fields::{Element, Scalar};
use schema::{Field, ListType, Schema, Shape, Type};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

/// What the schema says of one place in an object.
#[derive(Clone, Copy, Debug)]
pub enum Node<'a> {
    Scalar(Kind),
    Struct {
        schema: &'a Schema,
        atomic: bool,
    },
    Map {
        element: &'a Type,
        atomic: bool,
    },
    List {
        element: &'a Type,
        list: &'a ListType,
    },
    /// Beyond the schema: maps merge, lists do not.
    Free,
}

/// Which scalars a field takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    String,
    Number,
    Bool,
    Any,
}

static ATOMIC: ListType = ListType::Atomic;
static ANY: Type = Type::Any;

impl<'a> Node<'a> {
    pub fn root(schema: &'a Schema) -> Self {
        Self::Struct {
            schema,
            atomic: false,
        }
    }

    fn of(ty: &'a Type, field: Option<&'a Field>) -> Self {
        let atomic = field.is_some_and(|field| field.atomic);
        match ty {
            Type::String | Type::Bytes => Self::Scalar(Kind::String),
            Type::Int32 | Type::Int64 | Type::Double => Self::Scalar(Kind::Number),
            Type::Bool => Self::Scalar(Kind::Bool),
            Type::List(element) => Self::List {
                element,
                list: field.map_or(&ATOMIC, |field| &field.list),
            },
            Type::Map(element) => Self::Map { element, atomic },
            Type::Any => Self::Free,
            Type::Named(_) => match ty.schema() {
                Some(schema) => match schema.shape {
                    Shape::Struct(_) => Self::Struct {
                        schema,
                        atomic: atomic || schema.atomic,
                    },
                    Shape::Any => Self::Free,
                    _ => Self::Scalar(Kind::Any),
                },
                None => Self::Free,
            },
        }
    }

    /// The place of a field, and whether the schema names it; None where it may not be.
    fn child(self, name: &str) -> Option<(Self, bool)> {
        match self {
            Self::Struct { schema, .. } => match schema.field(name) {
                Some(field) => Some((Self::of(&field.ty, Some(field)), true)),
                None => schema.preserves_unknown.then_some((Self::Free, false)),
            },
            Self::Map { element, .. } => Some((Self::of(element, None), false)),
            _ => Some((Self::Free, false)),
        }
    }

    fn item(self) -> Self {
        if let Self::List { element, .. } = self {
            Self::of(element, None)
        } else {
            Self::Free
        }
    }

    /// Where the schema says nothing, the value does.
    fn deduced(self, value: Option<&Value>) -> Self {
        match (self, value) {
            (Self::Free, Some(Value::Array(_))) => Self::List {
                element: &ANY,
                list: &ATOMIC,
            },
            (Self::Free, Some(Value::Object(_) | Value::Null) | None) => Self::Map {
                element: &ANY,
                atomic: false,
            },
            (Self::Free, Some(_)) => Self::Scalar(Kind::Any),
            (node, _) => node,
        }
    }
}

/// What the value of an absent field that is a list's key counts as.
fn key_default(element: &Type, name: &str) -> Option<Value> {
    let schema = element.schema()?;
    let field = schema.field(name)?;
    // Its name may be left out, and the API declares the default "".
    if schema.name == "io.k8s.api.core.v1.LocalObjectReference" {
        return Some(json!(""));
    }
    field
        .default
        .clone()
        .or_else(|| match (field.always && !field.pointer, &field.ty) {
            (true, Type::String) => Some(json!("")),
            (true, Type::Int32 | Type::Int64) => Some(json!(0)),
            _ => None,
        })
}

/// False for a key that the stored item will lack: a null, or an empty string that means the field's default.
fn is_stored(element: &Type, name: &str, value: &Value) -> bool {
    let has_default = || {
        let field = element.schema().and_then(|schema| schema.field(name));
        field.is_some_and(|field| !field.pointer && field.default.is_some())
    };
    !(value.is_null() || (value == "" && has_default()))
}

/// How an item of a set or of a keyed list is known.
fn item_element(element: &Type, list: &ListType, item: &Value) -> Result<Element, String> {
    match (list, item) {
        (ListType::Map(_), Value::Null) => {
            Err("associative list with keys may not have a null element".into())
        }
        (ListType::Map(names), Value::Object(map)) => {
            let value = |name: &String| match map.get(name) {
                Some(value) if is_stored(element, name, value) => Some(value.clone()),
                _ => key_default(element, name),
            };
            let mut keys: Vec<(String, Scalar)> = names
                .iter()
                .filter_map(|name| Some((name.clone(), Scalar(value(name)?))))
                .collect();
            if keys.is_empty() {
                let names: Vec<String> = names
                    .iter()
                    .map(|name| encoding::go::go_quote(name))
                    .collect();
                return Err(format!(
                    "associative list with keys has an element that omits all key fields [{}] (and doesn't have default values for any key fields)",
                    names.join(" ")
                ));
            }
            keys.sort();
            Ok(Element::Key(keys))
        }
        (ListType::Map(_), _) => {
            Err("associative list with keys may not have non-map elements".into())
        }
        (_, Value::Object(_)) => {
            Err("associative list without keys has an element that's a map type".into())
        }
        (_, Value::Array(_)) => {
            Err("not supported: associative list with lists as elements".into())
        }
        (_, Value::Null) => {
            Err("associative list without keys has an element that's an explicit null".into())
        }
        (_, scalar) => Ok(Element::Value(Scalar(scalar.clone()).into())),
    }
}

/// The items of a set or a keyed list, by their path element.
fn by_element<'a>(
    element: &Type,
    list: &ListType,
    items: &'a [Value],
) -> BTreeMap<Element, Vec<&'a Value>> {
    let mut found: BTreeMap<Element, Vec<&Value>> = BTreeMap::new();
    for item in items {
        if let Ok(key) = item_element(element, list, item) {
            found.entry(key).or_default().push(item);
        }
    }
    found
}

fn items(value: Option<&Value>) -> &[Value] {
    value.and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

fn entries(value: Option<&Value>) -> Option<&Map<String, Value>> {
    value.and_then(Value::as_object)
}

fn keys<'a>(
    left: Option<&'a Map<String, Value>>,
    right: Option<&'a Map<String, Value>>,
) -> impl Iterator<Item = &'a String> {
    let new = right
        .into_iter()
        .flat_map(Map::keys)
        .filter(move |key| left.is_none_or(|map| !map.contains_key(*key)));
    left.into_iter().flat_map(Map::keys).chain(new)
}
