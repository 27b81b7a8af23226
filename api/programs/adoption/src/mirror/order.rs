//! Merges the resources' streams. A change waits briefly, so that an earlier one from a slower watch can pass it.

use super::message::{Item, Step};
use eventstore::Time;
use std::collections::{BTreeMap, VecDeque};

pub(super) const HOLD_MS: i64 = 600;
const MAX_BYTES: usize = 16 << 20;
const ITEM_BYTES: usize = 256;
/// Versions that are further apart come from different databases, so only their arrival orders them.
const MAX_DISTANCE: u64 = 10_000;

#[derive(Default)]
pub(super) struct Order {
    queues: BTreeMap<String, VecDeque<Item>>,
    bytes: usize,
}

impl Order {
    pub fn push(&mut self, item: Item) {
        self.bytes += bytes(&item);
        self.queues
            .entry(item.resource.part())
            .or_default()
            .push_back(item);
    }

    pub fn is_full(&self) -> bool {
        self.bytes >= MAX_BYTES
    }

    /// The next item, if any has waited long enough. Without a time, nothing waits.
    pub fn pop(&mut self, now: Option<Time>) -> Option<Item> {
        let heads = || self.queues.values().filter_map(VecDeque::front);
        let is_held = |item: &Item| {
            is_watched(item)
                && now.is_some_and(|now| (0..HOLD_MS).contains(&now.since_ms(item.arrival)))
        };
        // Bookmarks and the like go first, because an earlier change may be behind one.
        let due = heads()
            .filter(|item| !is_held(item) || self.is_full())
            .min_by_key(|item| (is_watched(item), item.arrival))?;
        let is_earlier = |item: &&Item| {
            number(due)
                .zip(number(item))
                .is_some_and(|(due, own)| own < due && due - own <= MAX_DISTANCE)
        };
        let name = heads()
            .filter(is_earlier)
            .min_by_key(|item| number(item))
            .unwrap_or(due)
            .resource
            .part();
        let item = self.queues.get_mut(&name)?.pop_front()?;
        self.queues.retain(|_, queue| !queue.is_empty());
        self.bytes -= bytes(&item);
        Some(item)
    }
}

fn is_watched(item: &Item) -> bool {
    matches!(item.step, Step::Changed(_) | Step::Deleted(_))
}

fn number(item: &Item) -> Option<u64> {
    item.version.parse().ok().filter(|_| is_watched(item))
}

fn bytes(item: &Item) -> usize {
    match &item.step {
        Step::Changed(object) | Step::Deleted(object) | Step::Listed(object) => {
            ITEM_BYTES + object.bytes.len()
        }
        _ => ITEM_BYTES,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source::{Resource, object_of};

    #[test]
    fn versions_order_changes_only_within_one_database() {
        // The resource, version and arrival of each change; then the versions that are released at 1,000 ms.
        for (changes, expected) in [
            (vec![("a", "5", 401)], ""),
            (vec![("a", "5", 0), ("b", "4", 450), ("b", "6", 460)], "4 5"),
            (vec![("a", "900000", 0), ("b", "4", 100)], "900000 4"),
            (vec![("a", "y", 10), ("b", "x", 20), ("c", "3", 0)], "3 y x"),
            (vec![("a", "9", 0), ("a", "2", 1)], "9 2"),
            (vec![("a", "1", 5_000)], "1"),
        ] {
            let mut order = Order::default();
            for (name, version, arrival) in changes {
                let resource = Resource {
                    name: name.into(),
                    ..Resource::default()
                }
                .into();
                let step = Step::Changed(
                    object_of(name, &serde_json::json!({"metadata": {"name": "x"}}))
                        .unwrap()
                        .into(),
                );
                order.push(Item {
                    resource,
                    arrival: Time(arrival),
                    version: version.into(),
                    step,
                });
            }
            let released = std::iter::from_fn(|| Some(order.pop(Some(Time(1_000)))?.version));
            assert_eq!(Vec::from_iter(released).join(" "), expected);
        }
    }
}
