//! The reconcilers' integration tests. They are one program, so that the testbed is compiled once.

#![allow(clippy::unwrap_used, reason = "all of this crate is a test")]

mod admission;
mod dependencies;
mod explain;
mod indexes;
mod late_grace;
mod node_ipam;
mod placement;
mod replay;
mod rollouts;
mod scheduler_plugins;
mod scheduler_scale;
mod script_runner;
mod testbed;
mod triggers;
mod typed_objects;
mod unreadable;
mod volume_claim_usage;
mod work_queue;
mod workload_limits;
