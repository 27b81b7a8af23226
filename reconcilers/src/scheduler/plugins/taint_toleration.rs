//! TaintToleration: filters by NoSchedule and NoExecute taints, and prefers the nodes with the fewest untolerated PreferNoSchedule taints.
//! Source: Kubernetes' documentation, "Taints and Tolerations".

use super::normalize;
use crate::scheduler::node_info::NodeInfo;
use crate::scheduler::plugin::{Caching, Cycle, Plugin, Unfit};
use crate::world::{Node, Pod, Taint, Toleration};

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
        match untolerated_taint(node.node(), cycle.pod) {
            None => Ok(()),
            Some(taint) => Err(Unfit::because(format!(
                "node(s) had untolerated taint {{{}: {}}}",
                taint.key, taint.value
            ))),
        }
    }

    fn score(&self, cycle: &Cycle<'_>, node: &NodeInfo) -> i64 {
        let untolerated = node.node().taints.iter().filter(|taint| {
            &*taint.effect == "PreferNoSchedule" && first_toleration(cycle.pod, taint).is_none()
        });
        untolerated.count() as i64
    }

    fn normalize(&self, scores: &mut [i64]) {
        normalize::lower_is_better(scores);
    }
}

/// The first NoSchedule or NoExecute taint that the pod does not tolerate.
pub fn untolerated_taint<'a>(node: &'a Node, pod: &Pod) -> Option<&'a Taint> {
    let keeps_away = |taint: &&Taint| matches!(&*taint.effect, "NoSchedule" | "NoExecute");
    node.taints.iter().filter(keeps_away).find(|taint| {
        // A pod that would be evicted at once would be replaced and bound again without end.
        first_toleration(pod, taint).is_none_or(|toleration| {
            &*taint.effect == "NoExecute"
                && toleration
                    .toleration_seconds
                    .is_some_and(|seconds| seconds <= 0)
        })
    })
}

/// The toleration that counts for a taint: the first that matches.
pub fn first_toleration<'a>(pod: &'a Pod, taint: &Taint) -> Option<&'a Toleration> {
    pod.tolerations
        .iter()
        .find(|toleration| toleration.tolerates(&taint.key, &taint.value, &taint.effect))
}
