//! Decides what a sweep deletes, orphans and releases. Pure.

use eventstore::Key;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use types::deletion::{FOREGROUND, ORPHAN};
use types::json::text;

#[derive(Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Meta {
    pub namespace: String,
    pub name: String,
    pub uid: String,
    pub resource_version: String,
    pub deletion_timestamp: Option<String>,
    pub finalizers: Vec<String>,
    pub owner_references: Vec<Value>,
}

pub(super) enum Place {
    Local(Key),
    Remote { service: String, path: String },
}

pub(super) struct Item {
    pub meta: Meta,
    pub place: Place,
    /// It was terminating before the sweep listed anything, and waits for the sweep.
    pub is_waiting: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum OwnerState {
    /// Also if it cannot be proven absent.
    Holds,
    Waits,
    Orphans,
    Gone,
}

/// By the dependent's namespace, and the reference as text.
pub(super) type Owners = BTreeMap<(String, String), OwnerState>;

#[derive(Debug, PartialEq)]
pub(super) enum Action {
    Delete {
        in_foreground: bool,
    },
    /// A field of the metadata.
    Set(&'static str, Value),
    MarkSwept,
}

impl Meta {
    pub fn as_owner(&self) -> OwnerState {
        let has = |name: &str| {
            self.deletion_timestamp.is_some() && self.finalizers.iter().any(|it| it == name)
        };
        match (has(ORPHAN), has(FOREGROUND)) {
            (true, _) => OwnerState::Orphans,
            (false, true) => OwnerState::Waits,
            (false, false) => OwnerState::Holds,
        }
    }
}

impl Item {
    pub fn is_namespace(&self) -> bool {
        matches!(&self.place, Place::Local(key) if key.resource == "namespaces")
    }
}

/// `is_complete`: every extension server was listed. Otherwise only a foreground deletion may end, whose dependents a later sweep collects.
pub(super) fn plan<'a>(
    items: &'a [Item],
    owners: &Owners,
    is_complete: bool,
) -> Vec<(&'a Item, Action)> {
    let ending = BTreeSet::from_iter(
        items
            .iter()
            .filter(|it| it.is_waiting && it.is_namespace())
            .map(|it| &it.meta.name),
    );
    let (mut actions, mut occupied, mut held) = (Vec::new(), BTreeSet::new(), BTreeSet::new());
    for item in items {
        let meta = &item.meta;
        let state = |reference: &Value| {
            *owners
                .get(&(meta.namespace.clone(), reference.to_string()))
                .unwrap_or(&OwnerState::Holds)
        };
        let has = |wanted| meta.owner_references.iter().any(|it| state(it) == wanted);
        let blocks = |it: &&Value| {
            state(it) == OwnerState::Orphans
                || (state(it) == OwnerState::Waits && it["blockOwnerDeletion"] == true)
        };
        held.extend(
            meta.owner_references
                .iter()
                .filter(blocks)
                .map(|it| text(&it["uid"])),
        );
        let is_content =
            matches!(item.place, Place::Remote { .. }) && ending.contains(&meta.namespace);
        occupied.extend(is_content.then_some(&meta.namespace));
        let kept = Vec::from_iter(
            meta.owner_references
                .iter()
                .filter(|it| state(it) == OwnerState::Holds),
        );
        let has_lost = kept.len() < meta.owner_references.len();
        if has(OwnerState::Orphans) || (has_lost && !kept.is_empty()) {
            actions.push((item, Action::Set("ownerReferences", json!(kept))));
        } else if (is_content || has_lost) && meta.deletion_timestamp.is_none() {
            // A dependent that a waiting object names as its owner must not wait in turn.
            let closes_cycle = || {
                items
                    .iter()
                    .filter(|it| it.is_waiting)
                    .flat_map(|it| &it.meta.owner_references)
                    .any(|it| it["uid"] == meta.uid)
            };
            actions.push((
                item,
                Action::Delete {
                    in_foreground: has(OwnerState::Waits) && !closes_cycle(),
                },
            ));
        }
    }
    for item in items
        .iter()
        .filter(|it| it.is_waiting && !held.contains(it.meta.uid.as_str()))
    {
        let is_done = if item.is_namespace() {
            is_complete && !occupied.contains(&item.meta.name)
        } else {
            is_complete || item.meta.as_owner() == OwnerState::Waits
        };
        let others = Vec::from_iter(
            item.meta
                .finalizers
                .iter()
                .filter(|it| *it != ORPHAN && *it != FOREGROUND),
        );
        actions.extend(is_done.then(|| match item.place {
            Place::Local(_) => (item, Action::MarkSwept),
            Place::Remote { .. } => (item, Action::Set("finalizers", json!(others))),
        }));
    }
    actions
}

#[cfg(test)]
mod tests {
    use super::OwnerState::*;
    use super::*;

    fn item(place: Place, is_waiting: bool, meta: Value) -> Item {
        Item {
            meta: serde_json::from_value(meta).unwrap(),
            place,
            is_waiting,
        }
    }

    #[test]
    fn a_dependent_goes_only_when_no_owner_holds_or_orphans_it() {
        let keeps = |uids: &[usize]| {
            Some(Action::Set(
                "ownerReferences",
                uids.iter().map(|uid| json!({"uid": uid})).collect(),
            ))
        };
        for (states, expected) in [
            (&[][..], None),
            (&[Holds], None),
            (
                &[Gone],
                Some(Action::Delete {
                    in_foreground: false,
                }),
            ),
            (
                &[Gone, Waits],
                Some(Action::Delete {
                    in_foreground: true,
                }),
            ),
            (&[Gone, Holds], keeps(&[1])),
            (&[Gone, Orphans], keeps(&[])),
        ] {
            let references = Vec::from_iter((0..states.len()).map(|uid| json!({"uid": uid})));
            let owners = references
                .iter()
                .zip(states)
                .map(|(it, state)| ((String::new(), it.to_string()), *state))
                .collect();
            let items = [item(
                Place::Local(Key::new("pods", "", "p")),
                false,
                json!({"ownerReferences": references}),
            )];
            assert_eq!(plan(&items, &owners, true).pop().map(|it| it.1), expected);
        }
    }

    #[test]
    fn only_a_foreground_deletion_ends_without_a_complete_list() {
        for (resource, finalizer, ends) in [
            ("namespaces", FOREGROUND, false),
            ("pods", ORPHAN, false),
            ("pods", FOREGROUND, true),
        ] {
            let items = [item(
                Place::Local(Key::new(resource, "", "a")),
                true,
                json!({"deletionTimestamp": "", "finalizers": [finalizer]}),
            )];
            assert_eq!(
                [false, true]
                    .map(|is_complete| plan(&items, &Owners::new(), is_complete).len() == 1),
                [ends, true]
            );
        }
    }
}
