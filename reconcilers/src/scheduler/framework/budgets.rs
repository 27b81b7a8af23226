//! The disruptions that PodDisruptionBudgets still allow, less those that this round's preemptions have used.

use crate::world::{CachedObject, World, resource};
use eventstore::Text;
use serde::Deserialize;
use serde::de::IgnoredAny;
use std::collections::BTreeMap;
use types::json::or_default;
use types::selector::LabelSelector;

/// By namespace, read when first needed.
#[derive(Default)]
pub struct Budgets(BTreeMap<Text, Vec<Budget>>);

/// The disruptions that one dry run has used, by namespace and position.
pub type Spent = BTreeMap<(Text, usize), i64>;

#[derive(Default, Deserialize)]
#[serde(default)]
struct Budget {
    spec: Spec,
    status: Status,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Spec {
    #[serde(deserialize_with = "or_default")]
    selector: LabelSelector,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Status {
    disruptions_allowed: i64,
    /// These are already subtracted from `disruptions_allowed`.
    #[serde(deserialize_with = "or_default")]
    disrupted_pods: BTreeMap<Text, IgnoredAny>,
}

impl Budgets {
    /// Counts the pod's disruption in `spent`, and returns whether that exceeds a budget.
    pub fn violates(&mut self, world: &World, pod: &CachedObject, spent: &mut Spent) -> bool {
        let mut violates = false;
        for (position, budget) in self.covering(world, pod) {
            let namespace = pod.object.key.namespace.clone();
            let spent = spent.entry((namespace, position)).or_insert(0);
            *spent += 1;
            violates |= *spent > budget.status.disruptions_allowed;
        }
        violates
    }

    pub fn disrupt(&mut self, world: &World, pod: &CachedObject) {
        for (_, budget) in self.covering(world, pod) {
            budget.status.disruptions_allowed -= 1;
        }
    }

    /// As in Kubernetes' scheduler, an empty selector covers no pod.
    fn covering(
        &mut self,
        world: &World,
        pod: &CachedObject,
    ) -> impl Iterator<Item = (usize, &mut Budget)> {
        let key = &pod.object.key;
        let budgets = self.0.entry(key.namespace.clone()).or_insert_with(|| {
            let stored = world.list(resource::POD_DISRUPTION_BUDGETS, Some(&key.namespace));
            stored
                .filter_map(|cached| cached.decode(|json| serde_json::from_slice(json)).ok())
                .collect()
        });
        budgets.iter_mut().enumerate().filter(move |(_, budget)| {
            !budget.spec.selector.is_empty()
                && budget.spec.selector.matches(&pod.meta.labels)
                && !budget.status.disrupted_pods.contains_key(&key.name)
        })
    }
}
