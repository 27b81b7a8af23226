//! The conditions of a Node that exist only while its agent reports them. Each one's message is a list.

/// The ports of Services on which the host itself listens, like `22/TCP`.
pub const PORTS_IN_USE: &str = "LoadBalancerPortsInUse";
/// The pods in whose set-up the agent has repeatedly died, as `NAMESPACE/NAME`.
pub const PODS_SET_ASIDE: &str = "PodsSetAside";
/// The host's routes that overlap the pod range or the Service range.
pub const RANGE_CONFLICT: &str = "AddressRangeConflict";
pub const ALL: [&str; 3] = [PORTS_IN_USE, PODS_SET_ASIDE, RANGE_CONFLICT];
pub const SEPARATOR: &str = ", ";
