//! Two versions of an object as a unified diff of their YAML.

use std::io::IsTerminal;

use anyhow::Result;
use serde_json::{Map, Value};
use similar::{ChangeTag, TextDiff};

use crate::output;

/// Lines shown around a change.
const CONTEXT_LINES: usize = 3;

/// A side that is `None` is empty. Reorders the fields of `to` to match `from`.
pub fn diff(from: &Option<Value>, to: &mut Option<Value>, names: &[String; 2]) -> Result<String> {
    if let (Some(from), Some(to)) = (from, to.as_mut()) {
        order_like(from, to);
    }
    Ok(unified(&side(from)?, &side(to)?, names))
}

/// Prints a diff escaped, and in colour on a terminal.
pub fn print(diff: &str) -> Result<()> {
    let text = output::escape_lines(diff);
    if std::io::stdout().is_terminal() && std::env::var_os("NO_COLOR").is_none() {
        return output::write(&coloured(&text));
    }
    output::write(&text)
}

/// Puts fields that both have in the first one's order: where a field stands says nothing, and would be shown as a change.
fn order_like(first: &Value, second: &mut Value) {
    match (first, second) {
        (Value::Object(first), Value::Object(second)) => {
            let mut rest = std::mem::take(second);
            let mut ordered = Map::new();
            for (name, before) in first {
                if let Some(mut now) = rest.shift_remove(name) {
                    order_like(before, &mut now);
                    ordered.insert(name.clone(), now);
                }
            }
            ordered.extend(rest);
            *second = ordered;
        }
        (Value::Array(first), Value::Array(second)) => {
            for (before, now) in first.iter().zip(second) {
                order_like(before, now);
            }
        }
        _ => {}
    }
}

fn side(object: &Option<Value>) -> Result<String> {
    object
        .as_ref()
        .map_or_else(|| Ok(String::new()), output::yaml)
}

fn unified(from: &str, to: &str, names: &[String; 2]) -> String {
    TextDiff::from_lines(from, to)
        .unified_diff()
        .context_radius(CONTEXT_LINES)
        .header(&names[0], &names[1])
        .to_string()
}

/// As `git diff` colours it.
fn coloured(unified: &str) -> String {
    let mut text = String::with_capacity(unified.len());
    for line in unified.lines() {
        let tag = match line.as_bytes().first() {
            Some(b'-') if !line.starts_with("--- ") => Some(ChangeTag::Delete),
            Some(b'+') if !line.starts_with("+++ ") => Some(ChangeTag::Insert),
            _ => None,
        };
        match tag {
            Some(ChangeTag::Delete) => text.push_str(&format!("\x1b[31m{line}\x1b[0m\n")),
            Some(ChangeTag::Insert) => text.push_str(&format!("\x1b[32m{line}\x1b[0m\n")),
            _ => text.push_str(&format!("{line}\n")),
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn order_is_no_difference() {
        let first = json!({"a": 1, "b": {"c": 1, "d": [{"e": 1, "f": 2}]}});
        let mut second = json!({"b": {"d": [{"f": 2, "e": 1}], "new": 3, "c": 1}, "a": 1});
        order_like(&first, &mut second);
        assert_eq!(
            second.to_string(),
            r#"{"a":1,"b":{"c":1,"d":[{"e":1,"f":2}],"new":3}}"#
        );
    }

    #[test]
    fn sides() {
        let check = |from: Option<Value>, to: Option<Value>, expected: &str| {
            let names = ["a".to_string(), "b".to_string()];
            assert_eq!(
                unified(&side(&from).unwrap(), &side(&to).unwrap(), &names),
                expected
            );
        };
        let object = |replicas: u32| Some(json!({ "kind": "X", "spec": { "replicas": replicas } }));
        check(object(1), object(1), "");
        check(
            object(1),
            object(2),
            "--- a\n+++ b\n@@ -1,3 +1,3 @@\n kind: X\n spec:\n-  replicas: 1\n+  replicas: 2\n",
        );
        check(
            None,
            object(2),
            "--- a\n+++ b\n@@ -0,0 +1,3 @@\n+kind: X\n+spec:\n+  replicas: 2\n",
        );
    }
}
