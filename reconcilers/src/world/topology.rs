//! A pod's constraints on where other pods are: pod affinity and anti-affinity, and topology spread.

use super::{CachedObject, World};
use eventstore::{Key, Text};
use std::collections::{BTreeMap, BTreeSet};
use types::pod::{PodAffinity, PodAffinityTerm, TopologySpreadConstraint};
use types::selector::{LabelSelector, Operator, Requirement};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Topology {
    pub terms: Vec<(TermKind, PodAffinityTerm)>,
    pub spread: Vec<TopologySpreadConstraint>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TermKind {
    Affinity,
    AntiAffinity,
    /// With its weight, which is negative for anti-affinity.
    Preferred(i64),
}

/// An affinity term with its own pod's namespace and labels filled in, so that equal terms select the same pods.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PodTerm {
    pub kind: TermKind,
    pub topology_key: Text,
    pub selector: PodSelector,
}

/// Selects pods by namespace and labels. The default selects none.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct PodSelector {
    pub namespaces: Vec<Text>,
    /// Selects further namespaces.
    pub namespace_selector: Option<Vec<Requirement>>,
    pub labels: Vec<Requirement>,
}

impl Topology {
    /// None for a pod without constraints, which is the usual case.
    pub(super) fn of(
        affinity: PodAffinity,
        anti_affinity: PodAffinity,
        spread: Vec<TopologySpreadConstraint>,
    ) -> Option<Box<Self>> {
        let mut terms = Vec::new();
        for (listed, kind, sign) in [
            (affinity, TermKind::Affinity, 1),
            (anti_affinity, TermKind::AntiAffinity, -1),
        ] {
            terms.extend(listed.required.into_iter().map(|term| (kind, term)));
            terms.extend(listed.preferred.into_iter().map(|weighted| {
                let weight = sign * weighted.weight.clamp(0, 100);
                (TermKind::Preferred(weight), weighted.pod_affinity_term)
            }));
        }
        let topology = Self { terms, spread };
        (topology != Self::default()).then(|| Box::new(topology))
    }
}

impl PodTerm {
    /// All affinity and anti-affinity terms of a pod.
    pub fn of(pod: &CachedObject) -> impl Iterator<Item = Self> {
        terms_of(pod).map(move |(kind, term)| Self {
            kind: *kind,
            topology_key: term.topology_key.clone(),
            selector: PodSelector::of_term(term, pod),
        })
    }

    /// How many of a pod's terms equal this one.
    pub fn count_in(&self, pod: &CachedObject) -> usize {
        let equal = terms_of(pod).filter(|(kind, term)| {
            // The third test only saves the allocations of the last.
            *kind == self.kind
                && term.topology_key == self.topology_key
                && (term.label_selector.iter())
                    .all(|labels| self.selector.labels.starts_with(labels.requirements()))
                && self.selector == PodSelector::of_term(term, pod)
        });
        equal.count()
    }
}

fn terms_of(pod: &CachedObject) -> impl Iterator<Item = &(TermKind, PodAffinityTerm)> {
    let topology = pod.pod().and_then(|pod| pod.topology.as_ref());
    topology.into_iter().flat_map(|topology| &topology.terms)
}

impl PodSelector {
    /// The pods in `own`'s namespace that meet these requirements.
    pub fn beside(own: &CachedObject, labels: Vec<Requirement>) -> Self {
        Self {
            namespaces: vec![own.object.key.namespace.clone()],
            namespace_selector: None,
            labels,
        }
    }

    /// The pods that a spread constraint of the pod `own` counts.
    pub fn of_spread(spread: &TopologySpreadConstraint, own: &CachedObject) -> Self {
        let Some(labels) = &spread.label_selector else {
            return Self::default();
        };
        let mut selector = Self::beside(own, labels.requirements().to_vec());
        selector.compare_with(own, &spread.match_label_keys, Operator::In);
        selector
    }

    fn of_term(term: &PodAffinityTerm, own: &CachedObject) -> Self {
        let Some(labels) = &term.label_selector else {
            return Self::default();
        };
        let requirements = |selector: &LabelSelector| selector.requirements().to_vec();
        let mut selector = Self::beside(own, requirements(labels));
        if term.namespace_selector.is_some() || !term.namespaces.is_empty() {
            selector.namespaces.clone_from(&term.namespaces);
            selector.namespace_selector = term.namespace_selector.as_ref().map(requirements);
        }
        selector.compare_with(own, &term.match_label_keys, Operator::In);
        selector.compare_with(own, &term.mismatch_label_keys, Operator::NotIn);
        selector
    }

    /// Adds requirements on `own`'s values of these labels, unless the API has merged them into the selector. A key that `own` lacks
    /// is ignored.
    fn compare_with(&mut self, own: &CachedObject, keys: &[Text], operator: Operator) {
        if keys.is_empty() {
            return;
        }

        // Only the merge puts a key of `matchLabelKeys` into a valid selector, and its value holds when the pod's label changes.
        // A user may name a key of `mismatchLabelKeys` there too, so that one is always added.
        let merged = self.labels.iter().filter(|each| {
            operator == Operator::In && each.operator == operator && each.values.len() == 1
        });
        let merged = BTreeSet::from_iter(merged.map(|each| each.key.clone()));
        let unmerged = keys.iter().filter(|key| !merged.contains(*key));
        self.labels.extend(unmerged.filter_map(|key| {
            Some(Requirement {
                key: key.clone(),
                operator,
                values: vec![own.meta.labels.get(key)?.clone()],
            })
        }));
    }

    pub fn selects(&self, world: &World, pod: &CachedObject) -> bool {
        self.matches(world, &pod.object.key.namespace, &pod.meta.labels)
    }

    pub(super) fn matches(
        &self,
        world: &World,
        namespace: &Text,
        labels: &BTreeMap<Text, Text>,
    ) -> bool {
        let by_labels = |selector: &Vec<Requirement>| {
            let namespace = || world.get(&Key::namespace_object(namespace.clone()));
            selector.is_empty() || namespace().is_some_and(|it| meets(selector, &it.meta.labels))
        };
        meets(&self.labels, labels)
            && (self.namespaces.contains(namespace)
                || self.namespace_selector.as_ref().is_some_and(by_labels))
    }

    /// The requirements that a pod meets only with one of the listed values.
    pub(super) fn required_values(&self) -> impl Iterator<Item = &Requirement> {
        let labels = self.labels.iter();
        labels.filter(|each| matches!(each.operator, Operator::In | Operator::Equals))
    }
}

fn meets(requirements: &[Requirement], labels: &BTreeMap<Text, Text>) -> bool {
    let mut requirements = requirements.iter();
    requirements.all(|each| each.matches(labels.get(&each.key).map(Text::as_str)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn label_keys_select_the_same_pods_whether_they_are_merged_or_not() {
        let tenant = |operator: &str, value: &str| json!([{"key": "tenant", "operator": operator, "values": [value]}]);
        // The list of keys, the selector of a pod of tenant a, and the tenants that it selects.
        for (list, expressions, expected) in [
            ("matchLabelKeys", json!([]), "a"),
            ("matchLabelKeys", tenant("In", "a"), "a"),
            // The pod was created as one of tenant b.
            ("matchLabelKeys", tenant("In", "b"), "b"),
            ("mismatchLabelKeys", json!([]), "b c"),
            ("mismatchLabelKeys", tenant("NotIn", "a"), "b c"),
            ("mismatchLabelKeys", tenant("NotIn", "b"), "c"),
        ] {
            let term = json!({"labelSelector": {"matchExpressions": expressions}, list: ["tenant"], "topologyKey": "zone"});
            let pod = json!({
                "metadata": {"name": "p", "namespace": "n", "labels": {"tenant": "a"}},
                "spec": {"affinity": {"podAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}}},
            });
            let key = Key::new("pods", "n", "p");
            let world = World::of(&[(key.clone(), pod)], &[]);
            let term = PodTerm::of(world.get(&key).unwrap()).next().unwrap();

            let selected = ["a", "b", "c"].into_iter().filter(|tenant| {
                let labels = BTreeMap::from([("tenant".into(), (*tenant).into())]);
                term.selector.matches(&world, &key.namespace, &labels)
            });
            assert_eq!(
                Vec::from_iter(selected).join(" "),
                expected,
                "{list} {expressions}"
            );
        }
    }
}
