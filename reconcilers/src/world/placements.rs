//! How many unfinished pods of each kind each node has, so that affinity and spread never visit the pods themselves.
//!
//! Pods are counted twice over: by namespace and labels, and by each affinity term that they have. The pods of a workload therefore
//! cost one entry for each node that they use. Hashes only narrow a search; every candidate is then matched exactly.

use super::{CachedObject, Meta, PodSelector, PodTerm, TermKind, World, name_hash};
use eventstore::{Digest, Text};
use imbl::{OrdMap, OrdSet};
use std::collections::BTreeSet;
use std::sync::Arc;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Placements {
    groups: OrdMap<GroupId, Group>,
    /// (hash of a label or `ANY_LABEL`, hash of the namespace, group).
    by_label: OrdSet<(u64, u64, GroupId)>,
    /// By the hash of a label that the term requires, or `ANY_LABEL`.
    terms: OrdMap<(u64, Arc<PodTerm>), NodeCounts>,
}

/// A digest of a namespace and labels.
type GroupId = [u64; 2];

const ANY_LABEL: u64 = 0;

/// The pods of one namespace that have the same labels.
#[derive(Clone, Debug)]
struct Group {
    namespace: Text,
    /// Of any one of them. Only the labels are read.
    meta: Arc<Meta>,
    nodes: NodeCounts,
}

impl PartialEq for Group {
    fn eq(&self, other: &Self) -> bool {
        self.meta.labels == other.meta.labels && self.nodes == other.nodes
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeCount {
    pub node: Text,
    pub pods: i32,
    /// Those that are not terminating.
    pub living: i32,
}

/// Sorted by node, without zeros.
#[derive(Clone, Debug, Default, PartialEq)]
struct NodeCounts(Arc<Vec<NodeCount>>);

impl NodeCounts {
    fn add(&mut self, node: &Text, pod: &CachedObject, sign: i32) {
        let counts = Arc::make_mut(&mut self.0);
        let found = counts.binary_search_by(|count| count.node.cmp(node));
        let position = found.unwrap_or_else(|position| {
            if counts.is_empty() {
                // Pods with labels of their own are alone in their groups.
                counts.reserve_exact(1);
            }
            let count = NodeCount {
                node: node.clone(),
                pods: 0,
                living: 0,
            };
            counts.insert(position, count);
            position
        });
        counts[position].pods += sign;
        counts[position].living += sign * i32::from(!pod.object.is_terminating());
        if counts[position].pods == 0 {
            counts.remove(position);
        }
    }
}

impl Placements {
    /// Whether two versions of an object count alike. Most changes of a pod are status reports, which do.
    pub fn alike(before: Option<&CachedObject>, after: Option<&CachedObject>) -> bool {
        let counted = |cached: Option<&CachedObject>| cached.and_then(occupied).cloned();
        counted(before) == counted(after)
            && before.zip(after).is_none_or(|(before, after)| {
                occupied(after).is_none()
                    || before.object.is_terminating() == after.object.is_terminating()
                        && before.meta.labels == after.meta.labels
                        && before.pod().map(|pod| &pod.topology)
                            == after.pod().map(|pod| &pod.topology)
            })
    }

    pub(super) fn update(&mut self, before: Option<&CachedObject>, after: Option<&CachedObject>) {
        if Self::alike(before, after) {
            return;
        }
        for (cached, sign) in [(before, -1), (after, 1)] {
            if let Some((cached, node)) = cached.zip(cached.and_then(occupied)) {
                self.add(cached, node, sign);
            }
        }
    }

    /// Counts a pod on a node with the sign 1, and takes that back with -1.
    pub fn add(&mut self, pod: &CachedObject, node: &Text, sign: i32) {
        self.add_to_group(pod, node, sign);
        for term in PodTerm::of(pod) {
            let key = (anchor(&term), Arc::new(term));
            let nodes = self.terms.entry(key.clone()).or_default();
            nodes.add(node, pod, sign);
            if nodes.0.is_empty() {
                self.terms.remove(&key);
            }
        }
    }

    fn add_to_group(&mut self, pod: &CachedObject, node: &Text, sign: i32) {
        let id = group_id(pod);
        let group = self.groups.entry(id).or_insert_with(|| Group {
            namespace: pod.object.key.namespace.clone(),
            meta: pod.meta.clone(),
            nodes: NodeCounts::default(),
        });
        let was_empty = group.nodes.0.is_empty();
        group.nodes.add(node, pod, sign);
        let namespace = name_hash(&[&pod.object.key.namespace]);
        let entries = label_hashes(pod).map(|label| (label, namespace, id));
        if group.nodes.0.is_empty() {
            self.groups.remove(&id);
            for entry in entries {
                self.by_label.remove(&entry);
            }
        } else if was_empty {
            self.by_label.extend(entries);
        }
    }

    /// The counts of the pods that all these selectors select. A node may occur several times.
    pub fn selected<'a>(
        &'a self,
        world: &'a World,
        selectors: &'a [PodSelector],
    ) -> impl Iterator<Item = &'a NodeCount> {
        let groups = selectors.first().map(|first| self.candidates(first));
        groups
            .into_iter()
            .flatten()
            .filter_map(move |id| self.groups.get(&id))
            .filter(move |group| {
                let mut all = selectors.iter();
                all.all(|each| each.matches(world, &group.namespace, &group.meta.labels))
            })
            .flat_map(|group| group.nodes.0.iter())
    }

    /// The groups that have the rarest of the labels that the selector requires.
    fn candidates(&self, selector: &PodSelector) -> BTreeSet<GroupId> {
        let namespaces: Vec<(u64, u64)> = match selector.namespace_selector {
            Some(_) => vec![(u64::MIN, u64::MAX)],
            None => {
                let hashes = selector.namespaces.iter().map(|name| name_hash(&[name]));
                hashes.map(|hash| (hash, hash)).collect()
            }
        };
        let having = |label: u64| {
            namespaces.iter().flat_map(move |(first, last)| {
                let range = (label, *first, [u64::MIN; 2])..=(label, *last, [u64::MAX; 2]);
                self.by_label.range(range).map(|(_, _, id)| *id)
            })
        };
        let searches = selector.required_values().map(|requirement| {
            let values = requirement.values.iter();
            let labels = values.map(move |value| name_hash(&[&requirement.key, value]));
            (labels.flat_map(having), BTreeSet::new())
        });
        let mut searches = Vec::from_iter(searches);
        if searches.is_empty() {
            return having(ANY_LABEL).collect();
        }
        // The searches advance in step, and the first to end is the shortest.
        loop {
            for (rest, found) in &mut searches {
                match rest.next() {
                    Some(id) => found.insert(id),
                    None => return std::mem::take(found),
                };
            }
        }
    }

    /// The distinct terms of the placed pods that select this pod.
    pub fn terms_selecting(&self, world: &World, pod: &CachedObject) -> Vec<Arc<PodTerm>> {
        if self.terms.is_empty() {
            return Vec::new();
        }
        let least = Arc::new(PodTerm {
            kind: TermKind::Affinity,
            topology_key: Text::default(),
            selector: PodSelector::default(),
        });
        let labels = BTreeSet::from_iter(label_hashes(pod)).into_iter();
        let candidates = labels.flat_map(|label| {
            let from = self.terms.range((label, least.clone())..);
            from.take_while(move |((anchor, _), _)| *anchor == label)
        });
        let terms = candidates.map(|((_, term), _)| term);
        let selecting = terms.filter(|term| term.selector.selects(world, pod));
        selecting.cloned().collect()
    }

    /// The counts of the pods that have this term.
    pub fn having(&self, term: &Arc<PodTerm>) -> &[NodeCount] {
        let nodes = self.terms.get(&(anchor(term), term.clone()));
        nodes.map_or(&[], |nodes| nodes.0.as_slice())
    }
}

/// The node of a bound pod that is not finished.
fn occupied(cached: &CachedObject) -> Option<&Text> {
    cached.pod().filter(|pod| !pod.finished())?.node.as_ref()
}

fn label_hashes(pod: &CachedObject) -> impl Iterator<Item = u64> {
    let labels = pod.meta.labels.iter();
    let hashes = labels.map(|(key, value)| name_hash(&[key, value]));
    hashes.chain([ANY_LABEL])
}

fn anchor(term: &PodTerm) -> u64 {
    let mut required = term.selector.required_values();
    let label = required.find_map(|requirement| match requirement.values.as_slice() {
        [value] => Some(name_hash(&[&requirement.key, value])),
        _ => None,
    });
    label.unwrap_or(ANY_LABEL)
}

fn group_id(pod: &CachedObject) -> GroupId {
    let mut text = String::from(&*pod.object.key.namespace);
    for (key, value) in &pod.meta.labels {
        text.extend(["\0", key.as_str(), "\0", value.as_str()]);
    }
    let digest = Digest::of(&[text.as_bytes()]).0;
    [0, 8].map(|start| u64::from_le_bytes(std::array::from_fn(|byte| digest[start + byte])))
}
