//! What a Service uses: itself, a load balancer, and node ports.

use super::{Parts, SERVICES, Usage};
use crate::json::{items, text};
use crate::quantity::Quantity;

const NODE_PORTS: &str = "services.nodeports";
const LOAD_BALANCERS: &str = "services.loadbalancers";

pub(super) fn can_use(name: &str) -> bool {
    matches!(name, SERVICES | NODE_PORTS | LOAD_BALANCERS)
}

pub(super) fn usage(Parts { spec, .. }: &Parts) -> Usage {
    let (ports, service_type) = (items(&spec["ports"]), text(&spec["type"]));
    let node_ports = match service_type {
        "LoadBalancer" if spec["allocateLoadBalancerNodePorts"] == false => {
            let numbers = ports.iter().filter_map(|port| port["nodePort"].as_i64());
            numbers.filter(|number| *number != 0).count()
        }
        "LoadBalancer" | "NodePort" => ports.len(),
        _ => 0,
    };
    let load_balancers = i64::from(service_type == "LoadBalancer");
    let mut usage = Usage::default();
    usage.set(SERVICES, Quantity::units(1));
    usage.set(NODE_PORTS, Quantity::units(node_ports as i64));
    usage.set(LOAD_BALANCERS, Quantity::units(load_balancers));
    usage
}
