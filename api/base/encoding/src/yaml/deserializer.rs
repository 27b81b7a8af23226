//! Fills a Rust type from a parsed file. The field's type decides whether `010` is a number or a string, and errors name the field.

use super::file::Error;
use super::resolve;
use serde::de::value::StrDeserializer;
use serde::de::{self, DeserializeSeed, Error as _, MapAccess, SeqAccess, Visitor};
use serde_json::Value;
use std::fmt::Display;

/// One node in two readings of the same shape.
#[derive(Clone, Copy)]
pub(super) struct Deserializer<'a> {
    pub value: &'a Value,
    /// With its scalars as they are written.
    pub text: &'a Value,
}

impl de::Error for Error {
    fn custom<T: Display>(message: T) -> Self {
        Self::Field {
            path: String::new(),
            message: message.to_string(),
        }
    }
}

fn below(step: &str, mut error: Error) -> Error {
    if let Error::Field { path, .. } = &mut error {
        path.insert_str(0, step);
    }
    error
}

impl<'de> de::Deserializer<'de> for Deserializer<'de> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.value {
            Value::Array(_) => self.deserialize_seq(visitor),
            Value::Object(_) => self.deserialize_map(visitor),
            scalar => scalar.deserialize_any(visitor).map_err(Error::custom),
        }
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match (self.value, self.value.as_str().map(resolve::legacy)) {
            (Value::Null, _) => visitor.visit_bool(false),
            (_, Some(Value::Bool(value))) => visitor.visit_bool(value),
            _ => self.deserialize_any(visitor),
        }
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.text {
            Value::Null => visitor.visit_str(""),
            Value::String(text) => visitor.visit_str(text),
            Value::Bool(_) | Value::Number(_) => visitor.visit_string(self.text.to_string()),
            _ => self.deserialize_any(visitor),
        }
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_str(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.value {
            Value::Null => visitor.visit_none(),
            _ => visitor.visit_some(self),
        }
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.value {
            Value::Null | Value::Array(_) => visitor.visit_seq(Items {
                list: self,
                next: 0,
            }),
            _ => self.deserialize_any(visitor),
        }
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let keys = match self.value {
            Value::Null => None,
            Value::Object(map) => Some(map.keys()),
            // Serde would fill a struct's fields by position.
            Value::Array(_) => return Err(Error::invalid_type(de::Unexpected::Seq, &visitor)),
            _ => return self.deserialize_any(visitor),
        };
        visitor.visit_map(Entries {
            map: self,
            keys,
            key: "",
        })
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.deserialize_map(visitor)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.value
            .deserialize_enum(name, variants, visitor)
            .map_err(Error::custom)
    }

    serde::forward_to_deserialize_any! {
        i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char bytes byte_buf unit unit_struct tuple tuple_struct identifier ignored_any
    }
}

struct Items<'a> {
    list: Deserializer<'a>,
    next: usize,
}

impl<'de> SeqAccess<'de> for Items<'de> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        let index = self.next;
        self.next += 1;
        let (value, text) = (self.list.value.get(index), &self.list.text[index]);
        let item = value.map(|value| seed.deserialize(Deserializer { value, text }));
        item.transpose()
            .map_err(|error| below(&format!("[{index}]"), error))
    }
}

struct Entries<'a> {
    map: Deserializer<'a>,
    keys: Option<serde_json::map::Keys<'a>>,
    /// The key that was returned last.
    key: &'a str,
}

impl<'de> MapAccess<'de> for Entries<'de> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        let Some(key) = self.keys.as_mut().and_then(Iterator::next) else {
            return Ok(None);
        };
        self.key = key;
        seed.deserialize(StrDeserializer::new(key)).map(Some)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Error> {
        let (value, text) = (&self.map.value[self.key], &self.map.text[self.key]);
        seed.deserialize(Deserializer { value, text })
            .map_err(|error| below(&format!(".{}", self.key), error))
    }
}
