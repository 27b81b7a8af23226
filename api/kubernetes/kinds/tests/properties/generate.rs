//! Generates values of a schema, and damages inputs.

use proptest::prelude::*;
use proptest::sample::Index;
use schema::{Schema, SchemaSet, Shape, Type};
use serde_json::{Map, Value, json};

/// The first two come most often, so that list keys collide.
const STRINGS: &[&str] = &[
    "a",
    "b",
    "a",
    "b",
    "a",
    "b",
    "",
    "é😀",
    "q\"\\/\u{1}",
    "x\ny\n",
    " x\n\n",
    "on",
    "010",
    "a: b #c",
    "<<",
    "1e3",
];
const SCHEMA_PROPS: &str =
    "io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.JSONSchemaProps";

pub struct Generator {
    state: u64,
    /// About how many fields of a struct are set.
    width: usize,
}

impl Generator {
    pub fn new(seed: u64, width: usize) -> Self {
        Self { state: seed, width }
    }

    /// An object with structs up to `depth` levels below it. It has no `kind` and `apiVersion` of its own.
    pub fn object(&mut self, schema: &Schema, depth: usize) -> Value {
        let mut object = Map::new();
        for field in schema
            .fields()
            .iter()
            .filter(|field| !field.number.is_empty())
        {
            if self.below(schema.fields().len()) < self.width {
                object.insert(field.name.clone(), self.value(&field.ty, depth));
            }
        }
        object.into()
    }

    /// Puts nulls and a strategic merge patch's directives into some maps.
    pub fn add_directives(&mut self, value: &mut Value) {
        match value {
            Value::Array(items) => items.iter_mut().for_each(|item| self.add_directives(item)),
            Value::Object(map) => {
                map.values_mut()
                    .for_each(|value| self.add_directives(value));
                let key = map
                    .keys()
                    .nth(self.below(map.len().max(1)))
                    .cloned()
                    .unwrap_or_default();
                let own = map.get(&key).cloned().unwrap_or_default();
                let (key, value) = match self.below(24) {
                    0 => (
                        "$patch".to_owned(),
                        self.pick(&["replace", "delete", "merge"]).into(),
                    ),
                    1 => ("$retainKeys".to_owned(), map.keys().cloned().collect()),
                    2 | 3 if own.is_array() => (format!("$setElementOrder/{key}"), own),
                    4 => (format!("$deleteFromPrimitiveList/{key}"), own),
                    5 => (key, Value::Null),
                    _ => return,
                };
                map.insert(key, value);
            }
            _ => {}
        }
    }

    fn value(&mut self, ty: &Type, depth: usize) -> Value {
        match ty {
            Type::String if self.below(40) == 0 => "long ".repeat(300).into(),
            Type::String => self.pick(STRINGS).into(),
            Type::Bytes => self.pick(&["", "aGk=", "/+8A"]).into(),
            Type::Int32 => self.pick(&[0, 1, 1, -1, 300, i32::MAX, i32::MIN]).into(),
            Type::Int64 => self.pick(&[0, 1, -1, i64::MAX, i64::MIN]).into(),
            Type::Double => self.pick(&[json!(0), json!(-3), json!(0.1), json!(1e300)]),
            Type::Bool => self.pick(&[false, true]).into(),
            Type::List(item) => (0..=self.below(2))
                .map(|_| self.value(item, depth))
                .collect(),
            Type::Map(value) => (0..=self.below(2))
                .map(|_| (self.pick(STRINGS), self.value(value, depth)))
                .collect(),
            Type::Named(named) => self.named(named.schema(), depth),
            _ => self.free(),
        }
    }

    fn named(&mut self, schema: &Schema, depth: usize) -> Value {
        let props = SchemaSet::builtin()
            .get(SCHEMA_PROPS)
            .expect("the schema is built in");
        match (schema.short_name(), &schema.shape, self.below(2)) {
            ("JSONSchemaPropsOrArray", _, 0) => json!([self.named(props, depth)]),
            ("JSONSchemaPropsOrBool", _, 0) => self.pick(&[false, true]).into(),
            ("JSONSchemaPropsOrStringArray", _, 0) => json!([self.pick(STRINGS)]),
            (name, ..) if name.starts_with("JSONSchemaPropsOr") => self.named(props, depth),
            ("CustomResourceSubresourceStatus", ..) => json!({}),
            (_, Shape::Struct(_), _) if depth == 0 => json!({}),
            (_, Shape::Struct(_), _) => self.object(schema, depth - 1),
            (_, Shape::Quantity, _) => self
                .pick(&["0", "1", "1500m", "1Ki", "1024", "12e6"])
                .into(),
            (_, Shape::IntOrString, _) => {
                self.pick(&[json!(0), json!(-1), json!(""), json!("25%")])
            }
            (_, Shape::Time, _) => self
                .pick(&[
                    "1970-01-01T00:00:00Z",
                    "1969-07-20T20:17:40Z",
                    "2026-02-03T04:05:06Z",
                ])
                .into(),
            (_, Shape::MicroTime, _) => self
                .pick(&["1970-01-01T00:00:00.000000Z", "1960-02-03T04:05:06.999999Z"])
                .into(),
            _ => self.free(),
        }
    }

    fn free(&mut self) -> Value {
        json!({self.pick(STRINGS): [null, -1.5, self.pick(STRINGS), {}]})
    }

    fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())].clone()
    }

    /// A linear congruential generator, of whose state only the high bits are used.
    fn below(&mut self, bound: usize) -> usize {
        self.state = self
            .state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        (self.state >> 33) as usize % bound
    }
}

/// Text made of the given tokens, of which much is well-formed.
pub fn soup(tokens: &'static [&'static str], most: usize) -> BoxedStrategy<Vec<u8>> {
    let tokens = prop::collection::vec(prop::sample::select(tokens), 0..most);
    tokens
        .prop_map(|tokens| tokens.concat().into_bytes())
        .boxed()
}

/// The input with up to three bytes replaced, inserted or removed, or cut short.
pub fn damaged(input: BoxedStrategy<Vec<u8>>) -> BoxedStrategy<Vec<u8>> {
    let edits = prop::collection::vec((any::<Index>(), 0..7_u8, any::<u8>()), 0..4);
    let damage = |(mut bytes, edits): (Vec<u8>, Vec<(Index, u8, u8)>)| {
        for (index, edit, byte) in edits {
            let at = index.index(bytes.len() + 1);
            match edit {
                0 => bytes.truncate(at),
                1 | 2 if at < bytes.len() => bytes[at] = byte,
                3 | 4 if at < bytes.len() => drop(bytes.remove(at)),
                _ => bytes.insert(at, byte),
            }
        }
        bytes
    };
    (input, edits).prop_map(damage).boxed()
}
