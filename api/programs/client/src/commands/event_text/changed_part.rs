//! Shortens the two values of a changed field to the part that differs.

use crate::output::escape;
use serde_json::Value;
use similar::{DiffTag, TextDiff};
use std::time::Duration;

/// In characters: values up to this length are shown whole, and of longer ones this much around the difference, up to the limit.
const WHOLE: usize = 40;
const CONTEXT: usize = 20;
const LIMIT: usize = 100;
const DIFF_TIMEOUT: Duration = Duration::from_millis(50);

pub fn of(from: &Value, to: &Value) -> (String, String) {
    let mut sides = [from, to].map(plain);
    if from.is_string() && to.is_string() && sides.iter().any(|side| side.chars().count() > WHOLE) {
        sides = without_common_ends(&changed_lines(&sides));
    }
    sides.map(|side| shorten(&side, LIMIT)).into()
}

/// An object's name comes first, because it tells the most.
pub fn plain(value: &Value) -> String {
    match value {
        Value::Null => "(none)".to_owned(),
        Value::String(text) => text.clone(),
        other => name_first(other).to_string(),
    }
}

fn name_first(value: &Value) -> Value {
    match value {
        Value::Array(items) => items.iter().map(name_first).collect(),
        Value::Object(fields) => fields
            .get_key_value("name")
            .into_iter()
            .chain(fields)
            .map(|(key, value)| (key.clone(), value.clone()))
            .collect(),
        other => other.clone(),
    }
}

pub fn shorten(text: &str, limit: usize) -> String {
    match text.char_indices().nth(limit) {
        Some((end, _)) => escape(&text[..end]) + "…",
        None => escape(text),
    }
}

/// Each run of equal lines becomes an ellipsis.
fn changed_lines(sides: &[String; 2]) -> [String; 2] {
    let [old, new] = sides
        .each_ref()
        .map(|side| Vec::from_iter(side.split('\n')));
    let mut shown = [String::new(), String::new()];
    for step in TextDiff::configure()
        .timeout(DIFF_TIMEOUT)
        .diff_slices(&old, &new)
        .ops()
    {
        for (side, lines) in shown
            .iter_mut()
            .zip([&old[step.old_range()], &new[step.new_range()]])
        {
            *side += &match (step.tag(), lines) {
                (DiffTag::Equal, _) => "…".to_owned(),
                (_, [""]) => "\n".to_owned(),
                _ => lines.join("\n"),
            };
        }
    }
    shown
}

fn without_common_ends(sides: &[String; 2]) -> [String; 2] {
    let [old, new] = sides.each_ref().map(|side| Vec::from_iter(side.chars()));
    let prefix = old
        .iter()
        .zip(&new)
        .take_while(|(one, other)| one == other)
        .count();
    let suffix = old[prefix..]
        .iter()
        .rev()
        .zip(new[prefix..].iter().rev())
        .take_while(|(one, other)| one == other)
        .count();
    let (start, end) = (
        prefix.saturating_sub(CONTEXT),
        suffix.saturating_sub(CONTEXT),
    );
    let mark = |cut: usize| if cut > 0 { "…" } else { "" };
    [old, new].map(|side| {
        format!(
            "{}{}{}",
            mark(start),
            String::from_iter(&side[start..side.len() - end]),
            mark(end)
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_difference_is_shown() {
        let (long, near) = ("é".repeat(200), "é".repeat(CONTEXT));
        for (from, to, expected) in [
            (json!("web:1"), json!("web:2"), "web:1 | web:2".to_owned()),
            (
                json!(format!("{long}1{long}")),
                json!(format!("{long}22{long}")),
                format!("…{near}1{near}… | …{near}22{near}…"),
            ),
            (
                json!(format!("{long}\na: 1\n{long}\nb: 2\n")),
                json!(format!("{long}\na: 3\n{long}\nb: 4\n")),
                "…a: 1…b: 2… | …a: 3…b: 4…".to_owned(),
            ),
            (
                json!(long),
                json!(format!("{long}\n")),
                r"… | …\n".to_owned(),
            ),
            (
                json!(null),
                json!([{"kind": "User", "name": "ann"}]),
                r#"(none) | [{"name":"ann","kind":"User"}]"#.to_owned(),
            ),
        ] {
            let (from, to) = of(&from, &to);
            assert_eq!(format!("{from} | {to}"), expected);
        }
    }
}
