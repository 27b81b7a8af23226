//! One value merged into another, and paths taken out of a value. Both keep what they do not know of.

use super::{Node, entries, item_element, items, keys};
use crate::patch::fields::{Element, Set};
use schema::{ListType, Type};
use serde_json::{Map, Value};
use std::collections::{BTreeMap, BTreeSet};

/// The right merged into the left: nothing goes, and what both have is the right's.
pub fn merge(node: Node, left: &Value, right: &Value) -> Value {
    merged(node, Some(left), Some(right)).unwrap_or(Value::Null)
}

fn merged(node: Node, left: Option<&Value>, right: Option<&Value>) -> Option<Value> {
    // Most of an apply repeats what the object has.
    if left
        .zip(right)
        .is_some_and(|(left, right)| types::json::equal(left, right))
    {
        return left.cloned();
    }
    let leaf = || right.or(left).cloned();
    match (node.deduced(left.or(right)), node.deduced(right.or(left))) {
        (Node::List { element, list }, Node::List { .. }) if *list != ListType::Atomic => {
            let (left, right) = (items(left), items(right));
            if left.is_empty() && right.is_empty() {
                leaf()
            } else {
                Some(merged_list(element, list, left, right))
                    .filter(|list| !items(Some(list)).is_empty())
            }
        }
        (
            node @ (Node::Struct { atomic: false, .. } | Node::Map { atomic: false, .. }),
            Node::Struct { .. } | Node::Map { .. },
        ) => {
            let (left, right) = (entries(left), entries(right));
            if left.is_none_or(Map::is_empty) && right.is_none_or(Map::is_empty) {
                return leaf();
            }
            let pair = |key: &String| {
                let (child, _) = node.child(key)?;
                let value = merged(
                    child,
                    left.and_then(|map| map.get(key)),
                    right.and_then(|map| map.get(key)),
                )?;
                Some((key.clone(), value))
            };
            let map: Map<String, Value> = keys(left, right).filter_map(pair).collect();
            (!map.is_empty()).then_some(Value::Object(map))
        }
        _ => leaf(),
    }
}

/// The left's order where the right says nothing else; shared items stand in the right's order.
fn merged_list(element: &Type, list: &ListType, left: &[Value], right: &[Value]) -> Value {
    let node = Node::List { element, list }.item();
    let [left, right] = [left, right].map(|items| {
        let keyed = items
            .iter()
            .filter_map(|item| Some((item_element(element, list, item).ok()?, item)));
        Vec::from_iter(keyed)
    });
    // An item that the left has twice is not merged with: the right's replaces it.
    let mut in_left: BTreeMap<&Element, &Value> = BTreeMap::new();
    for (key, item) in &left {
        in_left
            .entry(key)
            .and_modify(|item| *item = &Value::Null)
            .or_insert(item);
    }
    let in_right: BTreeSet<&Element> = right.iter().map(|(key, _)| key).collect();
    let mut shared = right
        .iter()
        .map(|(key, _)| key)
        .filter(|key| in_left.contains_key(key))
        .peekable();
    let (mut left, mut right) = (left.iter().peekable(), right.iter().peekable());
    let (mut out, mut done) = (Vec::new(), BTreeSet::new());
    while left.peek().is_some() || right.peek().is_some() {
        if let Some((key, item)) = left.peek() {
            let is_own = !in_right.contains(key);
            if is_own {
                out.extend(merged(node, Some(item), None));
            }
            // A shared item is written when the right reaches it.
            let is_out_of_turn = shared.peek().is_some_and(|next| *next != key);
            if is_own || is_out_of_turn || right.peek().is_none() {
                left.next();
                continue;
            }
            if done.contains(key) || right.peek().is_some_and(|(next, _)| next == key) {
                left.next();
            }
        }
        if let Some((key, item)) = right.next() {
            done.insert(key);
            out.extend(merged(node, in_left.get(key).copied(), Some(item)));
            shared.next_if_eq(&key);
        }
    }
    Value::Array(out)
}

/// The value without these paths.
pub fn remove(node: Node, value: &Value, paths: &Set) -> Value {
    match (node.deduced(Some(value)), value) {
        (Node::Scalar(_), value) => value.clone(),
        (node @ Node::List { element, list }, Value::Array(list_items))
            if *list != ListType::Atomic =>
        {
            let kept = list_items.iter().filter_map(|item| {
                let Ok(key) = item_element(element, list, item) else {
                    return Some(item.clone());
                };
                if paths.has_member(&key) {
                    return None;
                }
                // An item without its fields is still an item, whose keys have their defaults.
                Some(
                    match paths
                        .below(&key)
                        .map(|below| remove(node.item(), item, below))
                    {
                        None => item.clone(),
                        Some(Value::Null) => Map::new().into(),
                        Some(rest) => rest,
                    },
                )
            });
            Some(kept.collect::<Vec<_>>())
                .filter(|items| !items.is_empty())
                .map_or(Value::Null, Value::Array)
        }
        (
            node @ (Node::Struct { atomic: false, .. } | Node::Map { atomic: false, .. }),
            Value::Object(map),
        ) => {
            let kept = map.iter().filter_map(|(key, value)| {
                let element = Element::field(key);
                if paths.has_member(&element) {
                    return None;
                }
                let child = node.child(key).map_or(Node::Free, |(child, _)| child);
                Some((
                    key.clone(),
                    paths
                        .below(&element)
                        .map_or_else(|| value.clone(), |below| remove(child, value, below)),
                ))
            });
            Some(kept.collect::<Map<_, _>>())
                .filter(|map| !map.is_empty())
                .map_or(Value::Null, Value::Object)
        }
        _ => Value::Null,
    }
}
