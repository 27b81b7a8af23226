//! NodeResourcesFit: the requests of a node's pods must not exceed its allocatable resources, of which the number of pods is one.
//! Scores by how much of the node is requested with the pod on it: LeastAllocated, MostAllocated or RequestedToCapacityRatio.

use crate::devices::{EXTENDED, extended, has_all_features};
use crate::scheduler::node_info::NodeInfo;
use crate::scheduler::plugin::{Caching, Cycle, MAX_SCORE, Plugin, Unfit};
use crate::world::{Index, Pod, weight_of};
use std::borrow::Cow;
use types::scheduler_config::{ResourcesFitArgs, ShapePoint, StrategyKind};

#[derive(Clone, Debug)]
pub struct NodeResourcesFit;

impl Plugin for NodeResourcesFit {
    fn name(&self) -> &'static str {
        "NodeResourcesFit"
    }

    fn indexes(&self) -> Vec<Index> {
        vec![EXTENDED]
    }

    fn caching(&self) -> Caching {
        Caching::PerNode(|a, b| a.requests == b.requests)
    }

    fn filter(&self, cycle: &Cycle<'_>, node: &NodeInfo) -> Result<(), Unfit> {
        let (mut reasons, mut resolvable) = (Vec::new(), true);
        for (name, request) in &cycle.pod.requests.0 {
            let allocatable = node.node().allocatable.get(name);
            if *request > 0
                && node.used.requested.get(name).saturating_add(*request) > allocatable
                && !is_ignored(&cycle.args().resources_fit, name)
                && !(allocatable == 0 && is_left_to_class(cycle, name))
            {
                reasons.push(reason(name));
                if allocatable == 0
                    && !has_all_features(cycle.world)
                    && cycle.world.lookup(&EXTENDED, name).next().is_some()
                {
                    reasons.push("extended resources of a DeviceClass are not supported (use a ResourceClaim)".into());
                }
                resolvable &= *request <= allocatable;
            }
        }
        if reasons.is_empty() {
            return Ok(());
        }
        Err(Unfit {
            reasons,
            resolvable,
        })
    }

    fn score(&self, cycle: &Cycle<'_>, node: &NodeInfo) -> i64 {
        let strategy = &cycle.args().resources_fit.scoring_strategy;
        let is_ratio = strategy.kind == StrategyKind::RequestedToCapacityRatio;
        let (mut sum, mut weights) = (0, 0);
        for (name, weight) in strategy.resources.iter() {
            let Some(allocatable) = scored_allocatable(cycle.pod, node, name) else {
                continue;
            };
            let requested = requested_with(cycle.pod, node, name).clamp(0, allocatable);
            let percent = |part: i64| part.saturating_mul(MAX_SCORE) / allocatable;
            let score = match strategy.kind {
                StrategyKind::LeastAllocated => percent(allocatable - requested),
                StrategyKind::MostAllocated => percent(requested),
                StrategyKind::RequestedToCapacityRatio => interpolate(
                    &strategy.requested_to_capacity_ratio.shape,
                    percent(requested),
                ),
            };
            if score > 0 || !is_ratio {
                sum += score * weight;
                weights += weight;
            }
        }
        let rounding = if is_ratio { weights / 2 } else { 0 };
        (sum + rounding) / weights.max(1)
    }
}

/// None if the resource does not count for scoring: the node has none of it, or it is an extended one that the pod does not request.
pub fn scored_allocatable(pod: &Pod, node: &NodeInfo, name: &str) -> Option<i64> {
    let is_basic = matches!(name, "cpu" | "memory" | "ephemeral-storage");
    let allocatable = node.node().allocatable.get(name);
    (allocatable > 0 && (is_basic || pod.requests.get(name) > 0)).then_some(allocatable)
}

fn requested_with(pod: &Pod, node: &NodeInfo, name: &str) -> i64 {
    let (used, request) = match name {
        "cpu" => (node.used.weighed_cpu, weight_of(pod).0),
        "memory" => (node.used.weighed_memory, weight_of(pod).1),
        _ => (node.used.requested.get(name), pod.requests.get(name)),
    };
    used.saturating_add(request)
}

/// The score on the line through the points, which is flat before the first and after the last.
fn interpolate(shape: &[ShapePoint], utilization: i64) -> i64 {
    let score = |point: &ShapePoint| point.score * (MAX_SCORE / ShapePoint::MAX_SCORE);
    let (below, rest) = shape.split_at(shape.partition_point(|it| it.utilization < utilization));
    match (below.last(), rest.first()) {
        (Some(left), Some(right)) => {
            let rise = (score(right) - score(left)) * (utilization - left.utilization);
            score(left) + rise / (right.utilization - left.utilization)
        }
        (left, right) => left.or(right).map_or(0, score),
    }
}

/// Whether DynamicResources finds devices for the resource, on a node that has none of it.
fn is_left_to_class(cycle: &Cycle<'_>, name: &str) -> bool {
    cycle.allocates_devices() && extended::class_of(cycle.world, name).is_some()
}

/// Only extended resources can be ignored.
fn is_ignored(args: &ResourcesFitArgs, name: &str) -> bool {
    name.split_once('/').is_some_and(|(domain, _)| {
        !domain.ends_with("kubernetes.io")
            && (args.ignored_resources.iter().any(|each| each == name)
                || args.ignored_resource_groups.iter().any(|it| it == domain))
    })
}

fn reason(resource: &str) -> Cow<'static, str> {
    match resource {
        "pods" => "Too many pods".into(),
        "cpu" => "Insufficient cpu".into(),
        "memory" => "Insufficient memory".into(),
        other => format!("Insufficient {other}").into(),
    }
}
