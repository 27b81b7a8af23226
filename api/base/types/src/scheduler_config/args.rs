//! The arguments of the scheduler's plugins, with Kubernetes' defaults.

use super::PluginConfig;
use crate::Text;
use crate::pod::{NodeAffinity, TopologySpreadConstraint};
use serde::Deserialize;
use serde_json::Value;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Args {
    pub resources_fit: ResourcesFitArgs,
    pub balanced_allocation: BalancedAllocationArgs,
    pub node_affinity: NodeAffinityArgs,
    pub inter_pod_affinity: InterPodAffinityArgs,
    pub topology_spread: TopologySpreadArgs,
    pub preemption: PreemptionArgs,
}

impl Args {
    /// Reads one entry of `pluginConfig`. False if the scheduler reads no arguments of that plugin.
    pub(super) fn set(&mut self, config: &PluginConfig) -> Result<bool, serde_json::Error> {
        let mut args = match &config.args {
            Value::Null => Value::Object(serde_json::Map::new()),
            args => args.clone(),
        };
        if let Some(fields) = args.as_object_mut() {
            fields.retain(|name, _| name != "apiVersion" && name != "kind");
        }
        let args = &args;
        match config.name.as_str() {
            "NodeResourcesFit" => self.resources_fit = Deserialize::deserialize(args)?,
            "NodeResourcesBalancedAllocation" => {
                self.balanced_allocation = Deserialize::deserialize(args)?;
            }
            "NodeAffinity" => self.node_affinity = Deserialize::deserialize(args)?,
            "InterPodAffinity" => self.inter_pod_affinity = Deserialize::deserialize(args)?,
            "PodTopologySpread" => self.topology_spread = Deserialize::deserialize(args)?,
            "DefaultPreemption" => self.preemption = Deserialize::deserialize(args)?,
            _ => return Ok(false),
        }
        Ok(true)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct ResourcesFitArgs {
    /// Extended resources that the filter does not check, by name and by the domain before the slash.
    pub ignored_resources: Vec<Text>,
    pub ignored_resource_groups: Vec<Text>,
    pub scoring_strategy: ScoringStrategy,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct ScoringStrategy {
    #[serde(rename = "type")]
    pub kind: StrategyKind,
    pub resources: ScoredResources,
    pub requested_to_capacity_ratio: RatioShape,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
pub enum StrategyKind {
    #[default]
    LeastAllocated,
    MostAllocated,
    RequestedToCapacityRatio,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct ScoredResources(pub(super) Vec<ScoredResource>);

impl ScoredResources {
    /// (name, weight). The default is cpu and memory with weight 1.
    pub fn iter(&self) -> impl Iterator<Item = (&str, i64)> {
        let defaults = self.0.is_empty().then_some([("cpu", 1), ("memory", 1)]);
        let listed = self.0.iter().map(|each| (&*each.name, each.weight.max(1)));
        listed.chain(defaults.into_iter().flatten())
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct ScoredResource {
    pub name: Text,
    pub weight: i64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RatioShape {
    /// In the order of rising utilization.
    pub shape: Vec<ShapePoint>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ShapePoint {
    /// In percent.
    pub utilization: i64,
    /// From 0 to [`ShapePoint::MAX_SCORE`].
    pub score: i64,
}

impl ShapePoint {
    pub const MAX_SCORE: i64 = 10;
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct BalancedAllocationArgs {
    pub resources: ScoredResources,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct NodeAffinityArgs {
    /// Applies to every pod of the profile, in addition to its own.
    pub added_affinity: NodeAffinity,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct InterPodAffinityArgs {
    /// The score that a placed pod's required affinity gives its domain, for the pods that it selects.
    pub hard_pod_affinity_weight: i64,
    pub ignore_preferred_terms_of_existing_pods: bool,
}

impl Default for InterPodAffinityArgs {
    fn default() -> Self {
        Self {
            hard_pod_affinity_weight: 1,
            ignore_preferred_terms_of_existing_pods: false,
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct TopologySpreadArgs {
    pub default_constraints: Vec<TopologySpreadConstraint>,
    pub defaulting_type: SpreadDefaulting,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
pub enum SpreadDefaulting {
    #[default]
    System,
    List,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct PreemptionArgs {
    pub min_candidate_nodes_percentage: usize,
    pub min_candidate_nodes_absolute: usize,
}

impl Default for PreemptionArgs {
    fn default() -> Self {
        Self {
            min_candidate_nodes_percentage: 10,
            min_candidate_nodes_absolute: 100,
        }
    }
}
