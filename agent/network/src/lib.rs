//! A node's network: the routes to other nodes' pods, and the Service proxy. Both are computed from `cluster` by pure functions and
//! written to the kernel, where they stay in force while the agent is down.

pub mod cluster;
pub mod nft;
pub mod pods;
pub mod proxy;
