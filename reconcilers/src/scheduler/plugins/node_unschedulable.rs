//! NodeUnschedulable: a cordoned node takes only pods that tolerate the `unschedulable` taint.

use crate::scheduler::node_info::NodeInfo;
use crate::scheduler::plugin::{Caching, Cycle, Plugin, Unfit};

const TAINT: &str = "node.kubernetes.io/unschedulable";

#[derive(Clone, Debug)]
pub struct NodeUnschedulable;

impl Plugin for NodeUnschedulable {
    fn name(&self) -> &'static str {
        "NodeUnschedulable"
    }

    fn caching(&self) -> Caching {
        Caching::PerTemplate(|a, b| a.tolerations == b.tolerations)
    }

    fn filter(&self, cycle: &Cycle<'_>, node: &NodeInfo) -> Result<(), Unfit> {
        if !node.node().unschedulable {
            return Ok(());
        }
        let mut tolerations = cycle.pod.tolerations.iter();
        if tolerations.any(|toleration| toleration.tolerates(TAINT, "", "NoSchedule")) {
            return Ok(());
        }
        Err(Unfit::unresolvable("node(s) were unschedulable"))
    }
}
