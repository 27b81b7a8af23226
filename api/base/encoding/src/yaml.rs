//! The one YAML parser and writer. [`parse`] reads a request's body, and [`mod@file`] the files on a machine.
//!
//! Kubernetes' parser follows YAML 1.1 and is more lenient than the YAML 1.2 parsers of Rust, so the parser is here: `on` is true, `010`
//! is 8, a quoted string may continue at any indentation, and only the first document counts. Errors have Kubernetes' texts.

mod budget;
mod cursor;
mod deserializer;
mod emit;
pub mod file;
mod flow;
mod parser;
mod resolve;
mod scalars;
#[cfg(test)]
mod tests;

pub use budget::Budget;
pub use emit::{to_string, to_string_unsorted};
pub use parser::MAX_DEPTH;

use super::json;
use encoding_rs::{Encoding, UTF_8};
use serde_json::Value;
use std::borrow::Cow;

/// How a text is read. All but `Request` have the syntax that [`mod@file`] describes.
#[derive(Clone, Copy, PartialEq)]
enum Dialect {
    Request,
    File,
    /// Every plain scalar but null is a string.
    FileAsText,
    /// Scalars mean what they did in release 0.2.
    LegacyFile,
}

/// The value, and a line for each key that came twice; the last one counts.
pub fn parse(text: &[u8]) -> Result<(Value, Vec<String>), String> {
    parse_within(text, &Budget::default())
}

/// Like [`parse`], for one of several documents that share a budget.
pub fn parse_within(text: &[u8], budget: &Budget) -> Result<(Value, Vec<String>), String> {
    if let Some(value) = as_json(text, Dialect::Request) {
        budget.charge(crate::weight::of(&value))?;
        return Ok((value, Vec::new()));
    }
    let text = decode_text(text).map_err(|_| "yaml: invalid Unicode character")?;
    let text = text.replace("\r\n", "\n").replace(['\r', '\u{85}'], "\n");
    if text.contains(|c: char| c.is_control() && !matches!(c, '\n' | '\t')) {
        return Err("yaml: control characters are not allowed".to_owned());
    }
    budget.charge(text.len())?;
    parser::parse(&text, budget)
}

/// Most of what is sent as YAML is JSON, such as kubectl's server-side apply.
fn as_json(text: &[u8], dialect: Dialect) -> Option<Value> {
    if !text.trim_ascii_start().starts_with(b"{") {
        return None;
    }
    let mut parsed = json::parse(text).ok()?;
    if dialect != Dialect::LegacyFile {
        whole_numbers(&mut parsed.value);
    }
    parsed.duplicates.is_empty().then_some(parsed.value)
}

/// The error of strict validation for repeated keys.
pub fn strict_error(repeated: &[String]) -> String {
    format!("yaml: unmarshal errors:\n  {}", repeated.join("\n  "))
}

/// The text without its byte order mark, which chooses between UTF-8 and UTF-16.
pub fn decode_text(bytes: &[u8]) -> Result<Cow<'_, str>, file::Error> {
    let (encoding, mark_bytes) = Encoding::for_bom(bytes).unwrap_or((UTF_8, 0));
    let name = if encoding == UTF_8 { "UTF-8" } else { "UTF-16" };
    encoding
        .decode_without_bom_handling_and_without_replacement(&bytes[mark_bytes..])
        .ok_or(file::Error::Encoding(name))
}

/// `1.0` becomes `1`, which an integer field takes.
fn whole_numbers(value: &mut Value) {
    match value {
        Value::Number(number) if number.is_f64() => {
            if let Some(Ok(whole)) = number.as_f64().map(json::from_float) {
                *value = whole;
            }
        }
        Value::Array(items) => items.iter_mut().for_each(whole_numbers),
        Value::Object(map) => map.values_mut().for_each(whole_numbers),
        _ => {}
    }
}
