//! A node's network: the routes to other nodes' pods, the Service proxy and NetworkPolicies. Each is computed from the cluster's objects
//! by pure functions and written to the kernel, where it stays in force while the agent is down.

pub mod cluster;
pub mod family;
pub mod host_routes;
mod netfilter;
pub mod nft;
pub mod pods;
pub mod policy;
pub mod proxy;
pub mod rule_monitor;
mod stamp;
pub mod tables;
