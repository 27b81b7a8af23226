//! The record of which policies and webhooks changed an object, and where.
//!
//! It is a hidden object that the write's own proposal creates and removes. So it is in history, is pruned with it, and is never part
//! of the current state. It holds paths and no values, because the object may be a Secret.

use eventstore::{Body, Change, Key};
use serde_json::{Map, Value, json};
use types::json::below;

const RECORDS: &str = eventstore::Hidden::Mutations.name();
/// Paths that are recorded of one mutation. The rest are counted.
const MAX_PATHS: usize = 20;
/// A longer path is cut.
const MAX_PATH_BYTES: usize = 512;

/// A webhook or a policy.
#[derive(Clone, Copy, Debug)]
pub enum Mutator<'a> {
    Webhook {
        name: &'a str,
        configuration: &'a str,
    },
    Policy {
        name: &'a str,
        binding: &'a str,
    },
}

/// One entry of a record, as history shows it.
#[derive(Clone, Debug)]
pub(super) struct Mutation(Value);

impl Mutator<'_> {
    /// How error messages name it.
    pub(super) fn title(self) -> String {
        match self {
            Self::Webhook { name, .. } => format!("admission webhook {name:?}"),
            Self::Policy { name, .. } => format!("MutatingAdmissionPolicy {name:?}"),
        }
    }
}

impl Mutation {
    pub fn new(by: Mutator, before: &Value, after: &Value) -> Self {
        let mut entry = match by {
            Mutator::Webhook {
                name,
                configuration,
            } => {
                json!({"kind": "webhook", "name": name, "configuration": configuration})
            }
            Mutator::Policy { name, binding } => {
                json!({"kind": "policy", "name": name, "binding": binding})
            }
        };
        let mut paths = Paths::default();
        paths.compare("", before, after);
        entry["paths"] = json!(paths.listed);
        if paths.omitted > 0 {
            entry["omittedPaths"] = json!(paths.omitted);
        }
        Self(entry)
    }
}

/// The key of an object's record.
pub fn key(object: &Key) -> Key {
    let name = format!("{}/{}", object.resource, object.name);
    Key::new(RECORDS, object.namespace.clone(), name)
}

/// The entries of a stored record.
pub fn entries(mut record: Value) -> Vec<Value> {
    match record.get_mut("mutations").map(Value::take) {
        Some(Value::Array(entries)) => entries,
        _ => Vec::new(),
    }
}

/// No changes if there are no mutations.
pub(super) fn record(object: &Key, mutations: &[Mutation]) -> Vec<Change> {
    if mutations.is_empty() {
        return Vec::new();
    }
    let key = key(object);
    let entries = mutations.iter().map(|mutation| mutation.0.clone());
    let fields = Map::from_iter([("mutations".to_owned(), entries.collect())]);
    let put = eventstore::Mutation::Put {
        body: Body::of_claim(&key.name, &fields),
        delete_grace_s: None,
    };
    let change = |what| Change {
        key: key.clone(),
        what,
    };
    vec![change(put), change(eventstore::Mutation::Remove)]
}

/// The places where two objects differ, written as history's diffs write them.
#[derive(Default)]
struct Paths {
    listed: Vec<String>,
    omitted: usize,
}

impl Paths {
    fn compare(&mut self, path: &str, before: &Value, after: &Value) {
        static NO_FIELDS: std::sync::LazyLock<Value> = std::sync::LazyLock::new(|| json!({}));
        match (before, after) {
            _ if before == after => {}
            (Value::Object(old), Value::Object(new)) => {
                let removed = old.keys().filter(|key| !new.contains_key(*key));
                for key in new.keys().chain(removed) {
                    self.compare(&below(path, key), &before[key], &after[key]);
                }
            }
            // The first label is named like any later one.
            (Value::Null, Value::Object(new)) if !new.is_empty() => {
                self.compare(path, &NO_FIELDS, after)
            }
            (Value::Array(old), Value::Array(new)) if old.len() <= new.len() => {
                self.compare_lists(path, old, new)
            }
            _ => self.add(path),
        }
    }

    /// An item that was put in front does not count as a change of all that follow.
    fn compare_lists(&mut self, path: &str, old: &[Value], new: &[Value]) {
        let added = new.len() - old.len();
        let mut pairs = old.iter().rev().zip(new.iter().rev());
        let common_end = pairs.position(|(old, new)| old != new).unwrap_or(old.len());
        let compared = old.len() - common_end;
        for (index, item) in new[..compared + added].iter().enumerate() {
            let path = format!("{path}[{index}]");
            match old[..compared].get(index) {
                Some(before) => self.compare(&path, before, item),
                None => self.add(&path),
            }
        }
    }

    fn add(&mut self, path: &str) {
        if self.listed.len() < MAX_PATHS {
            (self.listed).push(path[..path.floor_char_boundary(MAX_PATH_BYTES)].to_owned())
        } else {
            self.omitted += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changed_paths_are_named_and_bounded() {
        let many = Value::from_iter((0..23).map(|number| (format!("k{number}"), json!(1))));
        let first_20 = Vec::from_iter((0..20).map(|number| format!("k{number}")));
        for (before, after, paths, omitted) in [
            (
                json!({"a": [1]}),
                json!({"a": [1, {"b": 2}]}),
                json!(["a[1]"]),
                None,
            ),
            (
                json!({"a": [1, 2]}),
                json!({"a": [0, 1, 2]}),
                json!(["a[0]"]),
                None,
            ),
            (
                json!({"a": [{"b": 1}, 2]}),
                json!({"a": [{"b": 3}, 2, 4]}),
                json!(["a[0].b", "a[2]"]),
                None,
            ),
            (json!({"a": [1, 2]}), json!({"a": [2]}), json!(["a"]), None),
            (
                json!({"gone": 1}),
                json!({"labels": {"x.y/z": "v"}}),
                json!(["labels[\"x.y/z\"]", "gone"]),
                None,
            ),
            (json!({}), many, json!(first_20), Some(3)),
        ] {
            let by = Mutator::Policy {
                name: "p",
                binding: "b",
            };
            let Mutation(entry) = Mutation::new(by, &before, &after);
            assert_eq!(
                (&entry["paths"], entry["omittedPaths"].as_u64()),
                (&paths, omitted)
            );
        }
    }
}
