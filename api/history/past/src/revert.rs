//! Inverts one change of an object on top of its later changes: a three-way merge of its desired state, field by field.

mod fields;
mod lines;

use crate::described::{Described, item_name};
use crate::desired::{LAST_APPLIED, desired_state, set_desired_state};
pub use fields::only_fields;
use kinds::kind::Kind;
use schema::ListType;
use serde_json::{Map, Value};
use std::collections::{BTreeMap, BTreeSet};
use types::json::{below, entries, items};

/// A field that has changed again. An absent value is null.
#[derive(Debug)]
pub struct Conflict {
    pub path: String,
    /// Before the change, after it, and now.
    pub values: [Value; 3],
    segments: Vec<Segment>,
}

#[derive(Clone, Debug)]
enum Segment {
    Field(String),
    Item {
        name: String,
        list: Option<ListType>,
    },
}

impl Conflict {
    /// The field's value in another version's desired state.
    pub fn value_in<'a>(&self, desired: &'a Value) -> Option<&'a Value> {
        let mut segments = self.segments.iter();
        segments.try_fold(desired, |value, segment| match segment {
            Segment::Field(name) => value.get(name),
            Segment::Item { name, list } => items(value)
                .iter()
                .find(|item| item_name(list.as_ref(), item).as_ref() == Some(name)),
        })
    }
}

/// Before the change, after it, and now.
type Sides<'a> = [Option<&'a Value>; 3];

/// Takes the change from `before` to `after` out of `current`. A field that has changed again gets its earlier value if its path passes
/// `earlier_wins`. Otherwise it stays, and is returned.
pub fn revert(
    kind: Option<&Kind>,
    [before, after]: [&Value; 2],
    current: &mut Value,
    earlier_wins: &dyn Fn(&str) -> bool,
) -> Vec<Conflict> {
    let (merged, conflicts) = merge(kind, [before, after, current], Mode::Revert(earlier_wins));
    set_desired_state(current, &merged);
    conflicts
}

/// Makes the change from `before` to `after` in `object`, whatever values those fields have there.
pub fn replay(kind: &Kind, before: &Value, after: &Value, object: &mut Value) {
    let merged = merge(Some(kind), [after, before, object], Mode::Overwrite).0;
    set_desired_state(object, &merged);
}

/// Gives `target` the value of each field that is `now` as it was `then`.
pub fn keep_reverted(kind: &Kind, then: &Value, now: &Value, target: &mut Value) {
    let merged = merge(Some(kind), [target, then, now], Mode::KeepReverted).0;
    set_desired_state(target, &merged);
}

fn merge(kind: Option<&Kind>, sides: [&Value; 3], mode: Mode) -> (Value, Vec<Conflict>) {
    let sides = sides.map(desired_state);
    let mut merge = Merge::new(kind, mode);
    let merged = merge.fields("", sides.each_ref().map(Some), Described::of_kind(kind));
    (Value::Object(merged), merge.conflicts)
}

#[derive(Clone, Copy)]
enum Mode<'a> {
    Revert(&'a dyn Fn(&str) -> bool),
    /// The first side wins a conflict.
    Overwrite,
    /// The first side wins unless the other two agree.
    KeepReverted,
}

struct Merge<'a> {
    kind: Option<&'a Kind>,
    mode: Mode<'a>,
    /// The way to the value that is being merged.
    segments: Vec<Segment>,
    conflicts: Vec<Conflict>,
}

impl<'a> Merge<'a> {
    fn new(kind: Option<&'a Kind>, mode: Mode<'a>) -> Self {
        Self {
            kind,
            mode,
            segments: Vec::new(),
            conflicts: Vec::new(),
        }
    }

    /// `is_item`: the value is an item of a list, which cannot exist in part.
    fn value(
        &mut self,
        path: &str,
        sides: Sides,
        described: Described,
        is_item: bool,
    ) -> Option<Value> {
        let [before, after, current] = sides;
        if matches!(self.mode, Mode::KeepReverted) && (before == after || after == current) {
            return after.cloned();
        }
        if before == after || before == current {
            return current.cloned();
        }
        if after == current {
            return before.cloned();
        }
        let all = |is: fn(&Value) -> bool| sides.into_iter().flatten().all(is);
        let is_everywhere = sides.iter().all(Option::is_some);
        if all(Value::is_object) && (is_everywhere || !is_item) {
            let known = self.conflicts.len();
            let fields = self.fields(path, sides, described);
            // Half of a structure that was added or removed whole, such as a probe, would mean something else.
            let is_half = !is_everywhere
                && described.schema.is_some()
                && (self.conflicts.len() > known || current.is_none());
            if !is_half {
                return (is_everywhere || !fields.is_empty()).then_some(Value::Object(fields));
            }
            self.conflicts.truncate(known);
        } else if all(Value::is_array)
            && let Some(list) = self.list(path, sides, described)
        {
            return (!list.is_empty()).then_some(Value::Array(list));
        }
        let Mode::Revert(earlier_wins) = self.mode else {
            return before.cloned();
        };
        if matches!(self.segments.last(), Some(Segment::Field(name)) if name == LAST_APPLIED) {
            return self.applied_configuration(sides).or(current.cloned());
        }
        let has_keys = described.list.is_some_and(|list| *list != ListType::Atomic);
        let is_config_map = self
            .kind
            .is_some_and(|kind| kind.resource() == "configmaps");
        if all(Value::is_array)
            && !has_keys
            && let Some(list) = lines::of_list(sides)
        {
            return (!list.is_empty()).then_some(Value::Array(list));
        }
        if is_config_map
            && path.starts_with("data")
            && let Some(text) = lines::of_text(sides)
        {
            return Some(text.into());
        }
        if earlier_wins(path) {
            return before.cloned();
        }
        self.conflicts.push(Conflict {
            path: path.to_owned(),
            values: sides.map(|side| side.cloned().unwrap_or_default()),
            segments: self.segments.clone(),
        });
        current.cloned()
    }

    /// kubectl's record of the manifest is merged as the object that it is. It has no conflicts of its own.
    fn applied_configuration(&self, sides: Sides) -> Option<Value> {
        let parse = |side: Option<&Value>| serde_json::from_str::<Value>(side?.as_str()?).ok();
        let [before, after, current] = sides.map(parse);
        let sides = [before?, after?, current?];
        let mut merge = Merge::new(self.kind, self.mode);
        let fields = merge.fields(
            "",
            sides.each_ref().map(Some),
            Described::of_kind(self.kind),
        );
        let mut merged = Value::Object(fields);
        merged.sort_all_objects();
        Some(format!("{merged}\n").into())
    }

    fn fields(&mut self, path: &str, sides: Sides, described: Described) -> Map<String, Value> {
        let (mut merged, mut seen) = (Map::new(), BTreeSet::new());
        for (name, _) in sides.into_iter().rev().flatten().flat_map(entries) {
            if seen.insert(name) {
                let sides = sides.map(|side| side?.get(name));
                self.segments.push(Segment::Field(name.clone()));
                let value = self.value(&below(path, name), sides, described.child(name), false);
                self.segments.pop();
                merged.extend(value.map(|value| (name.clone(), value)));
            }
        }
        merged
    }

    /// None: the items have no unique keys, or the change reordered them.
    fn list(&mut self, path: &str, sides: Sides, described: Described) -> Option<Vec<Value>> {
        let [before, after, current] = sides.map(|side| Keyed::new(side, described));
        let (before, after, current) = (before?, after?, current?);
        if !before.shared_with(&after).eq(after.shared_with(&before)) {
            return None;
        }
        // An item that returns follows the one that it followed before, because a variable may refer to an earlier one.
        let (mut returning, mut previous) = (BTreeMap::<_, Vec<&String>>::new(), None);
        for name in &before.order {
            if current.items.contains_key(name) {
                previous = Some(name);
            } else {
                returning.entry(previous).or_default().push(name)
            }
        }
        let mut merged = Vec::new();
        for place in [None].into_iter().chain(current.order.iter().map(Some)) {
            for name in place
                .into_iter()
                .chain(returning.remove(&place).unwrap_or_default())
            {
                let sides = [&before, &after, &current].map(|side| side.items.get(name).copied());
                self.segments.push(Segment::Item {
                    name: name.clone(),
                    list: described.list.cloned(),
                });
                merged.extend(self.value(
                    &format!("{path}[{name}]"),
                    sides,
                    described.item(),
                    true,
                ));
                self.segments.pop();
            }
        }
        Some(merged)
    }
}

/// A list's items by their keys.
struct Keyed<'a> {
    order: Vec<String>,
    items: BTreeMap<String, &'a Value>,
}

impl<'a> Keyed<'a> {
    fn new(list: Option<&'a Value>, described: Described) -> Option<Self> {
        let list = list.map_or_default(items);
        let order: Vec<String> = list
            .iter()
            .map(|item| item_name(described.list, item))
            .collect::<Option<_>>()?;
        let items = BTreeMap::from_iter(order.iter().cloned().zip(list));
        (items.len() == order.len()).then_some(Self { order, items })
    }

    fn shared_with<'b>(&'b self, other: &'b Self) -> impl Iterator<Item = &'b String> {
        self.order
            .iter()
            .filter(|name| other.items.contains_key(*name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kinds::catalog::Catalog;
    use serde_json::json;

    #[test]
    fn only_the_change_is_taken_out() {
        let catalog = Catalog::builtin();
        let pod = |fields: &str| {
            let json = format!("{{'name': 'c', {fields}}}")
                .replace('\'', "\"")
                .replace(", }", "}");
            json!({"metadata": {}, "spec": {"containers": [serde_json::from_str::<Value>(&json).unwrap()]}})
        };
        let env = |pairs: &str| {
            let item =
                |pair: &str| format!("{{'name': '{}', 'value': '{}'}}", &pair[..1], &pair[1..]);
            format!(
                "'env': [{}]",
                Vec::from_iter(pairs.split(' ').map(item)).join(", ")
            )
        };
        let plain = |row: [&str; 4]| row.map(str::to_owned);
        let [slow, slower] = [5, 9].map(|period| {
            format!("'livenessProbe': {{'grpc': {{'port': 1}}, 'periodSeconds': {period}}}")
        });
        // Before, after, now, the result; the field with a conflict.
        for (sides, conflict) in [
            (["A1 B1", "A2 B1", "A2 B3", "A1 B3"].map(env), None),
            (["A1", "A1 B1", "C1 A1 B1", "C1 A1"].map(env), None),
            (
                ["A1 B1 C1", "A1 C1", "D1 A1 C1", "D1 A1 B1 C1"].map(env),
                None,
            ),
            (["A1", "A2", "A1 B1", "A1 B1"].map(env), None),
            (
                ["A1 B1", "A2 B2", "A3 B2", "A3 B1"].map(env),
                Some("env[name=A].value"),
            ),
            (
                ["A1", "A1 B1", "A1 B2", "A1 B2"].map(env),
                Some("env[name=B]"),
            ),
            (["A1 B1", "A1 B2", "A1", "A1"].map(env), Some("env[name=B]")),
            (
                ["A1 B1", "B1 A1", "B1 A1 C1", "B1 A1 C1"].map(env),
                Some("env"),
            ),
            (plain(["", &env("A1"), &env("A1 B1"), &env("B1")]), None),
            (
                plain([
                    "'args': ['a']",
                    "'args': ['b']",
                    "'args': ['b', 'c']",
                    "'args': ['b', 'c']",
                ]),
                Some("args"),
            ),
            (
                plain([
                    "'args': ['a', 'b']",
                    "'args': ['b']",
                    "'args': ['b', 'c']",
                    "'args': ['a', 'b', 'c']",
                ]),
                None,
            ),
            (plain(["", &slow, &slower, &slower]), Some("livenessProbe")),
        ] {
            let [before, after, mut current, expected] = sides.each_ref().map(|side| pod(side));
            let conflicts = revert(
                catalog.by_resource("pods"),
                [&before, &after],
                &mut current,
                &|_| false,
            );
            assert_eq!(current, expected, "{sides:?}");
            let paths = Vec::from_iter(conflicts.into_iter().map(|conflict| conflict.path));
            assert_eq!(
                paths,
                Vec::from_iter(conflict.map(|field| format!("spec.containers[name=c].{field}")))
            );
        }
    }
}
