//! Narrows a change to some of its fields.

use serde_json::{Map, Value};
use types::json::{below, entries};

/// The version `after` with the values that these fields had `before`. They are named as in a diff's `path`. A list whose length has
/// changed is taken whole.
pub fn only_fields(before: &Value, after: &Value, fields: &[String]) -> Value {
    narrow("", Some(before), Some(after), fields).unwrap_or_default()
}

fn narrow(
    path: &str,
    before: Option<&Value>,
    after: Option<&Value>,
    fields: &[String],
) -> Option<Value> {
    let is_below = |field: &String| {
        let rest = field.strip_prefix(path);
        rest.is_some_and(|rest| path.is_empty() || rest.starts_with(['.', '[']))
    };
    if fields.iter().any(|field| field == path) {
        return before.cloned();
    }
    if !fields.iter().any(is_below) {
        return after.cloned();
    }
    let mut sides = before.into_iter().chain(after);
    match (before, after) {
        (Some(Value::Array(old)), Some(Value::Array(new))) if old.len() == new.len() => {
            let item =
                |at: usize| narrow(&format!("{path}[{at}]"), old.get(at), new.get(at), fields);
            Some((0..old.len()).filter_map(item).collect())
        }
        _ if sides.all(Value::is_object) => {
            let names = after.into_iter().chain(before).flat_map(entries);
            let field = |(name, _): (&String, &Value)| {
                let [old, new] = [before, after].map(|side| side?.get(name));
                Some((name.clone(), narrow(&below(path, name), old, new, fields)?))
            };
            let narrowed = Map::from_iter(names.filter_map(field));
            let exists = !narrowed.is_empty() || (before.is_some() && after.is_some());
            exists.then_some(Value::Object(narrowed))
        }
        _ => before.cloned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn other_fields_stay_as_the_change_left_them() {
        let before =
            json!({"a": {"x": 1, "xy": 1}, "list": [{"v": 1}, {"v": 1}], "gone": {"k": 1, "l": 1}});
        let after = json!({"a": {"x": 2, "xy": 2}, "list": [{"v": 2}, {"v": 2}], "new": 1});
        for (field, pointer, expected) in [
            ("a.x", "/a", json!({"x": 1, "xy": 2})),
            ("list[1].v", "/list", json!([{"v": 2}, {"v": 1}])),
            ("gone.k", "/gone", json!({"k": 1})),
            ("new", "/new", Value::Null),
            ("a.x", "/new", json!(1)),
        ] {
            let narrowed = only_fields(&before, &after, &[field.to_owned()]);
            assert_eq!(
                narrowed.pointer(pointer).unwrap_or(&Value::Null),
                &expected,
                "{field}"
            );
        }
    }
}
