//! The scheduler's extension points, named as in Kubernetes' scheduling framework.
//!
//! For each pod: `pre_filter` and `filter` remove the nodes that cannot run it, `score` and `normalize` rank the rest, and `reserve`
//! announces the chosen node. A plugin implements only the points that it needs.

use super::node_info::NodeInfo;
use crate::world::{CachedObject, Pod, World};
use std::borrow::Cow;
use std::sync::Arc;

/// The highest normalized score. The lowest is 0.
pub const MAX_SCORE: i64 = 100;

/// Each round works on its own clone of the profile's plugin, so the fields may hold state for that round, and nothing outlives it.
pub trait Plugin {
    /// Kubernetes' name for the plugin, such as `NodePorts`.
    fn name(&self) -> &'static str;

    fn caching(&self) -> Caching {
        Caching::Never
    }

    /// Runs before `filter` and `score`, to compute once what they need for every node.
    fn pre_filter(&mut self, _cycle: &Cycle<'_>) -> PreFilter {
        PreFilter::Run
    }

    /// The first plugin that rejects a node gives the reasons that the pod's status shows for it.
    fn filter(&self, _cycle: &Cycle<'_>, _node: &NodeInfo) -> Result<(), Unfit> {
        Ok(())
    }

    /// The raw score of a node that passed the filters. Called only if the plugin has a weight in the profile.
    fn score(&self, _cycle: &Cycle<'_>, _node: &NodeInfo) -> i64 {
        0
    }

    /// Brings the raw scores of all feasible nodes into `0..=MAX_SCORE`, where higher is better.
    fn normalize(&self, _scores: &mut [i64]) {}

    /// The round binds the pod to this node. The world does not show that until the next round; `node` already counts the pod.
    fn reserve(&mut self, _cycle: &Cycle<'_>, _node: &NodeInfo) {}
}

/// The pod that is being scheduled, and the world of the round.
#[derive(Clone, Copy)]
pub struct Cycle<'a> {
    pub world: &'a World,
    pub cached: &'a Arc<CachedObject>,
    pub pod: &'a Pod,
}

/// Whether the results of `filter` and `score` may be reused for other pods of a round.
#[derive(Clone, Copy, Debug)]
pub enum Caching {
    Never,
    /// The results depend only on the Node object and on the pod fields that this function compares, so pods of one owner that are
    /// equal in them share the results. Such plugins filter before all others.
    PerTemplate(fn(&Pod, &Pod) -> bool),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PreFilter {
    Run,
    /// Every node passes, so `filter` is not called for this pod. Scoring is not affected.
    Skip,
}

/// Why a node cannot run a pod, in Kubernetes' words: `Insufficient cpu`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unfit(pub Vec<Cow<'static, str>>);

impl Unfit {
    pub fn because(reason: impl Into<Cow<'static, str>>) -> Self {
        Self(vec![reason.into()])
    }
}
