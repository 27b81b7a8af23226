//! The built-in plugins, one per file, with Kubernetes' names and messages. `normalize` and `placed_pods` are shared by several.

mod inter_pod_affinity;
mod node_affinity;
mod node_ports;
mod node_resources_fit;
mod node_unschedulable;
mod normalize;
mod placed_pods;
mod pod_topology_spread;
mod selector_spread;
mod taint_toleration;

pub use inter_pod_affinity::InterPodAffinity;
pub use node_affinity::NodeAffinity;
pub use node_ports::NodePorts;
pub use node_resources_fit::NodeResourcesFit;
pub use node_unschedulable::NodeUnschedulable;
pub use pod_topology_spread::PodTopologySpread;
pub use selector_spread::SelectorSpread;
pub use taint_toleration::{TaintToleration, first_toleration};
