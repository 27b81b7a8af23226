//! How two values differ, as paths removed, modified and added. What is equal is not descended into.

use super::{Node, by_element, entries, items, keys};
use crate::patch::fields::{Element, Set};
use schema::{ListType, Type};
use serde_json::{Map, Value};
use types::json::equal;

pub fn compare(node: Node, left: &Value, right: &Value) -> Comparison {
    differ(node, Some(left), Some(right)).below
}

/// How two values differ. No path is in more than one of these.
#[derive(Debug, Default)]
pub struct Comparison {
    pub removed: Set,
    pub modified: Set,
    pub added: Set,
}

impl Comparison {
    pub fn is_empty(&self) -> bool {
        self.removed.is_empty() && self.modified.is_empty() && self.added.is_empty()
    }

    /// Without these very paths.
    pub fn except(self, fields: &Set) -> Self {
        Self {
            removed: self.removed.difference(fields),
            modified: self.modified.difference(fields),
            added: self.added.difference(fields),
        }
    }

    /// Without what lies in these paths or below.
    pub fn without(self, fields: &Set) -> Self {
        Self {
            removed: self.removed.recursive_difference(fields),
            modified: self.modified.recursive_difference(fields),
            added: self.added.recursive_difference(fields),
        }
    }
}

/// How one place differs: in itself, and in the paths below it.
#[derive(Default)]
struct Difference {
    is_removed: bool,
    is_modified: bool,
    is_added: bool,
    below: Comparison,
}

impl Difference {
    fn put_into(self, parent: &mut Comparison, element: &dyn Fn() -> Element) {
        for (set, is_member, below) in [
            (&mut parent.removed, self.is_removed, self.below.removed),
            (&mut parent.modified, self.is_modified, self.below.modified),
            (&mut parent.added, self.is_added, self.below.added),
        ] {
            if is_member || !below.is_empty() {
                set.put(element(), is_member, below);
            }
        }
    }
}

fn differ(node: Node, left: Option<&Value>, right: Option<&Value>) -> Difference {
    if left
        .zip(right)
        .map_or_else(|| left == right, |(left, right)| equal(left, right))
    {
        return Difference::default();
    }
    let mut below = Comparison::default();
    let is_leaf = match (node.deduced(left), node.deduced(right)) {
        (Node::List { element, list }, Node::List { .. }) if *list != ListType::Atomic => {
            let (left, right) = (items(left), items(right));
            differ_list(element, list, left, right, &mut below);
            left.is_empty() && right.is_empty()
        }
        (
            node @ (Node::Struct { atomic: false, .. } | Node::Map { atomic: false, .. }),
            Node::Struct { .. } | Node::Map { .. },
        ) => {
            let (left, right) = (entries(left), entries(right));
            for key in keys(left, right) {
                if let Some((child, _)) = node.child(key) {
                    let [old, new] = [left, right].map(|map| map?.get(key));
                    differ(child, old, new).put_into(&mut below, &|| Element::field(key));
                }
            }
            left.is_none_or(Map::is_empty) && right.is_none_or(Map::is_empty)
        }
        _ => true,
    };
    Difference {
        is_removed: right.is_none(),
        is_modified: is_leaf && left.is_some() && right.is_some(),
        is_added: left.is_none(),
        below,
    }
}

fn differ_list(
    element: &Type,
    list: &ListType,
    left: &[Value],
    right: &[Value],
    out: &mut Comparison,
) {
    let [left, right] = [left, right].map(|items| by_element(element, list, items));
    let node = Node::List { element, list }.item();
    let new_keys = right.keys().filter(|key| !left.contains_key(*key));
    for key in left.keys().chain(new_keys) {
        let [old, new] = [&left, &right].map(|items| items.get(key).map_or(&[][..], Vec::as_slice));
        let (first_old, first_new) = (old.first().copied(), new.first().copied());
        // A repeated item has no parts of its own: they come or go with the repetition.
        let difference = match (old.len() > 1, new.len() > 1) {
            (true, true) => Difference {
                is_modified: old != new,
                ..Difference::default()
            },
            (true, false) => Difference {
                is_removed: true,
                ..differ(node, None, first_new)
            },
            (false, true) => Difference {
                is_added: true,
                ..differ(node, first_old, None)
            },
            (false, false) => differ(node, first_old, first_new),
        };
        difference.put_into(out, &|| key.clone());
    }
}
