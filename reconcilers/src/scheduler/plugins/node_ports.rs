//! NodePorts: a host port can be used by only one pod on a node.

use crate::scheduler::node_info::NodeInfo;
use crate::scheduler::plugin::{Caching, Cycle, Plugin, PreFilter, Unfit};

#[derive(Clone, Debug)]
pub struct NodePorts;

impl Plugin for NodePorts {
    fn name(&self) -> &'static str {
        "NodePorts"
    }

    fn caching(&self) -> Caching {
        Caching::PerNode(|a, b| a.host_ports == b.host_ports)
    }

    fn pre_filter(&mut self, cycle: &Cycle<'_>) -> PreFilter {
        if cycle.pod.host_ports.is_empty() {
            PreFilter::Skip
        } else {
            PreFilter::Run
        }
    }

    fn filter(&self, cycle: &Cycle<'_>, node: &NodeInfo) -> Result<(), Unfit> {
        let mut ports = cycle.pod.host_ports.iter();
        if ports.any(|port| node.used.ports.conflicts(port)) {
            return Err(Unfit::because(
                "node(s) didn't have free ports for the requested pod ports",
            ));
        }
        Ok(())
    }
}
