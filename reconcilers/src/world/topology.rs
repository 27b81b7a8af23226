//! A pod's hard constraints on where other pods are: required pod affinity and anti-affinity, and `DoNotSchedule` topology spread.

use super::json::or_default;
use super::{CachedObject, Selector, World};
use eventstore::{Key, Text};
use serde::Deserialize;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Topology {
    pub affinity: Vec<PodTerm>,
    pub anti_affinity: Vec<PodTerm>,
    pub spread: Vec<Spread>,
}

/// A `PodAffinityTerm`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct PodTerm {
    #[serde(deserialize_with = "or_default")]
    pub topology_key: Text,
    /// None selects no pod.
    label_selector: Option<Selector>,
    #[serde(deserialize_with = "or_default")]
    namespaces: Vec<Text>,
    namespace_selector: Option<Selector>,
    #[serde(deserialize_with = "or_default")]
    match_label_keys: Vec<Text>,
    #[serde(deserialize_with = "or_default")]
    mismatch_label_keys: Vec<Text>,
}

/// A `TopologySpreadConstraint`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Spread {
    #[serde(deserialize_with = "or_default")]
    pub topology_key: Text,
    #[serde(deserialize_with = "or_default")]
    pub max_skew: i64,
    #[serde(deserialize_with = "or_default")]
    pub min_domains: usize,
    pub node_affinity_policy: Option<Text>,
    pub node_taints_policy: Option<Text>,
    when_unsatisfiable: Option<Text>,
    label_selector: Option<Selector>,
    #[serde(deserialize_with = "or_default")]
    match_label_keys: Vec<Text>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct PodAffinityJson {
    #[serde(
        rename = "requiredDuringSchedulingIgnoredDuringExecution",
        deserialize_with = "or_default"
    )]
    required: Vec<PodTerm>,
}

impl Topology {
    /// None for a pod without hard constraints, which is the usual case.
    pub(super) fn of(
        affinity: PodAffinityJson,
        anti_affinity: PodAffinityJson,
        mut spread: Vec<Spread>,
    ) -> Option<Box<Self>> {
        spread.retain(|spread| spread.when_unsatisfiable.as_deref() != Some("ScheduleAnyway"));
        let topology = Self {
            affinity: affinity.required,
            anti_affinity: anti_affinity.required,
            spread,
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
        other.object.living()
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
    selector: Option<&Selector>,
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
