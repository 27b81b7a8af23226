//! The set of running reconcilers, with their declarations compiled into a dispatch table by resource.

use super::{Reconciler, Triggers};
use crate::world::{Delta, Index, World, resource};
use eventstore::{Key, Text};
use std::collections::{BTreeMap, BTreeSet};

/// The reconcilers of a server, numbered in the order in which they were given.
pub struct Reconcilers {
    reconcilers: Vec<Box<dyn Reconciler>>,
    triggers: Vec<Triggers>,
    /// For each declared resource, (reconciler, trigger) in order. Every list includes the triggers on `resource::ANY`.
    dispatch: BTreeMap<&'static str, Vec<(usize, usize)>>,
    indexes: Vec<Index>,
}

impl Reconcilers {
    pub fn new(reconcilers: Vec<Box<dyn Reconciler>>) -> Self {
        let triggers: Vec<Triggers> = reconcilers.iter().map(|each| each.triggers()).collect();
        let resources: BTreeSet<&str> = triggers.iter().flat_map(Triggers::resources).collect();
        let mut dispatch: BTreeMap<&str, Vec<(usize, usize)>> = BTreeMap::new();
        for (number, declared) in triggers.iter().enumerate() {
            for (position, watched) in declared.resources().enumerate() {
                let covered = |name: &&&str| watched == resource::ANY || watched == **name;
                for name in resources.iter().filter(covered) {
                    dispatch.entry(name).or_default().push((number, position));
                }
            }
        }
        Self {
            indexes: reconcilers.iter().flat_map(|each| each.indexes()).collect(),
            reconcilers,
            triggers,
            dispatch,
        }
    }

    pub fn iter(&self) -> impl Iterator<Item = &dyn Reconciler> {
        self.reconcilers.iter().map(Box::as_ref)
    }

    /// All declared indexes. The world that these reconcilers read must be built with them.
    pub fn indexes(&self) -> &[Index] {
        &self.indexes
    }

    pub(super) fn get(&self, number: usize) -> Option<&dyn Reconciler> {
        self.reconcilers.get(number).map(Box::as_ref)
    }

    /// (reconciler, key) for an object's change. Only the triggers on its resource are run.
    pub(super) fn keys_for(&self, delta: &Delta, world: &World) -> Vec<(usize, Key)> {
        let declared = self.dispatch.get(&*delta.key.resource);
        let declared = declared.or_else(|| self.dispatch.get(resource::ANY));
        let mut keys = Vec::new();
        for (number, position) in declared.into_iter().flatten() {
            let fired = self.triggers[*number].fire(*position, delta, world);
            keys.extend(fired.into_iter().map(|key| (*number, key)));
        }
        keys
    }

    /// (reconciler, key) for a change of a node's session.
    pub(super) fn keys_for_session(&self, node: &Text, world: &World) -> Vec<(usize, Key)> {
        let mut keys = Vec::new();
        for (number, triggers) in self.triggers.iter().enumerate() {
            let fired = triggers.fire_session(node, world);
            keys.extend(fired.into_iter().map(|key| (number, key)));
        }
        keys
    }

    pub(super) fn triggers(&self, number: usize) -> &Triggers {
        &self.triggers[number]
    }
}
