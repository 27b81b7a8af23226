//! YAML bodies, read as Kubernetes reads them, and YAML answers.
//!
//! Kubernetes' parser follows YAML 1.1 and is more lenient than the YAML 1.2 parsers of Rust, so the parser is here: `on` is true, `010`
//! is 8, a quoted string may continue at any indentation, and only the first document counts. Errors have Kubernetes' texts.

mod cursor;
mod emit;
mod flow;
mod parser;
mod resolve;
mod scalars;
#[cfg(test)]
mod tests;

pub use emit::to_string;
pub use parser::{MAX_ALIAS_BYTES, MAX_DEPTH};

use super::json;
use serde_json::Value;
use std::borrow::Cow;

/// The value, and a line for each key that came twice; the last one counts.
pub fn parse(text: &[u8]) -> Result<(Value, Vec<String>), String> {
    // Most of what is sent as YAML is JSON, such as kubectl's server-side apply.
    if text.trim_ascii_start().starts_with(b"{")
        && let Ok(mut parsed) = json::parse(text)
        && parsed.duplicates.is_empty()
    {
        whole_numbers(&mut parsed.value);
        return Ok((parsed.value, Vec::new()));
    }
    parser::parse(&normalized(text)?)
}

/// The error of strict validation for repeated keys.
pub fn strict_error(repeated: &[String]) -> String {
    format!("yaml: unmarshal errors:\n  {}", repeated.join("\n  "))
}

/// The text without a byte order mark, and with `\n` for every line break.
fn normalized(bytes: &[u8]) -> Result<String, String> {
    let utf16 = |rest: &[u8], unit: fn([u8; 2]) -> u16| {
        let units = rest.chunks_exact(2).map(|pair| unit([pair[0], pair[1]]));
        char::decode_utf16(units)
            .collect::<Result<String, _>>()
            .ok()
            .map(Cow::Owned)
    };
    let text = match bytes {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, rest @ ..] | rest => std::str::from_utf8(rest).ok().map(Cow::Borrowed),
    };
    let text = text.ok_or("yaml: invalid Unicode character")?;
    let text = text.replace("\r\n", "\n").replace(['\r', '\u{85}'], "\n");
    if text
        .chars()
        .any(|c| c.is_control() && !matches!(c, '\n' | '\t'))
    {
        return Err("yaml: control characters are not allowed".to_owned());
    }
    Ok(text)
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
