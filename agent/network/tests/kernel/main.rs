//! Sends real packets between network namespaces that the tests make. Needs root, `ip` and `nft`.
#![allow(clippy::unwrap_used)]

mod dual_stack;
mod namespace;
mod policy;
mod proxy_benchmark;
mod proxy_lifecycle;
mod proxy_traffic;
mod saved_ruleset;
mod testbed;
