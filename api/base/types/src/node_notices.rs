//! The conditions of a Node that exist only while its agent reports them. Each one's message is a list.

/// The ports of Services on which the host itself listens, like `22/TCP`.
pub const PORTS_IN_USE: &str = "LoadBalancerPortsInUse";
/// The pods in whose set-up the agent has repeatedly died, as `NAMESPACE/NAME`.
pub const PODS_SET_ASIDE: &str = "PodsSetAside";
pub const ALL: [&str; 2] = [PORTS_IN_USE, PODS_SET_ASIDE];
pub const SEPARATOR: &str = ", ";
