//! What decides whether a request may change the cluster, and what the change is. It is pure.
//!
//! `rbac` and `node_access` authorize. `write` turns operations on objects into a proposal, through the built-in `plugins` and the
//! policies and webhooks of `dynamic`.

pub mod actors;
mod controller;
pub mod dynamic;
#[cfg(test)]
pub(crate) mod fake_requester;
pub mod node_access;
mod overlay;
mod plugin;
pub mod plugins;
pub mod rbac;
pub mod write;

pub use overlay::Overlay;
pub use plugin::{Attributes, Effects, Origin, Plugin, Random, Verb};
