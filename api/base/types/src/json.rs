//! Accessors for untyped JSON, in which a missing field, a null and a value of the wrong type all read as empty.

use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value};

/// The items of a list; empty for anything else.
pub fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// The entries of a map; empty for anything else.
pub fn entries(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}

/// The content of a string; `""` for anything else.
pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// The map under `key`, created if it is missing or null. `None` if a value of another type is there.
pub fn map_at<'a>(
    object: &'a mut Map<String, Value>,
    key: &str,
) -> Option<&'a mut Map<String, Value>> {
    let slot = object.entry(key).or_insert(Value::Null);
    if slot.is_null() {
        *slot = Value::Object(Map::new());
    }
    slot.as_object_mut()
}

/// [`map_at`] for a value that may not be a map itself.
pub fn object_at<'a>(object: &'a mut Value, key: &str) -> Option<&'a mut Map<String, Value>> {
    map_at(object.as_object_mut()?, key)
}

/// Writes the value unless there is one already. Absent and null are the same.
pub fn set_default(object: &mut Map<String, Value>, key: &str, value: impl Into<Value>) {
    if object.get(key).is_none_or(Value::is_null) {
        object.insert(key.to_owned(), value.into());
    }
}

/// [`set_default`] for a field that is not a pointer in Go, where `""` and 0 also count as absent.
pub fn set_default_zero(object: &mut Map<String, Value>, key: &str, value: impl Into<Value>) {
    let absent = match object.get(key) {
        None | Some(Value::Null) => true,
        Some(Value::String(text)) => text.is_empty(),
        Some(Value::Number(number)) => number.as_f64() == Some(0.0),
        Some(_) => false,
    };
    if absent {
        object.insert(key.to_owned(), value.into());
    }
}

/// Copies `from[key]` into `object`, or removes the key if `from` lacks it.
pub fn take_from(from: &Value, object: &mut Value, key: &str) {
    let Some(map) = object.as_object_mut() else {
        return;
    };
    match from.get(key) {
        Some(value) => {
            map.insert(key.to_owned(), value.clone());
        }
        None => {
            map.shift_remove(key);
        }
    }
}

/// The value as a map. A value of another type is replaced by an empty map.
pub fn ensure_map(value: &mut Value) -> &mut Map<String, Value> {
    if !value.is_object() {
        *value = Value::Object(Map::new());
    }
    value
        .as_object_mut()
        .expect("the value was just made a map")
}

/// The value as a list. A value of another type is replaced by an empty list.
pub fn ensure_list(value: &mut Value) -> &mut Vec<Value> {
    if !value.is_array() {
        *value = Value::Array(Vec::new());
    }
    value
        .as_array_mut()
        .expect("the value was just made a list")
}

/// Sets a number, or removes the field if the number is 0, like Go's `omitempty`.
pub fn set_unless_zero(map: &mut Map<String, Value>, key: &str, number: i64) {
    if number == 0 {
        map.shift_remove(key);
    } else {
        map.insert(key.to_owned(), number.into());
    }
}

/// Removes null fields from maps at every depth.
pub fn drop_nulls(value: &mut Value) {
    match value {
        Value::Object(map) => {
            map.retain(|_, field| !field.is_null());
            map.values_mut().for_each(drop_nulls);
        }
        Value::Array(items) => items.iter_mut().for_each(drop_nulls),
        _ => {}
    }
}

/// For `#[serde(deserialize_with)]`: reads null as the default, because clients may send null for an unset field.
pub fn or_default<'de, D: Deserializer<'de>, T: Default + Deserialize<'de>>(
    from: D,
) -> Result<T, D::Error> {
    Ok(Option::deserialize(from)?.unwrap_or_default())
}

/// The field path of `key` below `path`. A key with dots in it stands in brackets, so that the path can be read back.
pub fn below(path: &str, key: &str) -> String {
    match (path.is_empty(), key.contains('.')) {
        (_, true) => format!("{path}[{key:?}]"),
        (true, false) => key.to_owned(),
        (false, false) => format!("{path}.{key}"),
    }
}

/// Like `==`, but hashes no key while two maps have the same order, as two versions of an object mostly do.
pub fn equal(left: &Value, right: &Value) -> bool {
    match (left, right) {
        (Value::Object(left), Value::Object(right)) => {
            left.len() == right.len()
                && left
                    .iter()
                    .zip(right)
                    .all(|((key, value), (other_key, other))| {
                        let other = if key == other_key {
                            Some(other)
                        } else {
                            right.get(key)
                        };
                        other.is_some_and(|other| equal(value, other))
                    })
        }
        (Value::Array(left), Value::Array(right)) => {
            left.len() == right.len()
                && left
                    .iter()
                    .zip(right)
                    .all(|(left, right)| equal(left, right))
        }
        _ => left == right,
    }
}

/// The values at a path such as `spec.rules.host`, through every item of the lists on the way.
pub fn values_at<'a>(object: &'a Value, path: &str) -> Vec<&'a Value> {
    path.split('.').fold(vec![object], |values, field| {
        let children = values.into_iter().flat_map(|value| match &value[field] {
            Value::Null => &[][..],
            Value::Array(list) => list,
            one => std::slice::from_ref(one),
        });
        children.collect()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn other_types_read_as_empty() {
        for (value, expected) in [
            (json!(null), (0, 0, "")),
            (json!([1, 2]), (2, 0, "")),
            (json!({"a": 1}), (0, 1, "")),
            (json!("a"), (0, 0, "a")),
        ] {
            let found = (items(&value).len(), entries(&value).count(), text(&value));
            assert_eq!(found, expected, "{value}");
        }
    }

    #[test]
    fn writers_change_only_their_field() {
        type Edit = fn(&mut Value);
        let rows: [(Edit, &str, Option<Value>); 12] = [
            (
                |v| assert!(object_at(v, "new").is_some()),
                "new",
                Some(json!({})),
            ),
            (
                |v| assert!(object_at(v, "null").is_some()),
                "null",
                Some(json!({})),
            ),
            (
                |v| assert!(object_at(v, "zero").is_none()),
                "zero",
                Some(json!(0)),
            ),
            (
                |v| ensure_map(&mut v["zero"]).clear(),
                "zero",
                Some(json!({})),
            ),
            (
                |v| ensure_list(&mut v["new"]).push(json!(1)),
                "new",
                Some(json!([1])),
            ),
            (
                |v| set_default(ensure_map(v), "null", 1),
                "null",
                Some(json!(1)),
            ),
            (
                |v| set_default(ensure_map(v), "zero", 1),
                "zero",
                Some(json!(0)),
            ),
            (
                |v| set_default_zero(ensure_map(v), "zero", 1),
                "zero",
                Some(json!(1)),
            ),
            (|v| set_unless_zero(ensure_map(v), "zero", 0), "zero", None),
            (
                |v| take_from(&json!({"zero": 2}), v, "zero"),
                "zero",
                Some(json!(2)),
            ),
            (|v| take_from(&json!({}), v, "zero"), "zero", None),
            (drop_nulls, "null", None),
        ];
        for (row, (edit, key, value)) in rows.into_iter().enumerate() {
            let mut found = json!({"null": null, "zero": 0});
            let mut expected = found.clone();
            match value {
                Some(value) => expected[key] = value,
                None => drop(ensure_map(&mut expected).shift_remove(key)),
            }
            edit(&mut found);
            assert_eq!(found, expected, "row {row}");
        }
    }

    #[test]
    fn equality_ignores_the_order_of_keys_only() {
        let values = serde_json::json!([
            {"a": 1, "b": [2, 3]}, {"b": [2, 3], "a": 1}, {"a": 1, "b": [3, 2]}, {"a": 1, "b": [2]}, {"a": 1, "c": [2, 3]}, {"a": 1}, {}, [], null
        ]);
        for left in items(&values) {
            for right in items(&values) {
                assert_eq!(equal(left, right), left == right, "{left} {right}");
            }
        }
    }
}
