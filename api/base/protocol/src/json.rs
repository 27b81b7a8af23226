//! Encodes and decodes messages, whose embedded objects may be nested deeper than serde_json reads.
//!
//! An embedded object is taken as raw text, which serde cannot do inside a flattened field or a derived tagged or untagged enum. So
//! flattened structs embed no objects, and the enums of stream lines choose their variant by hand.

use eventstore::json::{MAX_DEPTH, parse};
use serde::de::{DeserializeOwned, Error};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;
use serde_json::value::RawValue;
use std::ops::{Deref, DerefMut};

/// More levels than any message has around an embedded object.
const MESSAGE_DEPTH: usize = 16;

/// A message as compact JSON.
pub fn to_json(message: &impl Serialize) -> String {
    serde_json::to_string(message).expect("the keys of a message's maps are strings")
}

/// A message as a line of a stream.
pub fn to_line(message: &impl Serialize) -> String {
    to_json(message) + "\n"
}

/// A message with the text that it was read from. It is serialized from that text, so `-o json` shows exactly the fields that a server
/// of any release sent, whatever was done to the decoded message.
#[derive(Clone, Debug, Default)]
pub struct Received<T> {
    message: T,
    text: Box<RawValue>,
}

impl<T> Received<T> {
    /// Reads the same text as another type.
    pub(crate) fn parse<U: DeserializeOwned, E: Error>(&self) -> Result<U, E> {
        serde_json::from_str(self.text.get()).map_err(E::custom)
    }
}

impl<T> Deref for Received<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.message
    }
}

impl<T> DerefMut for Received<T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.message
    }
}

impl<'de, T: DeserializeOwned> Deserialize<'de> for Received<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let text = Box::<RawValue>::deserialize(from)?;
        let message = serde_json::from_str(text.get()).map_err(D::Error::custom)?;
        Ok(Self { message, text })
    }
}

impl<T> Serialize for Received<T> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let value = parse(self.text.get().as_bytes(), MAX_DEPTH + MESSAGE_DEPTH);
        value.map_err(serde::ser::Error::custom)?.serialize(to)
    }
}

/// Reads a Kubernetes object, or a part of one.
pub(crate) fn embedded<'de, D: Deserializer<'de>>(from: D) -> Result<Value, D::Error> {
    let text = Box::<RawValue>::deserialize(from)?;
    parse(text.get().as_bytes(), MAX_DEPTH).map_err(D::Error::custom)
}

/// Like `embedded`, with `None` for null.
pub(crate) fn optional<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Value>, D::Error> {
    Ok(Some(embedded(from)?).filter(|value| !value.is_null()))
}
