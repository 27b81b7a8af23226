//! The walk that brings a value into canonical form: a field at a time, by its type.
//!
//! It goes on after a wrong type, as Go's decoder does, for an error of a type's own reader outranks it; the first wrong type is told.

use super::decode::Converted;
use super::{Field, Fields, Schema, SchemaSet, Shape, Type, scalars};
use encoding::go::go_quote;
use encoding::json::{MAX_STRICT_ERRORS, reported_path};
use encoding::weight::{self, Budget};
use serde_json::{Map, Value, json};
use std::sync::LazyLock;
use types::quantity::Quantity;

/// A schema may contain itself, and a struct takes far more stack to walk than a level of free-form JSON.
const MAX_STRUCT_DEPTH: usize = 100;

const SCHEMA_PROPS: &str =
    "io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.JSONSchemaProps";

/// In whose words a wrong type is told.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Words {
    /// Kubernetes' JSON decoder.
    #[default]
    Json,
    /// Its converter of unstructured objects.
    Unstructured,
}

/// Brings a value into the canonical form of its schema; the error is the first wrong type.
pub(super) fn walk(schema: &Schema, value: Value, words: Words) -> Result<Converted, String> {
    let mut walk = Walk {
        words,
        ..Walk::default()
    };
    let value = match (&schema.shape, value) {
        (Shape::Struct(fields), Value::Object(map)) => walk.fields(schema, fields, map)?,
        (Shape::Struct(_), other) => {
            return Err(format!(
                "json: cannot unmarshal {} into Go value of type {}",
                name_of(&other),
                schema.go_name()
            ));
        }
        (_, other) => other,
    };
    match walk.saved {
        Some(error) => Err(error),
        None => Ok(Converted {
            value,
            strict: walk.strict,
        }),
    }
}

/// What Go calls a JSON value in a type error.
pub fn name_of(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "bool",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    }
}

#[derive(Default)]
struct Walk<'a> {
    /// `spec.containers[0]`, for strict errors.
    path: String,
    /// `spec`, `containers`: the fields alone, for type errors.
    stack: Vec<&'a str>,
    /// The struct whose field is being read.
    owner: &'a str,
    /// The first type error; reading goes on, as Go's does, for an error of a type's own reader outranks it.
    saved: Option<String>,
    strict: Vec<String>,
    words: Words,
    /// For the zero values that are added.
    budget: Budget,
}

impl<'a> Walk<'a> {
    fn fields(
        &mut self,
        schema: &'a Schema,
        fields: &'a Fields,
        map: Map<String, Value>,
    ) -> Result<Value, String> {
        if self.stack.len() >= MAX_STRUCT_DEPTH {
            return Err(format!(
                "fields are nested more than {MAX_STRUCT_DEPTH} levels deep"
            ));
        }
        let outer = std::mem::replace(&mut self.owner, schema.short_name());
        let mut slots: Vec<Option<Value>> = vec![None; fields.list.len()];
        let mut unknown = Map::new();
        for (key, value) in map {
            let length = self.enter_key(&key);
            match fields.index.get(&key) {
                None if schema.preserves_unknown => {
                    unknown.insert(key, value);
                }
                None if self.strict.len() < MAX_STRICT_ERRORS => self.strict.push(format!(
                    "unknown field {}",
                    go_quote(reported_path(&self.path))
                )),
                None => {}
                Some(_) if value.is_null() => {}
                Some(index) => {
                    let field = &fields.list[*index];
                    self.stack.push(&field.name);
                    slots[*index] = self.value(&field.ty, field.go.as_deref(), value)?;
                    self.stack.pop();
                }
            }
            self.path.truncate(length);
        }
        self.owner = outer;
        let kept = fields.list.iter().zip(&slots).filter(|(field, slot)| {
            field.always || slot.as_ref().is_some_and(|it| !is_omitted(field, it))
        });
        let mut object = Map::with_capacity(kept.count());
        for (field, slot) in fields.list.iter().zip(slots) {
            match slot {
                Some(value) if !is_omitted(field, &value) => {
                    object.insert(field.name.clone(), value)
                }
                _ if field.always => {
                    let unset = if field.pointer {
                        Value::Null
                    } else {
                        zero(&field.ty)
                    };
                    let first = if object.is_empty() {
                        weight::COLLECTION
                    } else {
                        0
                    };
                    self.budget
                        .charge(first + weight::ITEM + weight::of(&unset))?;
                    object.insert(field.name.clone(), unset)
                }
                _ => None,
            };
        }
        unknown.sort_keys();
        object.extend(unknown);
        Ok(Value::Object(object))
    }

    /// None where the value is null or of a wrong type, which is saved. Err is what ends the reading at once.
    fn value(
        &mut self,
        ty: &'a Type,
        go: Option<&str>,
        value: Value,
    ) -> Result<Option<Value>, String> {
        let value = match (ty, value) {
            (_, Value::Null) => return Ok(None),
            (Type::Any, value) => value,
            (Type::String, Value::String(text)) => Value::String(text),
            (Type::Bool, Value::Bool(value)) => Value::Bool(value),
            (Type::Bytes, Value::String(text)) => match scalars::bytes(&text) {
                Ok(text) => Value::String(text),
                Err(error) => {
                    self.saved.get_or_insert(error);
                    return Ok(None);
                }
            },
            (Type::Double, Value::Number(number)) => Value::Number(scalars::number(number)),
            (Type::Int32 | Type::Int64, Value::Number(number)) => match number.as_i64() {
                Some(whole) if *ty == Type::Int64 || i32::try_from(whole).is_ok() => {
                    Value::Number(number)
                }
                _ => {
                    self.wrong_type(&format!("number {number}"), &Value::Number(number), ty, go);
                    return Ok(None);
                }
            },
            (Type::List(element), Value::Array(items)) => self.list(element, go, items)?,
            (Type::Map(element), Value::Object(map)) => self.map(element, go, map)?,
            (Type::Named(named), value) => return self.named(named.schema(), ty, go, value),
            (_, other) => {
                self.wrong_type(name_of(&other), &other, ty, go);
                return Ok(None);
            }
        };
        Ok(Some(value))
    }

    fn list(
        &mut self,
        element: &'a Type,
        go: Option<&str>,
        items: Vec<Value>,
    ) -> Result<Value, String> {
        let go = go.map(go_element);
        let mut list = Vec::with_capacity(items.len());
        for (index, item) in items.into_iter().enumerate() {
            let length = self.path.len();
            self.path.push('[');
            self.path.push_str(&index.to_string());
            self.path.push(']');
            let item = self.value(element, go, item)?;
            self.path.truncate(length);
            list.push(self.or_zero(item, element)?);
        }
        Ok(Value::Array(list))
    }

    fn map(
        &mut self,
        element: &'a Type,
        go: Option<&str>,
        mut map: Map<String, Value>,
    ) -> Result<Value, String> {
        let go = go.map(go_element);
        for (key, slot) in &mut map {
            let length = self.enter_key(key);
            let value = self.value(element, go, slot.take())?;
            self.path.truncate(length);
            *slot = self.or_zero(value, element)?;
        }
        if !map.keys().is_sorted() {
            map.sort_keys();
        }
        Ok(Value::Object(map))
    }

    fn named(
        &mut self,
        schema: &'a Schema,
        ty: &'a Type,
        go: Option<&str>,
        value: Value,
    ) -> Result<Option<Value>, String> {
        let value = match (&schema.shape, value) {
            (Shape::Struct(fields), Value::Object(map)) => self.fields(schema, fields, map)?,
            (Shape::Struct(_), other) => {
                self.wrong_type(name_of(&other), &other, ty, go);
                return Ok(None);
            }
            (Shape::Any, value) if schema.name.starts_with(SCHEMA_PROPS) => {
                return self.schema_union(schema, value);
            }
            (Shape::Any, value) => value,
            (Shape::Quantity, value) => {
                let text = match &value {
                    Value::String(text) => text.trim().to_owned(),
                    other => other.to_string(),
                };
                Value::String(
                    Quantity::parse(&text)
                        .map_err(|error| error.to_string())?
                        .to_string(),
                )
            }
            (Shape::IntOrString, Value::String(text)) => Value::String(text),
            (Shape::IntOrString, Value::Number(number))
                if number
                    .as_i64()
                    .is_some_and(|number| i32::try_from(number).is_ok()) =>
            {
                Value::Number(number)
            }
            (Shape::IntOrString, Value::Number(number)) => {
                return Err(self.type_error(&format!("number {number}"), "int32"));
            }
            (Shape::IntOrString, other) => return Err(self.type_error(name_of(&other), "int32")),
            (Shape::Time | Shape::MicroTime, Value::String(text)) => {
                match scalars::time(&text, matches!(schema.shape, Shape::MicroTime))? {
                    Some(text) => Value::String(text),
                    None => return Ok(None),
                }
            }
            (Shape::Time | Shape::MicroTime, other) => {
                return Err(self.type_error(name_of(&other), "string"));
            }
        };
        Ok(Some(value))
    }

    /// The types of a CustomResourceDefinition that hold a schema or something else: `JSONSchemaPropsOrBool` and the like.
    /// Kubernetes drops unknown fields inside them without reporting them.
    fn schema_union(&mut self, union: &Schema, value: Value) -> Result<Option<Value>, String> {
        static SCHEMA: LazyLock<Type> = LazyLock::new(|| {
            let named = SchemaSet::builtin().reference(SCHEMA_PROPS);
            named.cloned().map_or(Type::Any, Type::Named)
        });
        static STRING: Type = Type::String;
        let reported = self.strict.len();
        let value = match (&union.name[SCHEMA_PROPS.len()..], value) {
            (_, value @ Value::Object(_)) => self.value(&SCHEMA, None, value)?,
            ("OrBool", value @ Value::Bool(_)) => Some(value),
            ("OrBool", _) => return Err("boolean or JSON schema expected".to_owned()),
            ("OrArray", Value::Array(items)) => Some(self.list(&SCHEMA, None, items)?),
            ("OrStringArray", Value::Array(items)) => Some(self.list(&STRING, None, items)?),
            _ => None,
        };
        self.strict.truncate(reported);
        Ok(value)
    }

    fn or_zero(&self, value: Option<Value>, ty: &Type) -> Result<Value, String> {
        value.map_or_else(
            || {
                let zero = zero(ty);
                self.budget.charge(weight::of(&zero)).map(|()| zero)
            },
            Ok,
        )
    }

    fn enter_key(&mut self, key: &str) -> usize {
        let length = self.path.len();
        if length > 0 {
            self.path.push('.');
        }
        self.path.push_str(key);
        length
    }

    fn wrong_type(&mut self, shown: &str, found: &Value, ty: &Type, go: Option<&str>) {
        if self.saved.is_none() {
            let go = go.map_or_else(|| ty.go_name(), str::to_owned);
            self.saved = Some(if self.words == Words::Unstructured {
                converter_error(found, ty, &go)
            } else {
                self.type_error(shown, &go)
            });
        }
    }

    fn type_error(&self, found: &str, go: &str) -> String {
        format!(
            "json: cannot unmarshal {found} into Go struct field {}.{} of type {go}",
            self.owner,
            self.stack.join(".")
        )
    }
}

/// A type error as Kubernetes' converter of unstructured objects says it.
fn converter_error(found: &Value, ty: &Type, go: &str) -> String {
    let kind = match found {
        Value::Null => "invalid",
        Value::Bool(_) => "bool",
        Value::Number(number) if number.is_f64() => "float64",
        Value::Number(_) => "int64",
        Value::String(_) => "string",
        Value::Array(_) => "slice",
        Value::Object(_) => "map",
    };
    match (ty, kind) {
        (Type::List(_) | Type::Bytes, kind) => format!("cannot restore slice from {kind}"),
        (Type::Map(_), kind) => format!("cannot restore map from {kind}"),
        (Type::Named(_), kind) => format!("cannot restore struct from: {kind}"),
        (Type::String, "int64") | (Type::Int32 | Type::Int64, "int64" | "float64") => {
            format!("cannot convert {kind} to {go}")
        }
        (scalar, _) => format!("unrecognized type: {}", scalar.go_name()),
    }
}

/// The element of a Go list or map type: `[]v1.Verb` -> `v1.Verb`.
fn go_element(go: &str) -> &str {
    go.split_once(']').map_or(go, |(_, element)| element)
}

/// Go's `omitempty`.
fn is_omitted(field: &Field, value: &Value) -> bool {
    if field.pointer {
        return false;
    }
    match (&field.ty, value) {
        (Type::List(_), Value::Array(items)) => items.is_empty(),
        (Type::Map(_), Value::Object(map)) => map.is_empty(),
        (Type::String | Type::Bytes, Value::String(text)) => text.is_empty(),
        (Type::Bool, Value::Bool(value)) => !value,
        (Type::Int32 | Type::Int64 | Type::Double, value) => value.as_f64() == Some(0.0),
        _ => false,
    }
}

/// What Go writes for a value that was never set.
fn zero(ty: &Type) -> Value {
    match ty {
        Type::String | Type::Bytes => json!(""),
        Type::Int32 | Type::Int64 | Type::Double => json!(0),
        Type::Bool => json!(false),
        Type::List(_) | Type::Map(_) | Type::Any => Value::Null,
        Type::Named(_) => match ty.schema() {
            Some(schema) => match &schema.shape {
                Shape::Struct(fields) => {
                    let always = fields.list.iter().filter(|field| field.always);
                    let zero = |field: &Field| {
                        if field.pointer {
                            Value::Null
                        } else {
                            zero(&field.ty)
                        }
                    };
                    Value::Object(
                        always
                            .map(|field| (field.name.clone(), zero(field)))
                            .collect(),
                    )
                }
                Shape::Quantity => json!("0"),
                Shape::IntOrString => json!(0),
                Shape::Time | Shape::MicroTime | Shape::Any => Value::Null,
            },
            None => Value::Null,
        },
    }
}
