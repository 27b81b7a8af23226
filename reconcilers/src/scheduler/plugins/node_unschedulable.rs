//! NodeUnschedulable: a cordoned node takes only pods that tolerate the `unschedulable` taint.

use super::taint_toleration::tolerates;
use crate::scheduler::node_info::NodeInfo;
use crate::scheduler::plugin::{Caching, Cycle, Plugin, Unfit};
use crate::world::Taint;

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
        let taint = Taint {
            key: TAINT.into(),
            effect: "NoSchedule".into(),
            ..Taint::default()
        };
        let mut tolerations = cycle.pod.tolerations.iter();
        if tolerations.any(|toleration| tolerates(toleration, &taint)) {
            return Ok(());
        }
        Err(Unfit::because("node(s) were unschedulable"))
    }
}
