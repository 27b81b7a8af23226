//! Tests of api/engine/apiserver.

mod at_once;
mod bad_input;
mod bad_moment;
pub(crate) mod catalog;
mod connect;
mod control_loop;
mod deletion;
mod depth;
mod encodings;
mod flow_control;
mod objects;
mod pods_by_node;
mod quantities;
mod serving;
mod shards;
mod slow_watchers;
mod workloads;
