//! Summaries of the placed pods, for the plugins that depend on where other pods run.
//!
//! A summary is read from the world once for all pods of an owner that look alike. The round's own binds are added to it one by one.

use crate::scheduler::node_info::NodeInfo;
use crate::scheduler::plugin::Cycle;
use crate::world::{CachedObject, World, resource};
use std::collections::BTreeMap;
use std::sync::Arc;
use uuid::Uuid;

/// What the placed pods mean for the pod that is being scheduled.
pub trait Summary {
    /// Summarizes the pods that are bound in the world.
    fn read(cycle: &Cycle<'_>) -> Self;

    /// Adds the pod `other`, which is on `node`.
    fn add(&mut self, cycle: &Cycle<'_>, other: &CachedObject, node: &CachedObject);
}

#[derive(Clone, Debug, Default)]
pub struct PlacedPods<S> {
    /// The pod and the node of each bind of this round.
    reserved: Vec<(Arc<CachedObject>, Arc<CachedObject>)>,
    entries: Vec<Entry<S>>,
    /// Indexes into `entries`. Pods without an owner share one.
    by_owner: BTreeMap<Option<Uuid>, usize>,
    current: usize,
}

#[derive(Clone, Debug)]
struct Entry<S> {
    /// The pod that the summary was read for.
    model: Arc<CachedObject>,
    /// How many of the round's binds it includes.
    reserved: usize,
    summary: S,
}

impl<S: Summary> PlacedPods<S> {
    pub fn reserve(&mut self, cycle: &Cycle<'_>, node: &NodeInfo) {
        self.reserved
            .push((cycle.cached.clone(), node.cached.clone()));
    }

    /// Brings the summary for this pod up to date, and makes it the current one.
    pub fn select(&mut self, cycle: &Cycle<'_>) {
        let read = || Entry {
            model: cycle.cached.clone(),
            reserved: 0,
            summary: S::read(cycle),
        };
        let owner = cycle.cached.meta.controller_uid();
        self.current = *self.by_owner.entry(owner).or_insert_with(|| {
            self.entries.push(read());
            self.entries.len() - 1
        });
        let entry = &mut self.entries[self.current];
        if !alike(&entry.model, cycle.cached) {
            *entry = read();
        }
        for (other, node) in &self.reserved[entry.reserved..] {
            entry.summary.add(cycle, other, node);
        }
        entry.reserved = self.reserved.len();
    }

    /// The summary of the last `select`. Panics if there was none.
    pub fn current(&self) -> &S {
        &self.entries[self.current].summary
    }
}

/// Whether two pods are equal in everything that a summary depends on.
fn alike(a: &CachedObject, b: &CachedObject) -> bool {
    a.object.key.namespace == b.object.key.namespace
        && a.meta.labels == b.meta.labels
        && a.pod().zip(b.pod()).is_some_and(|(a, b)| {
            a.topology == b.topology
                && a.node_selector == b.node_selector
                && a.required_terms == b.required_terms
                && a.tolerations == b.tolerations
        })
}

/// The pods that occupy a node, each with its node: of one namespace, or of all.
pub fn placed<'a>(
    world: &'a World,
    namespace: Option<&'a str>,
) -> impl Iterator<Item = (&'a CachedObject, &'a CachedObject)> {
    let pods = world.list(resource::PODS, namespace);
    pods.filter_map(|pod| Some((&**pod, node_of(world, pod)?)))
}

/// The node that a pod occupies. A finished pod occupies none.
pub fn node_of<'a>(world: &'a World, pod: &CachedObject) -> Option<&'a CachedObject> {
    let name = pod.pod().filter(|pod| !pod.finished())?.node.as_ref()?;
    world.node(name).map(|(node, _)| &**node)
}
