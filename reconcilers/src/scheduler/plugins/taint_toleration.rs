//! TaintToleration: filters by NoSchedule and NoExecute taints, and prefers the nodes with the fewest untolerated PreferNoSchedule taints.
//! Source: Kubernetes' documentation, "Taints and Tolerations".

use super::normalize;
use crate::scheduler::node_info::NodeInfo;
use crate::scheduler::plugin::{Caching, Cycle, Plugin, Unfit};

#[derive(Clone, Debug)]
pub struct TaintToleration;

impl Plugin for TaintToleration {
    fn name(&self) -> &'static str {
        "TaintToleration"
    }

    fn caching(&self) -> Caching {
        Caching::PerTemplate(|a, b| a.tolerations == b.tolerations)
    }

    fn filter(&self, cycle: &Cycle<'_>, node: &NodeInfo) -> Result<(), Unfit> {
        match cycle.pod.untolerated_taint(node.node()) {
            None => Ok(()),
            Some(_) => Err(Unfit::unresolvable("node(s) had untolerated taint(s)")),
        }
    }

    fn score(&self, cycle: &Cycle<'_>, node: &NodeInfo) -> i64 {
        let untolerated = node.node().taints.iter().filter(|taint| {
            &*taint.effect == "PreferNoSchedule" && cycle.pod.first_toleration(taint).is_none()
        });
        untolerated.count() as i64
    }

    fn normalize(&self, scores: &mut [i64]) {
        normalize::lower_is_better(scores);
    }
}
