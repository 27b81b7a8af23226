//! Field-level differences between two versions of an object. List items are matched by their keys where the schema has any.

use std::collections::BTreeMap;

use kinds::catalog::Catalog;
use kinds::kind::Kind;
use protocol::FieldChange;
use serde_json::Value;
use types::json::{below, items, text};

use crate::described::{Described, item_name};

/// The most lines that are shown for one change.
pub const LINES_MAX: usize = 20;
/// These change with every write.
const LEFT_OUT: &[&str] = &["metadata.managedFields", "metadata.resourceVersion"];

/// The first lines of [`full_diff`].
pub fn diff(before: &Value, after: &Value) -> Vec<FieldChange> {
    within(None, before, after, LINES_MAX)
}

/// In the order of the newer version's fields. It knows the schemas of built-in kinds.
pub fn full_diff(before: &Value, after: &Value) -> Vec<FieldChange> {
    of_kind(None, before, after)
}

pub fn of_kind(kind: Option<&Kind>, before: &Value, after: &Value) -> Vec<FieldChange> {
    within(kind, before, after, usize::MAX)
}

pub fn within(kind: Option<&Kind>, before: &Value, after: &Value, most: usize) -> Vec<FieldChange> {
    let (catalog, mut lines) = (Catalog::builtin(), Vec::new());
    let kind = kind.or_else(|| catalog.by_kind(text(&after["apiVersion"]), text(&after["kind"])));
    Place::root(kind).diff(before, after, most, &mut lines);
    lines
}

/// Names the first fields, without their values.
pub fn paths(lines: &[FieldChange]) -> String {
    let paths =
        Vec::from_iter(lines.iter().take(LINES_MAX).map(|line| line.path.as_str())).join(", ");
    match lines.len().saturating_sub(LINES_MAX) {
        0 => paths,
        more => format!("{paths} and {more} more"),
    }
}

/// An object that comes or goes as a side of `full_diff`, which names its fields one by one; nothing as the other.
pub fn without_noise(object: &Value) -> Value {
    let mut fields = object.as_object().cloned().unwrap_or_default();
    if let Some(metadata) = fields.get_mut("metadata").and_then(Value::as_object_mut) {
        for field in LEFT_OUT {
            metadata.shift_remove(field.trim_start_matches("metadata."));
        }
    }
    Value::Object(fields)
}

/// A field of an object.
pub struct Place<'a> {
    /// With each item's position in the newer version, or in the older one if it was removed.
    path: String,
    keyed_path: String,
    described: Described<'a>,
}

impl<'a> Place<'a> {
    pub fn root(kind: Option<&'a Kind>) -> Self {
        Self {
            path: String::new(),
            keyed_path: String::new(),
            described: Described::of_kind(kind),
        }
    }

    #[must_use]
    pub fn child(&self, key: &str) -> Self {
        Self {
            path: below(&self.path, key),
            keyed_path: below(&self.keyed_path, key),
            described: self.described.child(key),
        }
    }

    #[must_use]
    pub fn item(&self, position: &str, name: &str) -> Self {
        Self {
            path: format!("{}[{position}]", self.path),
            keyed_path: format!("{}[{name}]", self.keyed_path),
            described: self.described.item(),
        }
    }

    /// The items of two lists that differ; an absent one is null. They are matched by position if keys are missing or repeated, or if
    /// the order has changed, which matters in `env`.
    pub fn items<'v>(
        &self,
        before: &'v Value,
        after: &'v Value,
    ) -> impl Iterator<Item = (Self, &'v Value, &'v Value)> {
        let by_position = || {
            Vec::from_iter(
                (0..items(before).len().max(items(after).len()))
                    .map(|at| (at, None, &before[at], &after[at])),
            )
        };
        let pairs = self
            .by_key(before, after)
            .unwrap_or_else(by_position)
            .into_iter()
            .filter(|(.., old, new)| old != new);
        pairs.map(|(at, name, old, new)| {
            let position = at.to_string();
            (
                self.item(&position, name.as_ref().unwrap_or(&position)),
                old,
                new,
            )
        })
    }

    fn by_key<'v>(&self, before: &'v Value, after: &'v Value) -> Option<Vec<Pair<'v>>> {
        let positions = |list: &Value| {
            let named = items(list)
                .iter()
                .enumerate()
                .map(|(at, item)| Some((item_name(self.described.list, item)?, at)));
            named
                .collect::<Option<BTreeMap<_, _>>>()
                .filter(|it| it.len() == items(list).len())
        };
        let (mut old, new) = (positions(before)?, positions(after)?);
        let present = BTreeMap::from_iter(
            new.into_iter()
                .map(|(name, at)| (at, (old.remove(&name), name))),
        );
        if !present.values().filter_map(|(was, _)| *was).is_sorted() {
            return None;
        }
        let present = present.into_iter().map(|(at, (was, name))| {
            (
                at,
                Some(name),
                was.map_or(&Value::Null, |was| &before[was]),
                &after[at],
            )
        });
        let mut pairs = Vec::from_iter(
            old.into_iter()
                .map(|(name, at)| (at, Some(name), &before[at], &Value::Null))
                .chain(present),
        );
        pairs.sort_by_key(|(at, ..)| *at);
        Some(pairs)
    }

    /// Adds the differences at and below this field, until there are `most` lines.
    pub fn diff(&self, before: &Value, after: &Value, most: usize, lines: &mut Vec<FieldChange>) {
        if before == after || LEFT_OUT.contains(&&*self.path) || lines.len() >= most {
            return;
        }
        match (before, after) {
            (Value::Object(old), Value::Object(new)) => {
                for key in new
                    .keys()
                    .chain(old.keys().filter(|key| !new.contains_key(*key)))
                {
                    self.child(key).diff(&before[key], &after[key], most, lines);
                }
            }
            (Value::Array(_), Value::Array(_)) => self
                .items(before, after)
                .for_each(|(place, old, new)| place.diff(old, new, most, lines)),
            _ => lines.push(FieldChange {
                path: self.path.clone(),
                keyed_path: (self.keyed_path != self.path).then(|| self.keyed_path.clone()),
                from: before.clone(),
                to: after.clone(),
            }),
        }
    }
}

/// An item's position, its name, and its two versions.
type Pair<'v> = (usize, Option<String>, &'v Value, &'v Value);

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn list_items_are_matched_by_key() {
        let pod = |env: &str| {
            let env = Vec::from_iter(
                env.split(' ')
                    .map(|it| json!({"name": it[..1], "value": it[1..]})),
            );
            json!({"apiVersion": "v1", "kind": "Pod", "spec": {"containers": [{"name": "c", "env": env}]}})
        };
        for (after, expected) in [
            ("N0 A1 B1", vec![("[0]", "[name=N]")]),
            (
                "B2",
                vec![("[0]", "[name=A]"), ("[0].value", "[name=B].value")],
            ),
            (
                "B1 A1",
                vec![("[0].name", "[0].name"), ("[1].name", "[1].name")],
            ),
        ] {
            let lines = full_diff(&pod("A1 B1"), &pod(after))
                .into_iter()
                .map(|it| (it.path, it.keyed_path.unwrap()));
            let expected = expected.iter().map(|(path, keyed)| {
                (
                    format!("spec.containers[0].env{path}"),
                    format!("spec.containers[name=c].env{keyed}"),
                )
            });
            assert_eq!(Vec::from_iter(lines), Vec::from_iter(expected), "{after}");
        }
    }

    #[test]
    fn differences_are_named_by_path() {
        let rows = [
            (
                json!({"spec": {"replicas": 3}}),
                json!({"spec": {"replicas": 10}}),
                json!([{"path": "spec.replicas", "from": 3, "to": 10}]),
            ),
            (
                json!({"a": [1, 2]}),
                json!({"a": [1, 3, 4]}),
                json!([{"path": "a[1]", "from": 2, "to": 3}, {"path": "a[2]", "from": null, "to": 4}]),
            ),
            (
                json!({"a": {"x.y/z": 1}}),
                json!({"a": {}}),
                json!([{"path": "a[\"x.y/z\"]", "from": 1, "to": null}]),
            ),
            (
                json!({"metadata": {"resourceVersion": "1", "managedFields": [1]}}),
                json!({"metadata": {"resourceVersion": "2"}}),
                json!([]),
            ),
            (json!({"a": 1}), json!({"a": 1}), json!([])),
        ];
        for (before, after, expected) in rows {
            assert_eq!(json!(diff(&before, &after)), expected);
        }
        let many: serde_json::Map<String, Value> = (0..100)
            .map(|index| (format!("k{index}"), json!(index)))
            .collect();
        let many = Value::Object(many);
        assert_eq!(diff(&json!({}), &many).len(), LINES_MAX);
        assert_eq!(full_diff(&json!({}), &many).len(), 100);
    }

    #[test]
    fn what_comes_or_goes_is_shown_whole() {
        let object = json!({"kind": "ConfigMap", "metadata": {"name": "a", "managedFields": [1], "resourceVersion": "7"}, "data": {"x": "1"}});
        let rows = [
            ("kind", json!("ConfigMap")),
            ("metadata", json!({"name": "a"})),
            ("data", json!({"x": "1"})),
        ];
        let comes: Value = rows
            .iter()
            .map(|(path, value)| json!({"path": path, "from": null, "to": value}))
            .collect();
        assert_eq!(
            json!(full_diff(
                &without_noise(&Value::Null),
                &without_noise(&object)
            )),
            comes
        );
        let goes: Value = rows
            .iter()
            .map(|(path, value)| json!({"path": path, "from": value, "to": null}))
            .collect();
        assert_eq!(
            json!(full_diff(
                &without_noise(&object),
                &without_noise(&Value::Null)
            )),
            goes
        );
    }
}
