//! Writes a value as YAML that parsers of YAML 1.1 and 1.2 read back unchanged.

use super::resolve::not_a_string;
use serde_json::{Map, Value};

/// Below this indentation collections are written in brackets, so that the text stays proportional to the value.
const MAX_INDENT: usize = 64;
/// Parsers look only 1,024 characters ahead for a key's colon. A longer key is announced by `?`.
const MAX_KEY_BYTES: usize = 1_000;

type Order = fn(&Map<String, Value>) -> Vec<(&String, &Value)>;

/// Keys are sorted, as in Kubernetes.
pub fn to_string(value: &Value) -> String {
    document(value, sorted)
}

/// Keys keep their order.
pub fn to_string_unsorted(value: &Value) -> String {
    document(value, |map| map.iter().collect())
}

fn document(value: &Value, order: Order) -> String {
    let mut out = String::new();
    block(&mut out, value, 0, order);
    out
}

/// Writes a node whose first line is already indented, and ends the line.
fn block(out: &mut String, value: &Value, indent: usize, order: Order) {
    let start = |out: &mut String, index: usize| pad(out, if index == 0 { 0 } else { indent });
    match value {
        Value::Array(items) if is_block(value, indent) => {
            for (index, item) in items.iter().enumerate() {
                start(out, index);
                out.push_str("- ");
                block(out, item, indent + 2, order);
            }
        }
        Value::Object(map) if is_block(value, indent) => {
            for (index, (key, value)) in order(map).into_iter().enumerate() {
                start(out, index);
                entry(out, key, value, indent, order);
            }
        }
        Value::String(text) if indent > 0 && fits_literal(text) => {
            out.push_str(if text.ends_with('\n') { "|\n" } else { "|-\n" });
            for line in text.lines() {
                pad(out, if line.is_empty() { 0 } else { indent });
                out.push_str(line);
                out.push('\n');
            }
        }
        Value::String(text) => out.extend([&string(text), "\n"]),
        _ => {
            flow(out, value, order);
            out.push('\n');
        }
    }
}

fn entry(out: &mut String, key: &str, value: &Value, indent: usize, order: Order) {
    let key = string(key);
    if key.len() > MAX_KEY_BYTES {
        out.extend(["? ", &key, "\n"]);
        pad(out, indent);
        out.push_str(": ");
        return block(out, value, indent + 2, order);
    }
    out.extend([&key, ":"]);
    if !is_block(value, indent + 2) {
        out.push(' ');
        return block(out, value, indent + 2, order);
    }
    let inner = if value.is_array() { indent } else { indent + 2 };
    out.push('\n');
    pad(out, inner);
    block(out, value, inner, order);
}

fn flow(out: &mut String, value: &Value, order: Order) {
    let comma = |index: usize| if index == 0 { "" } else { ", " };
    match value {
        Value::Array(items) => {
            out.push('[');
            for (index, item) in items.iter().enumerate() {
                out.push_str(comma(index));
                flow(out, item, order);
            }
            out.push(']');
        }
        Value::Object(map) => {
            out.push('{');
            for (index, (key, value)) in order(map).into_iter().enumerate() {
                let key = quoted(key);
                let mark = if key.len() > MAX_KEY_BYTES { "? " } else { "" };
                out.extend([comma(index), mark, &key, ": "]);
                flow(out, value, order);
            }
            out.push('}');
        }
        Value::String(text) => out.push_str(&quoted(text)),
        scalar => out.push_str(&scalar.to_string()),
    }
}

fn is_block(value: &Value, indent: usize) -> bool {
    indent <= MAX_INDENT
        && match value {
            Value::Array(items) => !items.is_empty(),
            Value::Object(map) => !map.is_empty(),
            _ => false,
        }
}

fn sorted(map: &Map<String, Value>) -> Vec<(&String, &Value)> {
    let mut entries = Vec::from_iter(map);
    entries.sort_by_key(|(key, _)| *key);
    entries
}

fn pad(out: &mut String, width: usize) {
    out.extend(std::iter::repeat_n(' ', width));
}

fn needs_escape(c: char) -> bool {
    c.is_control()
        || matches!(
            c,
            '\u{2028}' | '\u{2029}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}'
        )
}

/// Several lines that a `|` block holds without indentation or chomping indicators.
fn fits_literal(text: &str) -> bool {
    text.contains('\n')
        && !text.starts_with([' ', '\t', '\n'])
        && !text.ends_with("\n\n")
        && !text.contains(|c: char| needs_escape(c) && !matches!(c, '\n' | '\t'))
}

fn string(text: &str) -> String {
    if is_plain(text) {
        text.to_owned()
    } else {
        quoted(text)
    }
}

fn is_plain(text: &str) -> bool {
    // Other parsers read dates, `1:30` and overflowing floats as what they look like.
    let looks_numeric = text.starts_with(|c: char| c.is_ascii_digit())
        && (text.contains(':')
            || text.as_bytes().get(4) == Some(&b'-')
            || text.starts_with("0x")
            || text.parse::<f64>().is_ok());
    text.starts_with(|c: char| c.is_alphanumeric() || c == '/')
        && !text.ends_with([' ', ':'])
        && !text.contains(needs_escape)
        && !text.contains(": ")
        && !text.contains(" #")
        && !looks_numeric
        && not_a_string(text).is_none()
}

fn quoted(text: &str) -> String {
    let mut out = String::from('"');
    for c in text.chars() {
        match c {
            '"' | '\\' => out.extend(['\\', c]),
            '\n' => out.push_str("\\n"),
            '\t' => out.push_str("\\t"),
            c if needs_escape(c) => out.push_str(&format!("\\u{:04x}", u32::from(c))),
            c => out.push(c),
        }
    }
    out + "\""
}
