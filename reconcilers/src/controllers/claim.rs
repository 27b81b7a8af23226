//! Adoption and release: a controller adopts the orphans that match its selector, and releases its dependents that no longer match.
//!
//! A workload controller describes this relation in one `Ownership`, which also gives it the indexes and the trigger that adoption needs.

use super::selector_index;
use crate::runtime::Draft;
use crate::runtime::budget::{self, Budget};
use crate::runtime::change::{controller_reference, expect, unchanged, update};
use crate::world::{CachedObject, Delta, Index, TypedView, World};
use eventstore::{Expected, Intent, Key, Text};
use serde_json::{Value, json};
use std::sync::Arc;
use types::json::ensure_map;
use types::selector::{LabelSelector, Operator};

/// How many adoptions, and how many releases, one decision proposes.
const MAX_CLAIMS: usize = 200;

/// The relation between a resource with a `spec.selector` and the resource that it manages.
#[derive(Clone, Copy, Debug)]
pub struct Ownership {
    pub owners: &'static str,
    pub dependents: &'static str,
    /// Whether an orphan that matches the selector may be adopted.
    pub adoptable: fn(&CachedObject) -> bool,
}

/// A controller's matching dependents in the order of keys, and the adoptions and releases that it must propose.
#[derive(Debug, Default)]
pub struct Claim {
    pub held: Vec<Arc<CachedObject>>,
    pub drafts: Vec<Draft>,
}

impl Ownership {
    /// The indexes that `adopters` and `claim` look up.
    pub fn indexes(self) -> Vec<Index> {
        vec![self.owners_by_selector(), self.orphans_by_namespace()]
    }

    /// The mapping for a trigger on the dependents: the owners whose selectors match a version of the object that has no controller.
    pub fn adopters(self, delta: &Delta, world: &World) -> Vec<Key> {
        let mut keys = Vec::new();
        for orphan in delta.versions().filter(|cached| is_orphan(cached)) {
            for owner in selector_index::lookup(world, &self.owners_by_selector(), orphan) {
                // The index covers only `matchLabels`.
                if selector_of(owner).is_some_and(|selector| selector.matches(&orphan.meta.labels))
                {
                    keys.push(owner.object.key.clone());
                }
            }
        }
        keys
    }

    pub fn claim(
        self,
        world: &World,
        controller: &CachedObject,
        selector: &LabelSelector,
    ) -> Claim {
        self.claim_if(world, controller, selector, &|_| true)
    }

    /// Like `claim`, for a controller whose dependents must also pass `is_member`.
    pub fn claim_if(
        self,
        world: &World,
        controller: &CachedObject,
        selector: &LabelSelector,
        is_member: &dyn Fn(&CachedObject) -> bool,
    ) -> Claim {
        let matches =
            |cached: &CachedObject| selector.matches(&cached.meta.labels) && is_member(cached);
        let key = &controller.object.key;
        let (mut claim, mut budget) = (Claim::default(), Budget(budget::DECISION));
        for cached in world.controlled(controller.object.uid(), self.dependents) {
            if cached.object.key.namespace != key.namespace {
                continue;
            }
            if matches(cached) {
                claim.held.push(cached.clone());
            } else if !controller.object.is_terminating()
                && !cached.object.is_terminating()
                && claim.drafts.len() < MAX_CLAIMS
                && budget.admits(cached.weight())
            {
                claim.drafts.push(release(controller, cached));
            }
        }
        if !controller.object.is_terminating() && !selector.is_empty() {
            let adoptions = world
                .lookup(&self.orphans_by_namespace(), &key.namespace)
                .filter(|cached| matches(cached) && (self.adoptable)(cached))
                .take(MAX_CLAIMS)
                .map(|cached| adopt(controller, cached));
            claim.drafts.extend(budget::within(adoptions));
        }
        claim
    }

    fn owners_by_selector(self) -> Index {
        Index {
            resource: self.owners,
            name: "match-labels",
            keys: |owner| Vec::from_iter(match_labels_key(owner)),
        }
    }

    fn orphans_by_namespace(self) -> Index {
        Index {
            resource: self.dependents,
            name: "orphans",
            keys: |cached| {
                Vec::from_iter(is_orphan(cached).then(|| cached.object.key.namespace.clone()))
            },
        }
    }
}

fn is_orphan(cached: &CachedObject) -> bool {
    cached.meta.controller().is_none() && !matches!(cached.view, TypedView::Unreadable(_))
}

fn selector_of(owner: &CachedObject) -> Option<LabelSelector> {
    if matches!(owner.view, TypedView::Unreadable(_)) {
        return None;
    }
    LabelSelector::of_workload(&owner.object.key.resource, &owner.object.bytes).ok()
}

/// None for an empty selector, which adopts nothing.
fn match_labels_key(owner: &CachedObject) -> Option<Text> {
    let selector = selector_of(owner).filter(|selector| !selector.is_empty())?;
    let labels = selector
        .requirements()
        .iter()
        .filter(|requirement| requirement.operator == Operator::Equals)
        .filter_map(|requirement| Some((&*requirement.key, &**requirement.values.first()?)));
    Some(selector_index::index_key(owner, labels))
}

fn adopt(controller: &CachedObject, cached: &CachedObject) -> Draft {
    let mut object = cached.object.to_value();
    let metadata = ensure_map(&mut object["metadata"]);
    let owners = metadata
        .entry("ownerReferences")
        .or_insert_with(|| json!([]));
    match owners.as_array_mut() {
        Some(owners) => owners.push(controller_reference(controller)),
        None => *owners = json!([controller_reference(controller)]),
    }
    let lives = expect(controller.object.key.clone(), Expected::NotTerminating);
    let same = expect(
        controller.object.key.clone(),
        Expected::Uid(controller.object.uid()),
    );
    Draft {
        intent: Intent::Reconcile {
            what: format!("adopt {}", cached.object.key.name).into(),
        },
        expectations: vec![unchanged(cached), lives, same],
        writes: vec![update(cached, object)],
    }
}

fn release(controller: &CachedObject, cached: &CachedObject) -> Draft {
    let uid = controller.object.uid().to_string();
    let mut object = cached.object.to_value();
    if let Some(owners) = object["metadata"]
        .get_mut("ownerReferences")
        .and_then(Value::as_array_mut)
    {
        owners.retain(|owner| owner["uid"] != uid);
    }
    Draft {
        intent: Intent::Reconcile {
            what: format!("release {}", cached.object.key.name).into(),
        },
        expectations: vec![unchanged(cached)],
        writes: vec![update(cached, object)],
    }
}
