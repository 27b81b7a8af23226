//! What a scalar's text means in YAML 1.1 as Kubernetes reads it, as a value and as a map's key.

use super::Dialect;
use crate::go::go_json;
use crate::json::from_float;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;

/// A finished node. A float is kept apart because it may be infinite, and because it prints differently as a key.
#[derive(Clone)]
pub(super) enum Node {
    Value(Value),
    Float(f64),
    /// The plain scalar `<<`.
    Merge,
    /// A plain scalar of a file: its text, which counts in a key, and its meaning as a value.
    Spelled(String, Box<Node>),
}

impl Node {
    pub const NULL: Self = Self::Value(Value::Null);

    pub fn into_value(self) -> Result<Value, String> {
        match self {
            Self::Value(value) => Ok(value),
            Self::Float(float) => from_float(float),
            Self::Merge => Ok("<<".into()),
            Self::Spelled(_, node) => node.into_value(),
        }
    }

    /// The key in JSON, and whether it was a string in YAML.
    pub fn into_key(self) -> Result<(String, bool), String> {
        match self {
            Self::Value(Value::String(text)) | Self::Spelled(text, _) => Ok((text, true)),
            Self::Value(Value::Null) => {
                Err("unsupported map key of type: %!s(<nil>), key: <nil>".to_owned())
            }
            Self::Value(key @ (Value::Array(_) | Value::Object(_))) => {
                Err(format!("yaml: invalid map key: {:.100}", go_json(&key)))
            }
            Self::Value(other) => Ok((other.to_string(), false)),
            Self::Float(float) => Ok((float_key(float as f32), false)),
            Self::Merge => Ok(("<<".to_owned(), true)),
        }
    }

    fn tag(&self) -> &'static str {
        match self {
            Self::Value(Value::Null) => "null",
            Self::Value(Value::Bool(_)) => "bool",
            Self::Value(Value::Number(_)) => "int",
            Self::Value(_) => "str",
            Self::Float(_) => "float",
            Self::Merge => "merge",
            Self::Spelled(_, node) => node.tag(),
        }
    }
}

/// A scalar with a tag, such as `!!int`. An unknown tag makes it a string.
pub(super) fn tagged(tag: &str, text: String, dialect: Dialect) -> Result<Node, String> {
    let long = tag
        .strip_prefix("!<tag:yaml.org,2002:")
        .and_then(|name| name.strip_suffix('>'));
    match tag.strip_prefix("!!").or(long).unwrap_or_default() {
        "binary" => {
            let bytes = STANDARD.decode(text.replace('\n', ""));
            let bytes = bytes.map_err(|_| "yaml: !!binary value contains invalid base64 data")?;
            Ok(Node::Value(String::from_utf8_lossy(&bytes).into()))
        }
        "float" if dialect == Dialect::LegacyFile => Ok(Node::Value(legacy_float(&text))),
        "" if dialect == Dialect::LegacyFile && tag != "!" => Ok(Node::Value(legacy(&text))),
        wanted @ ("null" | "bool" | "int" | "float" | "merge") => {
            let node = plain(text.clone());
            match (node.tag(), wanted) {
                ("int", "float") => Ok(node),
                (found, _) if found == wanted => Ok(node),
                (found, _) => Err(format!(
                    "yaml: cannot decode !!{found} `{text}` as a !!{wanted}"
                )),
            }
        }
        _ => Ok(Node::Value(text.into())),
    }
}

pub(super) fn untagged(text: String, dialect: Dialect) -> Node {
    let meaning = match (dialect, not_a_string(&text)) {
        (_, Some(Node::Merge)) => return Node::Merge,
        (Dialect::Request, Some(node)) => return node,
        (Dialect::LegacyFile, _) => Node::Value(legacy(&text)),
        (Dialect::File, Some(node)) | (_, Some(node @ Node::Value(Value::Null))) => node,
        _ => return Node::Value(text.into()),
    };
    Node::Spelled(text, Box::new(meaning))
}

/// A plain scalar in release 0.2: words ignore case, a leading 0 is not octal, `_` must be between digits, and `1.0` stays a float.
pub(super) fn legacy(text: &str) -> Value {
    let digits = text.trim_start_matches(['+', '-']).as_bytes();
    let is_no_integer = matches!(
        digits,
        [b'_', ..] | [.., b'_'] | [b'0', b'0'..=b'9' | b'_', ..] | [b'0', _, b'_', ..]
    ) || text.contains("__");
    match not_a_string(&text.to_ascii_lowercase()) {
        Some(Node::Value(value)) if !is_no_integer => value,
        _ => legacy_float(text),
    }
}

fn legacy_float(text: &str) -> Value {
    let float = text.parse().ok().and_then(serde_json::Number::from_f64);
    float.map_or_else(|| text.into(), Value::Number)
}

fn plain(text: String) -> Node {
    not_a_string(&text).unwrap_or(Node::Value(Value::String(text)))
}

/// What a plain scalar is, unless it is a string.
pub(super) fn not_a_string(text: &str) -> Option<Node> {
    Some(match text {
        "" | "~" | "null" | "Null" | "NULL" => Node::NULL,
        "y" | "Y" | "yes" | "Yes" | "YES" | "true" | "True" | "TRUE" | "on" | "On" | "ON" => {
            Node::Value(true.into())
        }
        "n" | "N" | "no" | "No" | "NO" | "false" | "False" | "FALSE" | "off" | "Off" | "OFF" => {
            Node::Value(false.into())
        }
        ".nan" | ".NaN" | ".NAN" => Node::Float(f64::NAN),
        ".inf" | ".Inf" | ".INF" | "+.inf" | "+.Inf" | "+.INF" => Node::Float(f64::INFINITY),
        "-.inf" | "-.Inf" | "-.INF" => Node::Float(f64::NEG_INFINITY),
        "<<" => Node::Merge,
        _ if text.starts_with("._") => return None,
        _ if text.starts_with(|c: char| c.is_ascii_digit() || matches!(c, '+' | '-' | '.')) => {
            let digits = text.replace('_', "");
            // A float that overflows is a string: `123e4567` is usually a commit's hash.
            let float = || digits.parse().ok().filter(|float: &f64| float.is_finite());
            return integer(&digits)
                .map(Node::Value)
                .or_else(|| float().map(Node::Float));
        }
        _ => return None,
    })
}

/// An integer with Go's prefixes: `0x`, `0o`, `0b`, or a leading 0 for octal.
fn integer(text: &str) -> Option<Value> {
    let unsigned = text.trim_prefix(['+', '-']);
    let (radix, digits) = match unsigned.as_bytes() {
        [b'0', b'x' | b'X', ..] => (16, &unsigned[2..]),
        [b'0', b'o' | b'O', ..] => (8, &unsigned[2..]),
        [b'0', b'b' | b'B', ..] => (2, &unsigned[2..]),
        [b'0', ..] => (8, unsigned),
        _ => (10, unsigned),
    };
    if digits.starts_with('+') {
        return None;
    }
    let magnitude = u64::from_str_radix(digits, radix).ok()?;
    if text.starts_with('-') {
        i64::try_from(-i128::from(magnitude)).ok().map(Value::from)
    } else {
        Some(magnitude.into())
    }
}

/// Go's `%g` of a float32.
fn float_key(float: f32) -> String {
    let scientific = format!("{float:e}");
    let parts = scientific.split_once('e');
    match parts.and_then(|(digits, exponent)| Some((digits, exponent.parse::<i32>().ok()?))) {
        Some((_, -4..6)) => float.to_string(),
        Some((digits, exponent)) => format!("{digits}e{exponent:+03}"),
        None => scientific
            .to_lowercase()
            .replace("inf", ".inf")
            .replace("nan", ".nan"),
    }
}
