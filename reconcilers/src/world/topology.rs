//! A pod's hard constraints on where other pods are: required pod affinity and anti-affinity, and `DoNotSchedule` topology spread.

use super::{CachedObject, World};
use eventstore::{Key, Text};
use std::ops::Deref;
use types::pod::{PodAffinity, PodAffinityTerm, TopologySpreadConstraint};
use types::selector::LabelSelector;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Topology {
    pub affinity: Vec<PodTerm>,
    pub anti_affinity: Vec<PodTerm>,
    pub spread: Vec<Spread>,
}

/// A pod affinity term that can be evaluated against the world.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PodTerm(PodAffinityTerm);

/// A topology spread constraint that can be evaluated against the world.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Spread(TopologySpreadConstraint);

impl Deref for PodTerm {
    type Target = PodAffinityTerm;

    fn deref(&self) -> &PodAffinityTerm {
        &self.0
    }
}

impl Deref for Spread {
    type Target = TopologySpreadConstraint;

    fn deref(&self) -> &TopologySpreadConstraint {
        &self.0
    }
}

impl Topology {
    /// None for a pod without hard constraints, which is the usual case.
    pub(super) fn of(
        affinity: PodAffinity,
        anti_affinity: PodAffinity,
        mut spread: Vec<TopologySpreadConstraint>,
    ) -> Option<Box<Self>> {
        spread.retain(|spread| spread.when_unsatisfiable.as_deref() != Some("ScheduleAnyway"));
        let topology = Self {
            affinity: affinity.required.into_iter().map(PodTerm).collect(),
            anti_affinity: anti_affinity.required.into_iter().map(PodTerm).collect(),
            spread: spread.into_iter().map(Spread).collect(),
        };
        (topology != Self::default()).then(|| Box::new(topology))
    }
}

impl PodTerm {
    /// Whether this term of the pod `own` selects the pod `other`.
    pub fn selects(&self, world: &World, own: &CachedObject, other: &CachedObject) -> bool {
        let namespace = &other.object.key.namespace;
        labels_match(
            self.label_selector.as_ref(),
            &self.match_label_keys,
            own,
            other,
        ) && self
            .mismatch_label_keys
            .iter()
            .all(|key| same_label(key, own, other) != Some(true))
            && match &self.namespace_selector {
                None if self.namespaces.is_empty() => *namespace == own.object.key.namespace,
                _ if self.namespaces.contains(namespace) => true,
                None => false,
                Some(selector) => world
                    .get(&Key::namespace_object(namespace.clone()))
                    .is_some_and(|namespace| selector.matches(&namespace.meta.labels)),
            }
    }

    /// Whether it may select pods outside its own pod's namespace.
    pub fn crosses_namespaces(&self) -> bool {
        self.namespace_selector.is_some() || !self.namespaces.is_empty()
    }
}

impl Spread {
    /// Whether this constraint of the pod `own` counts the pod `other`.
    pub fn counts(&self, own: &CachedObject, other: &CachedObject) -> bool {
        !other.object.is_terminating()
            && other.object.key.namespace == own.object.key.namespace
            && labels_match(
                self.label_selector.as_ref(),
                &self.match_label_keys,
                own,
                other,
            )
    }
}

fn labels_match(
    selector: Option<&LabelSelector>,
    same_keys: &[Text],
    own: &CachedObject,
    other: &CachedObject,
) -> bool {
    selector.is_some_and(|selector| selector.matches(&other.meta.labels))
        && same_keys
            .iter()
            .all(|key| same_label(key, own, other) != Some(false))
}

/// None: `own` lacks the label, so the key is ignored.
fn same_label(key: &Text, own: &CachedObject, other: &CachedObject) -> Option<bool> {
    let value = own.meta.labels.get(key)?;
    Some(other.meta.labels.get(key) == Some(value))
}
