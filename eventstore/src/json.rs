//! The JSON of stored objects: what may be stored, and a reader for all of it.
//!
//! `serde_json::Value`'s own reader is not enough. It stops at 128 levels, and it replaces a map that starts with
//! [`RESERVED_KEY`] by the JSON inside that key's string, without any depth limit.

use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;
use serde_json::{Map, Value};
use std::fmt;

/// The deepest nesting of maps and lists in a stored object. The object itself is level 1.
pub const MAX_DEPTH: usize = 500;
/// A depth that serde_json reads, with room to spare.
pub(crate) const SHALLOW_DEPTH: usize = 100;
/// The map key that serde_json gives a meaning of its own.
pub const RESERVED_KEY: &str = "$serde_json::private::RawValue";

/// Why a value cannot be stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unstorable {
    #[error("the object is nested more than {MAX_DEPTH} levels deep")]
    TooDeep,
    #[error("the map key {RESERVED_KEY:?} is reserved")]
    ReservedKey,
}

/// Checks that the servers and the agents can read this value back.
pub fn check(value: &Value) -> Result<(), Unstorable> {
    if is_deeper_than(value, MAX_DEPTH) {
        Err(Unstorable::TooDeep)
    } else if has_reserved_key(value) {
        Err(Unstorable::ReservedKey)
    } else {
        Ok(())
    }
}

/// Recurses no further than `levels`.
pub(crate) fn is_deeper_than(value: &Value, levels: usize) -> bool {
    let deeper = |inner| is_deeper_than(inner, levels - 1);
    match value {
        Value::Array(items) => levels == 0 || items.iter().any(deeper),
        Value::Object(map) => levels == 0 || map.values().any(deeper),
        _ => false,
    }
}

fn has_reserved_key(value: &Value) -> bool {
    match value {
        Value::Array(items) => items.iter().any(has_reserved_key),
        Value::Object(map) => map
            .iter()
            .any(|(key, value)| key == RESERVED_KEY || has_reserved_key(value)),
        _ => false,
    }
}

/// Whether JSON text is nested more than `levels` deep.
pub(crate) fn text_is_deeper_than(text: &[u8], levels: usize) -> bool {
    if encoding::scan::depth_bound(text) <= levels {
        return false;
    }
    let (mut depth, mut in_string) = (0usize, false);
    let mut bytes = text.iter();
    while let Some(byte) = bytes.next() {
        match (byte, in_string) {
            (b'\\', true) => {
                bytes.next();
            }
            (b'"', _) => in_string = !in_string,
            (b'{' | b'[', false) if depth == levels => return true,
            (b'{' | b'[', false) => depth += 1,
            (b'}' | b']', false) => depth = depth.saturating_sub(1),
            _ => {}
        }
    }
    false
}

/// Parses JSON of any depth. Maps and lists below level `max_depth` are left out, so that no code that recurses over
/// the result can overflow its stack.
pub fn parse(text: &[u8], max_depth: usize) -> Result<Value, serde_json::Error> {
    let reader = Reader {
        levels: max_depth,
        parser_levels: SHALLOW_DEPTH,
    };
    // One check of the whole text is faster than one of each string.
    let mut parser =
        serde_json::Deserializer::from_str(str::from_utf8(text).map_err(Error::custom)?);
    let value = reader.deserialize(&mut parser)?;
    parser.end()?;
    Ok(value.unwrap_or_default())
}

/// Reads one value; `None` for a map or list that is too deep.
#[derive(Clone, Copy)]
struct Reader {
    /// Levels that may still be opened.
    levels: usize,
    /// Levels that the current serde_json parser may still open.
    parser_levels: usize,
}

impl Reader {
    fn inner(self) -> Option<Self> {
        Some(Self {
            levels: self.levels.checked_sub(1)?,
            parser_levels: self.parser_levels - 1,
        })
    }
}

impl<'de> DeserializeSeed<'de> for Reader {
    type Value = Option<Value>;

    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> Result<Self::Value, D::Error> {
        if self.parser_levels > 0 {
            return parser.deserialize_any(self);
        }
        // serde_json skips over a raw value without recursion, and a new parser starts with a new depth budget.
        let raw: &RawValue = serde::Deserialize::deserialize(parser)?;
        let reader = Self {
            parser_levels: SHALLOW_DEPTH,
            ..self
        };
        serde_json::Deserializer::from_str(raw.get())
            .deserialize_any(reader)
            .map_err(D::Error::custom)
    }
}

impl<'de> Visitor<'de> for Reader {
    type Value = Option<Value>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> Result<Self::Value, E> {
        Ok(Some(Value::Null))
    }

    fn visit_bool<E>(self, value: bool) -> Result<Self::Value, E> {
        Ok(Some(value.into()))
    }

    fn visit_i64<E>(self, value: i64) -> Result<Self::Value, E> {
        Ok(Some(value.into()))
    }

    fn visit_u64<E>(self, value: u64) -> Result<Self::Value, E> {
        Ok(Some(value.into()))
    }

    fn visit_f64<E>(self, value: f64) -> Result<Self::Value, E> {
        Ok(Some(value.into()))
    }

    fn visit_str<E>(self, value: &str) -> Result<Self::Value, E> {
        Ok(Some(value.into()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut access: A) -> Result<Self::Value, A::Error> {
        let Some(inner) = self.inner() else {
            return IgnoredAny.visit_seq(access).map(|_| None);
        };
        let mut items = Vec::new();
        while let Some(item) = access.next_element_seed(inner)? {
            items.extend(item);
        }
        Ok(Some(Value::Array(items)))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut access: A) -> Result<Self::Value, A::Error> {
        let Some(inner) = self.inner() else {
            return IgnoredAny.visit_map(access).map(|_| None);
        };
        let mut map = Map::new();
        while let Some(key) = access.next_key::<String>()? {
            if let Some(value) = access.next_value_seed(inner)? {
                map.insert(key, value);
            }
        }
        Ok(Some(Value::Object(map)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn nested(depth: usize) -> String {
        format!(
            "{}{{}}{}",
            r#"{"a":"#.repeat(depth - 1),
            "}".repeat(depth - 1)
        )
    }

    #[test]
    fn text_is_read_whole_up_to_the_limit_and_cut_below_it() {
        for depth in [1, 99, 100, 101, 128, 200, 201, 499, 500, 501, 100_000] {
            let text = nested(depth);
            let value = parse(text.as_bytes(), MAX_DEPTH).unwrap();
            let written = value.to_string();
            assert_eq!(written, nested(depth.min(MAX_DEPTH)), "{depth}");
            assert_eq!(check(&value), Ok(()), "{depth}");
            assert_eq!(text_is_deeper_than(text.as_bytes(), 100), depth > 100);
        }
        let deepest = parse(nested(MAX_DEPTH).as_bytes(), MAX_DEPTH).unwrap();
        assert_eq!(check(&vec![deepest].into()), Err(Unstorable::TooDeep));
        let cut = parse(br#"[1,[2,[3],{"a":4}],{"b":[5],"c":null}]"#, 2).unwrap();
        assert_eq!(cut, json!([1, [2], {"c": null}]));
        assert!(!text_is_deeper_than(br#"[["\"[[", "\\"], []]"#, 2));
    }

    #[test]
    fn values_are_read_as_written() {
        let plain = json!({"z": [true, null, -1, u64::MAX, 1.5, f64::MAX, "é\n"], "a": {}});
        let reserved = json!({"a": [{RESERVED_KEY: "not JSON"}]});
        for value in [&plain, &reserved] {
            let text = value.to_string();
            assert_eq!(parse(text.as_bytes(), MAX_DEPTH).unwrap().to_string(), text);
        }
        assert_eq!(check(&plain), Ok(()));
        assert_eq!(check(&reserved), Err(Unstorable::ReservedKey));
        for malformed in ["", "{", "{} x", &"[".repeat(1_000)] {
            assert!(parse(malformed.as_bytes(), MAX_DEPTH).is_err());
        }
    }
}
