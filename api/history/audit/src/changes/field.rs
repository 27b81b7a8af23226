//! The `field` filter: a path such as `spec.replicas`, `spec.containers[0].image` or `metadata.labels["app.kubernetes.io/name"]`.
//!
//! It reads every path that a diff prints. A list without an index, or with `[*]`, stands for all its items.
//! A key that has dots is also found without its brackets, as in `data.app.properties`.

use past::diff::Place;
use protocol::FieldChange;
use serde_json::Value;
use types::error::StatusError;

const MAX_STEPS: usize = 100;

pub struct FieldPath(Vec<Step>);

#[derive(PartialEq)]
enum Step {
    Key(String),
    Index(usize),
    AnyIndex,
    /// The item with these values, as `[type=Available]` names it.
    Keyed(Vec<(String, String)>),
}

impl FieldPath {
    pub fn parse(text: &str) -> Result<Self, StatusError> {
        steps(text).map(Self).ok_or_else(|| {
            StatusError::bad_request(format!(
                "invalid field {text:?}; use a path such as spec.replicas, spec.containers[0].image or metadata.labels[\"example.com/team\"]"
            ))
        })
    }

    pub fn is_in_status(&self) -> bool {
        matches!(self.0.first(), Some(Step::Key(key)) if key == "status")
    }

    /// The differences at and below this field. An absent version is null.
    pub fn diff(
        &self,
        kind: Option<&kinds::kind::Kind>,
        before: &Value,
        after: &Value,
    ) -> Vec<FieldChange> {
        let mut lines = Vec::new();
        walk(&self.0, &Place::root(kind), before, after, &mut lines);
        lines
    }
}

fn steps(text: &str) -> Option<Vec<Step>> {
    let mut steps = Vec::new();
    let mut rest = text;
    while !rest.is_empty() && steps.len() < MAX_STEPS {
        let (step, after) = match (rest.strip_prefix('['), rest.strip_prefix('.')) {
            (Some(inside), _) => bracket(inside)?,
            (_, Some(name)) => key(name)?,
            _ if steps.is_empty() => key(rest)?,
            _ => return None,
        };
        steps.push(step);
        rest = after;
    }
    rest.is_empty().then_some(steps)
}

/// A key and the text after it. As in kubectl's JSONPath, a backslash escapes a dot.
fn key(text: &str) -> Option<(Step, &str)> {
    let mut name = String::new();
    let mut rest = text.chars();
    while !rest.as_str().starts_with(['.', '[']) {
        match rest.next() {
            Some('\\') => name.push(rest.next()?),
            Some(']' | '{' | '}' | '=' | ',') => return None,
            Some(other) => name.push(other),
            None => break,
        }
    }
    (!name.is_empty()).then_some((Step::Key(name), rest.as_str()))
}

/// The step in brackets and the text after them. `text` starts after the `[`.
fn bracket(text: &str) -> Option<(Step, &str)> {
    for (quote, end) in [('"', "\"]"), ('\'', "']")] {
        if let Some(quoted) = text.strip_prefix(quote) {
            let (name, rest) = quoted.split_once(end)?;
            return Some((Step::Key(name.to_owned()), rest));
        }
    }
    match text.split_once(']')? {
        ("*", rest) => Some((Step::AnyIndex, rest)),
        (pairs, rest) if pairs.contains('=') => {
            let pairs = pairs.split(',').map(|pair| {
                pair.split_once('=')
                    .map(|(key, value)| (key.to_owned(), value.to_owned()))
            });
            Some((Step::Keyed(pairs.collect::<Option<_>>()?), rest))
        }
        (index, rest) => Some((Step::Index(index.parse().ok()?), rest)),
    }
}

fn walk(
    steps: &[Step],
    place: &Place,
    before: &Value,
    after: &Value,
    lines: &mut Vec<FieldChange>,
) {
    let Some((step, rest)) = steps.split_first() else {
        place.diff(before, after, usize::MAX, lines);
        return;
    };
    if let Step::Keyed(pairs) = step {
        let name =
            Vec::from_iter(pairs.iter().map(|(key, value)| format!("{key}={value}"))).join(",");
        return walk(
            rest,
            &place.item(&name, &name),
            keyed(before, pairs),
            keyed(after, pairs),
            lines,
        );
    }
    match (step, before.is_array() || after.is_array()) {
        (Step::Key(key), false) => walk_key(key.clone(), rest, place, before, after, lines),
        (_, false) => {}
        (Step::Index(index), true) => walk(
            rest,
            &place.item(&index.to_string(), &index.to_string()),
            &before[index],
            &after[index],
            lines,
        ),
        (_, true) => {
            let steps = if matches!(step, Step::Key(_)) {
                steps
            } else {
                rest
            };
            place
                .items(before, after)
                .for_each(|(item, old, new)| walk(steps, &item, old, new, lines));
        }
    }
}

/// Follows `key`, and each longer key that it forms with the next steps.
fn walk_key(
    mut key: String,
    mut rest: &[Step],
    place: &Place,
    before: &Value,
    after: &Value,
    lines: &mut Vec<FieldChange>,
) {
    loop {
        let (old, new) = (&before[&key], &after[&key]);
        if !old.is_null() || !new.is_null() {
            walk(rest, &place.child(&key), old, new, lines);
        }

        let [Step::Key(next), later @ ..] = rest else {
            return;
        };
        key = format!("{key}.{next}");
        rest = later;
    }
}

/// An empty key stands for the item itself, in a set.
fn keyed<'a>(list: &'a Value, pairs: &[(String, String)]) -> &'a Value {
    let has = |item: &Value, (key, wanted): &(String, String)| match if key.is_empty() {
        item
    } else {
        &item[key]
    } {
        Value::String(text) => text == wanted,
        other => wanted.parse::<Value>().is_ok_and(|wanted| wanted == *other),
    };
    types::json::items(list)
        .iter()
        .find(|item| pairs.iter().all(|pair| has(item, pair)))
        .unwrap_or(&Value::Null)
}
