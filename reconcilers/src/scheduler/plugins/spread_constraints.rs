//! The topology spread constraints that apply to a pod: its own, or else the profile's defaults over the pods of its Services and
//! its controller. Source: Kubernetes' documentation, "Cluster-level default constraints".

use super::counts::Eligible;
use crate::scheduler::plugin::Cycle;
use crate::world::{CachedObject, PodSelector, resource, selector_index};
use eventstore::Text;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::sync::Arc;
use types::pod::TopologySpreadConstraint;
use types::scheduler_config::SpreadDefaulting;
use types::selector::{LabelSelector, Requirement};
use uuid::Uuid;

/// (topology key, maximum skew). Both are `ScheduleAnyway`.
const SYSTEM_DEFAULTS: [(&str, i64); 2] = [
    ("kubernetes.io/hostname", 3),
    ("topology.kubernetes.io/zone", 5),
];
/// All sets of eligible nodes are dropped when there are this many.
const MAX_NODE_SETS: usize = 64;

pub struct Constraint {
    pub topology_key: Text,
    pub max_skew: i64,
    pub min_domains: usize,
    pub selector: PodSelector,
    /// None means all nodes.
    pub eligible: Option<Arc<Eligible>>,
}

#[derive(Default)]
pub struct Constraints {
    pub list: Vec<Constraint>,
    /// Whether a node must have the topology labels of all constraints. The system defaults also rank nodes without a zone.
    pub needs_all_labels: bool,
}

/// Caches what the constraints of many pods have in common.
#[derive(Clone, Debug, Default)]
pub struct Resolver {
    /// The selectors of Services and controllers.
    selectors: BTreeMap<Uuid, Vec<Requirement>>,
    node_sets: Vec<(NodeRule, Arc<Eligible>)>,
    last_id: usize,
}

/// Which nodes count for a constraint of the pod `model`.
#[derive(Clone, Debug)]
struct NodeRule {
    model: Arc<CachedObject>,
    labels: Vec<Text>,
    honors_affinity: bool,
    honors_taints: bool,
}

impl Resolver {
    /// The constraints with `DoNotSchedule` if `hard`, and otherwise those with `ScheduleAnyway`.
    pub fn constraints(&mut self, cycle: &Cycle<'_>, hard: bool) -> Constraints {
        let topology = cycle.pod.topology.as_ref();
        let own = topology.map_or(&[][..], |topology| &topology.spread);
        let args = &cycle.args().topology_spread;
        let is_system = own.is_empty() && args.defaulting_type == SpreadDefaulting::System;
        let system = SYSTEM_DEFAULTS.map(|(key, max_skew)| TopologySpreadConstraint {
            topology_key: Text::new_static(key),
            max_skew,
            when_unsatisfiable: Some(Text::new_static("ScheduleAnyway")),
            ..TopologySpreadConstraint::default()
        });
        let listed = match own {
            _ if is_system => &system,
            [] => args.default_constraints.as_slice(),
            own => own,
        };
        let listed = Vec::from_iter(listed.iter().filter(|spread| {
            hard != (spread.when_unsatisfiable.as_deref() == Some("ScheduleAnyway"))
        }));
        let default = (own.is_empty() && !listed.is_empty()).then(|| self.siblings(cycle));
        if default.as_ref().is_some_and(|it| it.labels.is_empty()) {
            return Constraints::default();
        }
        let labels = listed.iter().filter(|_| !is_system);
        let labels = Vec::from_iter(labels.map(|spread| spread.topology_key.clone()));
        let list = listed.iter().map(|spread| Constraint {
            topology_key: spread.topology_key.clone(),
            max_skew: spread.max_skew,
            min_domains: spread.min_domains,
            selector: (default.clone())
                .unwrap_or_else(|| PodSelector::of_spread(spread, cycle.cached)),
            eligible: self.eligible(cycle, spread, &labels),
        });
        Constraints {
            list: list.collect(),
            needs_all_labels: !is_system,
        }
    }

    /// The pods that the pod's Services and its controller all select.
    fn siblings(&mut self, cycle: &Cycle<'_>) -> PodSelector {
        let services = selector_index::lookup(cycle.world, &selector_index::SERVICES, cycle.cached);
        let mut labels = Vec::new();
        for selecting in (cycle.world.controller_of(cycle.cached).into_iter()).chain(services) {
            let known = self.selectors.entry(selecting.object.uid());
            labels.extend_from_slice(known.or_insert_with(|| selector_of(selecting)));
        }
        labels.sort();
        labels.dedup();
        PodSelector::beside(cycle.cached, labels)
    }

    fn eligible(
        &mut self,
        cycle: &Cycle<'_>,
        spread: &TopologySpreadConstraint,
        labels: &[Text],
    ) -> Option<Arc<Eligible>> {
        let pod = cycle.pod;
        let honors_affinity = spread.node_affinity_policy.as_deref() != Some("Ignore")
            && (!pod.node_selector.is_empty() || pod.required_terms.is_some());
        let honors_taints = spread.node_taints_policy.as_deref() == Some("Honor");
        if labels.len() <= 1 && !honors_affinity && !honors_taints {
            return None;
        }
        let known = self.node_sets.iter().find(|(rule, _)| {
            rule.labels == labels
                && (rule.honors_affinity, rule.honors_taints) == (honors_affinity, honors_taints)
                && rule.model.pod().is_some_and(|model| {
                    (!honors_taints || model.tolerations == pod.tolerations)
                        && (!honors_affinity
                            || model.node_selector == pod.node_selector
                                && model.required_terms == pod.required_terms)
                })
        });
        if let Some((_, eligible)) = known {
            return Some(eligible.clone());
        }
        let nodes = cycle.cluster.nodes().iter().map(|node| {
            let has = |label| node.cached.meta.labels.contains_key(label);
            labels.iter().all(has)
                && (!honors_affinity || pod.matches_node(&node.cached))
                && (!honors_taints || pod.untolerated_taint(node.node()).is_none())
        });
        self.last_id += 1;
        let eligible = Arc::new(Eligible {
            id: self.last_id,
            nodes: nodes.collect(),
        });
        if self.node_sets.len() >= MAX_NODE_SETS {
            self.node_sets.clear();
        }
        let rule = NodeRule {
            model: cycle.cached.clone(),
            labels: labels.to_vec(),
            honors_affinity,
            honors_taints,
        };
        self.node_sets.push((rule, eligible.clone()));
        Some(eligible)
    }
}

#[derive(Deserialize)]
struct Selecting<S> {
    spec: Spec<S>,
}

#[derive(Deserialize)]
struct Spec<S> {
    selector: S,
}

/// Empty for a kind whose pods Kubernetes does not spread, such as a Job.
fn selector_of(selecting: &CachedObject) -> Vec<Requirement> {
    let selector = match &*selecting.object.key.resource {
        resource::REPLICA_SETS | resource::STATEFUL_SETS => selecting
            .decode(|json| serde_json::from_slice::<Selecting<LabelSelector>>(json))
            .map(|object| object.spec.selector),
        resource::SERVICES | resource::REPLICATION_CONTROLLERS => selecting
            .decode(|json| serde_json::from_slice::<Selecting<BTreeMap<Text, Text>>>(json))
            .map(|object| LabelSelector::from_labels(object.spec.selector)),
        _ => return Vec::new(),
    };
    selector.unwrap_or_default().requirements().to_vec()
}
