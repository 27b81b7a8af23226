//! The scheduler's extension points, named as in Kubernetes' scheduling framework.
//!
//! For each pod: `pre_filter` and `filter` remove the nodes that cannot run it, `pre_score`, `score` and `normalize` rank the rest, and
//! `pre_bind` and `reserve` act on the chosen node. A plugin implements only the points that it needs.

use super::cluster::Cluster;
use super::node_info::NodeInfo;
use super::settings::Settings;
use crate::runtime::Waiting;
use crate::runtime::change::Write;
use crate::world::{CachedObject, Delta, Index, Pod, World};
use eventstore::{Expectation, Key, Text, Time};
use serde_json::Value;
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;
use types::scheduler_config::Args;

/// The highest normalized score. The lowest is 0.
pub const MAX_SCORE: i64 = 100;

/// Each round works on its own clone of the plugin, which all profiles share. The fields may hold state for that round.
pub trait Plugin {
    /// Kubernetes' name for the plugin, such as `NodePorts`.
    fn name(&self) -> &'static str;

    fn caching(&self) -> Caching {
        Caching::Never
    }

    /// Computes once what `filter` needs for every node.
    fn pre_filter(&mut self, _cycle: &Cycle<'_>) -> PreFilter {
        PreFilter::Run
    }

    /// The first plugin that rejects a node gives the reasons that the pod's status shows for it.
    ///
    /// The node may be hypothetical, with nominated pods added or victims of preemption removed: see [`NodeInfo::assumed`].
    fn filter(&self, _cycle: &Cycle<'_>, _node: &NodeInfo) -> Result<(), Unfit> {
        Ok(())
    }

    /// The nodes for which `filter` reports a mistake in the pod's request. If one of them passes the earlier filters, the pod gets no
    /// node at all, so that the mistake is noticed. Not called if `pre_filter` returned `Skip`.
    fn nodes_with_errors<'a>(&self, _nodes: &'a [NodeInfo]) -> Vec<&'a NodeInfo> {
        Vec::new()
    }

    /// Whether what the pod waited for on its nominated node has failed. That node is then chosen only if no other fits.
    /// Not called if `pre_filter` returned `Skip`.
    fn nomination_failed(&self) -> bool {
        false
    }

    /// Computes once what `score` needs for the feasible nodes. False gives every node the score 0.
    fn pre_score(&mut self, _cycle: &Cycle<'_>, _feasible: &[&NodeInfo]) -> bool {
        true
    }

    /// The raw score of a node that passed the filters. Called only if the plugin has a weight in the profile.
    fn score(&self, _cycle: &Cycle<'_>, _node: &NodeInfo) -> i64 {
        0
    }

    /// Brings the raw scores of all feasible nodes into `0..=MAX_SCORE`, where higher is better.
    fn normalize(&self, _scores: &mut [i64]) {}

    /// What must be written for the pod to run on the chosen node. Not called if `pre_filter` returned `Skip`, and neither is `reserve`.
    fn pre_bind(&self, _cycle: &Cycle<'_>, _node: &NodeInfo) -> PreBind {
        PreBind::default()
    }

    /// The round places the pod on this node. The world does not show that until the next round; `node` already counts the pod.
    fn reserve(&mut self, _cycle: &Cycle<'_>, _node: &NodeInfo) {}

    /// Undoes `reserve`, because the pod's group does not fit. The last `pre_filter` may have been for another pod.
    fn unreserve(&mut self, _cycle: &Cycle<'_>, _node: &NodeInfo) {}

    /// The changes that can help a pod that this plugin rejected. The scheduler itself watches Nodes, and pods that leave a node.
    fn wakes(&self) -> Vec<Wake> {
        Vec::new()
    }

    /// Whether `Helped::Concerned` includes this pod.
    fn concerns(&self, _pod: &Pod) -> bool {
        false
    }

    /// The indexes that it looks up.
    fn indexes(&self) -> Vec<Index> {
        Vec::new()
    }
}

/// The pod that is being scheduled, and the state of the round.
#[derive(Clone, Copy)]
pub struct Cycle<'a> {
    pub world: &'a World,
    pub cached: &'a Arc<CachedObject>,
    pub pod: &'a Pod,
    pub now: Time,
    pub(super) settings: &'a Settings,
    pub(super) cluster: &'a Cluster,
}

impl<'a> Cycle<'a> {
    /// The plugins' arguments in the pod's profile.
    pub fn args(&self) -> &'a Args {
        &self.settings.args
    }

    /// Whether the pod's profile filters with DynamicResources.
    pub(super) fn allocates_devices(&self) -> bool {
        self.settings.allocates_devices
    }

    /// The pods that this round has placed.
    pub fn reserved(&self) -> impl Iterator<Item = &'a Arc<CachedObject>> + use<'a> {
        self.cluster.reserved().iter()
    }
}

/// What the results of `filter` and `score` depend on, and so which pods of a round and a profile may share them.
#[derive(Clone, Copy, Debug)]
pub enum Caching {
    /// The Node object, and the pod fields that this function compares.
    PerTemplate(fn(&Pod, &Pod) -> bool),
    /// The same, and the pods on the node. The results are computed again for a node that gains or loses a pod.
    PerNode(fn(&Pod, &Pod) -> bool),
    /// The pod's template, namespace, labels and owner, and the pods on all nodes. Only the failure to find any node is shared.
    PerWorkload,
    Never,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PreFilter {
    Run,
    /// Every node passes, so `filter` is not called for this pod. Scoring is not affected.
    Skip,
    /// Like `Run`, but only the nodes with these names are considered.
    Only(BTreeSet<Text>),
    /// No node can run the pod, and preemption is not tried.
    Reject(Unfit),
}

/// Why a node cannot run a pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unfit {
    /// In Kubernetes' words: `Insufficient cpu`.
    pub reasons: Vec<Cow<'static, str>>,
    /// Whether removing pods from the node may help.
    pub resolvable: bool,
}

impl Unfit {
    pub fn because(reason: impl Into<Cow<'static, str>>) -> Self {
        Self {
            reasons: vec![reason.into()],
            resolvable: true,
        }
    }

    pub fn unresolvable(reason: impl Into<Cow<'static, str>>) -> Self {
        Self {
            reasons: vec![reason.into()],
            resolvable: false,
        }
    }
}

/// A plugin's part of the draft that binds a pod.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PreBind {
    pub writes: Vec<Write>,
    pub expectations: Vec<Expectation>,
    /// If set, the writes are proposed without the bind, and the pod is nominated for the node, which keeps its room reserved.
    pub wait: Option<Waiting>,
    /// When the pod that waits is decided again, even if nothing changes.
    pub deadline: Option<Time>,
    /// The pod's new `status.extendedResourceClaimStatus`. Null removes it.
    pub extended_claim: Option<Value>,
}

/// Maps the changes of one resource to the waiting pods that they can help. It runs on the leader for each change, so it must be cheap.
#[derive(Clone, Copy, Debug)]
pub struct Wake {
    pub resource: &'static str,
    pub helps: fn(&Delta, &World) -> Helped,
}

/// Except with `Pods`, a pod is woken only if it then fits, and a back-off may delay that.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Helped {
    Nobody,
    All,
    /// Like `All`, and the pods that are nominated for this node are woken at once.
    Node(Text),
    /// The pods that `Plugin::concerns` accepts.
    Concerned,
    Pods(Vec<Key>),
}
