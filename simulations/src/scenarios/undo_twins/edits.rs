//! Draws the edit of one field from a kind's schema.

use std::collections::BTreeSet;

use kinds::catalog::Catalog;
use schema::{Schema, Shape, Type};
use serde_json::{Value, json};
use types::json::{entries, items, text};

use crate::fakes::SimRng;

const WORDS: [&str; 16] = [
    "x", "other", "app:2", "app:3", "Always", "Never", "UDP", "OnDelete", "Recreate", "Parallel",
    "Delete", "NodePort", "ClientIP", "Default", "Local", "Exact",
];

/// Sets a field, or removes it.
#[derive(Clone, Debug)]
pub struct Edit {
    pub segments: Vec<String>,
    pub value: Option<Value>,
}

impl Edit {
    pub fn at(pointer: &str, value: Value) -> Self {
        Self {
            segments: pointer.split('/').skip(1).map(str::to_owned).collect(),
            value: Some(value),
        }
    }

    /// None if the walk ends at a field without a simple value.
    pub fn draw(rng: &SimRng, object: &Value) -> Option<Self> {
        let catalog = Catalog::builtin();
        let kind = catalog.by_kind(text(&object["apiVersion"]), text(&object["kind"]))?;
        let mut edit = Self {
            segments: Vec::new(),
            value: None,
        };
        if rng.below(8) == 0 {
            let map = rng.one_of(&["labels", "annotations"]);
            return Some(Self::at(
                &format!("/metadata/{map}/{}", rng.one_of(&["team", "tier"])),
                rng.one_of(&WORDS[..2]).into(),
            ));
        }
        edit.descend(rng, kind.schema(), object).map(|()| edit)
    }

    /// It prefers the fields that are set, because most others are valid only together.
    fn descend(&mut self, rng: &SimRng, schema: &Schema, value: &Value) -> Option<()> {
        let skipped = [
            "apiVersion",
            "kind",
            "metadata",
            "status",
            "stringData",
            "immutable",
        ];
        let fields = schema
            .fields()
            .iter()
            .filter(|it| !self.segments.is_empty() || !skipped.contains(&&*it.name));
        let weighted = Vec::from_iter(fields.flat_map(|field| {
            let weight = match &value[&field.name] {
                Value::Null => 1,
                _ if ["template", "spec", "containers"].contains(&&*field.name) => 20,
                _ => 4,
            };
            std::iter::repeat_n(field, weight)
        }));
        let field = rng.pick(&weighted)?;
        self.segments.push(field.name.clone());
        self.choose(rng, &field.ty, &value[&field.name])
    }

    fn choose(&mut self, rng: &SimRng, ty: &Type, value: &Value) -> Option<()> {
        if !value.is_null() && rng.below(10) == 0 {
            return Some(());
        }
        self.value = Some(match ty {
            Type::String => rng.one_of(&WORDS).into(),
            Type::Bytes => rng.one_of(&["bmV3", "b3RoZXI="]).into(),
            Type::Int32 | Type::Int64 => rng.below(5).into(),
            Type::Bool => (*value != true).into(),
            Type::Double | Type::Any => return None,
            Type::List(item) => {
                let at = rng.below(
                    items(value).len() as u64 + u64::from(value.is_null() || rng.below(4) == 0),
                ) as usize;
                self.segments.push(at.to_string());
                return self.choose(rng, item, &value[at]);
            }
            Type::Map(item) => {
                let names = Vec::from_iter(
                    entries(value)
                        .map(|(name, _)| name.as_str())
                        .chain(["extra"]),
                );
                let name = rng.one_of(&names);
                self.segments.push(name.to_owned());
                return self.choose(rng, item, &value[name]);
            }
            Type::Named(_) => match &ty.schema()?.shape {
                Shape::Struct(_) => return self.descend(rng, ty.schema()?, value),
                Shape::Quantity => rng.one_of(&["5m", "300Mi", "1"]).into(),
                Shape::IntOrString => rng.between(1, 3).into(),
                _ => return None,
            },
        });
        Some(())
    }

    pub fn applied_to(&self, object: &Value) -> Value {
        let mut edited = object.clone();
        set(&mut edited, &self.segments, self.value.clone());
        edited
    }

    pub fn pointer(&self) -> String {
        format!("/{}", self.segments.join("/"))
    }
}

fn set(parent: &mut Value, segments: &[String], value: Option<Value>) {
    let (first, rest) = segments.split_first().unwrap();
    let child = match first.parse::<usize>() {
        Ok(at) => {
            let list = types::json::ensure_list(parent);
            if at >= list.len() {
                list.push(Value::Null);
            }
            let at = at.min(list.len() - 1);
            if rest.is_empty() && value.is_none() {
                return drop(list.remove(at));
            }
            &mut list[at]
        }
        Err(_) if rest.is_empty() && value.is_none() => {
            return drop(types::json::ensure_map(parent).shift_remove(first));
        }
        Err(_) => types::json::ensure_map(parent)
            .entry(first)
            .or_insert(json!(null)),
    };
    if rest.is_empty() {
        *child = value.unwrap_or_default();
    } else {
        set(child, rest, value)
    }
}

/// The pointers of the fields that differ. A list counts as one field, apart from the one container.
pub fn changed(pointer: &str, before: &Value, after: &Value) -> BTreeSet<String> {
    match (before, after) {
        _ if before == after => BTreeSet::new(),
        (Value::Object(old), Value::Object(new)) => {
            let below =
                |name: &String| changed(&format!("{pointer}/{name}"), &before[name], &after[name]);
            old.keys().chain(new.keys()).flat_map(below).collect()
        }
        (Value::Array(old), Value::Array(new))
            if pointer.ends_with("/containers")
                && old.len() == new.len()
                && old[0]["name"] == new[0]["name"] =>
        {
            changed(&format!("{pointer}/0"), &old[0], &new[0])
        }
        _ => [format!("{pointer}/")].into(),
    }
}
