//! Follows a schema along an object, and names list items by their keys, so that a path names the same field in every version.

use schema::{ListType, Schema, Type};
use serde_json::Value;

/// What the schema says about a value. Nothing is known below a field that it does not describe.
#[derive(Clone, Copy, Default)]
pub struct Described<'a> {
    pub schema: Option<&'a Schema>,
    element: Option<&'a Type>,
    pub list: Option<&'a ListType>,
}

impl<'a> Described<'a> {
    fn of(ty: Option<&'a Type>, list: Option<&'a ListType>) -> Self {
        Self {
            schema: ty.and_then(Type::schema),
            element: ty.and_then(Type::element),
            list,
        }
    }

    pub fn root(schema: &'a Schema) -> Self {
        let schema = Some(schema);
        Self {
            schema,
            ..Self::default()
        }
    }

    pub fn of_kind(kind: Option<&'a kinds::kind::Kind>) -> Self {
        kind.map_or_else(Self::default, |kind| Self::root(kind.schema()))
    }

    pub fn item(self) -> Self {
        Self::of(self.element, None)
    }

    pub fn child(self, key: &str) -> Self {
        match self.schema.and_then(|schema| schema.field(key)) {
            Some(field) => Self::of(Some(&field.ty), Some(&field.list)),
            None => Self::of(self.element, None),
        }
    }
}

/// `name=web` in a list with keys, `=value` in a set, and `None` where only the position identifies an item.
pub fn item_name(list: Option<&ListType>, item: &Value) -> Option<String> {
    let text = |value: &Value| {
        value
            .as_str()
            .map_or_else(|| value.to_string(), str::to_owned)
    };
    match list? {
        ListType::Atomic => None,
        ListType::Set => Some(format!("={}", text(item))),
        ListType::Map(keys) => {
            let pairs = keys
                .iter()
                .filter_map(|key| Some(format!("{key}={}", text(item.get(key)?))));
            Some(pairs.collect::<Vec<_>>().join(",")).filter(|name| !name.is_empty())
        }
    }
}
