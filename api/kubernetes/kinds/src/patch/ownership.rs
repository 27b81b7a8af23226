//! Reads and moves field ownership without a schema, for objects that another server has written.

use serde_json::Value;
use types::json::{entries, items};

use super::fields::Set;
use super::managed::{self, Entry, Managers};

/// Makes in `object` the changes of ownership that lead from one version to another, except those of the status. False if that changes
/// nothing.
pub fn shift(object: &mut Value, from: &Value, to: &Value) -> bool {
    let [Ok(mut own), Ok(from), Ok(to)] =
        [&*object, from, to].map(|it| Managers::decode(it["metadata"].get("managedFields")))
    else {
        return false;
    };
    let mut has_changed = false;
    for (id, entry) in to
        .entries
        .iter()
        .chain(&from.entries)
        .filter(|(id, _)| id.subresource != "status")
    {
        let [old, new] =
            [&from, &to].map(|it| it.entries.get(id).map_or_default(|it| it.set.clone()));
        let entry = own.entries.entry(id.clone()).or_insert_with(|| Entry {
            set: Set::default(),
            ..entry.clone()
        });
        let set = entry
            .set
            .clone()
            .difference(&old.clone().difference(&new))
            .union(&new.difference(&old));
        has_changed |= set != entry.set;
        entry.set = set;
    }
    if has_changed {
        managed::take(object);
        own.write(object);
    }
    has_changed
}

/// Whether `fields`, the `fieldsV1` of an entry of `after`, has a value that differs in `before`.
pub fn owns_change(fields: &Value, before: &Value, after: &Value) -> bool {
    entries(fields).any(|(step, below)| {
        let (old, new) = (child(before, step), child(after, step));
        match entries(below).next() {
            // An empty map is a leaf too, but others may own what is in it.
            None => old != new && !new.is_null() && !new.is_object(),
            Some(_) => owns_change(below, old, new),
        }
    })
}

fn child<'a>(value: &'a Value, step: &str) -> &'a Value {
    let (sort, name) = step.split_once(':').unwrap_or_default();
    if sort == "f" {
        return &value[name];
    }
    let wanted: Value = serde_json::from_str(name).unwrap_or_default();
    let is_named = |item: &&Value| match sort {
        "k" => entries(&wanted).all(|(field, value)| item[field] == *value),
        _ => **item == wanted,
    };
    items(value).iter().find(is_named).unwrap_or(&Value::Null)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn owned(owners: &[(&str, &str)]) -> Value {
        let entries = owners.iter().map(|(manager, fields)| {
let fields = Value::from_iter(fields.chars().map(|it| (format!("f:{it}"), json!({}))));
json!({"manager": manager, "operation": "Apply", "apiVersion": "v1", "fieldsType": "FieldsV1", "fieldsV1": fields})
});
        json!({"metadata": {"managedFields": Value::from_iter(entries)}})
    }

    #[test]
    fn a_field_returns_to_its_owner_and_later_owners_stay() {
        let (before, after) = (
            owned(&[("helm", "ab")]),
            owned(&[("edit", "a"), ("helm", "b")]),
        );
        let mut now = owned(&[("edit", "a"), ("scaler", "b")]);
        assert!(shift(&mut now, &after, &before));
        assert_eq!(now, owned(&[("helm", "a"), ("scaler", "b")]));
        assert!(!shift(&mut now, &after, &before));
    }
}
