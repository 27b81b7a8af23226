//! The scheduler and the controllers, as pure functions.
//!
//! `world` is the cache of all objects that they share, and `runtime` holds the `Reconciler` trait, the work queue and the round.
//! The controller loop, in `api/control-plane/server/src/controller_loop`, folds events, runs a round,
//! proposes its result, waits until that is applied, and folds again.
//! Nothing here reads a clock, a file, a socket or a random number: Cargo.toml, clippy.toml and a test enforce that.

mod config;
mod controllers;
mod devices;
mod runtime;
pub mod scheduler;
mod storage;
mod world;

pub use config::{Config, all, all_indexes};
pub use controllers::attach_detach::attachment_name;
pub use controllers::node_lease::monitors_heartbeats;
pub use controllers::served_kinds::ServedKind;
pub use controllers::service_cidr::FINALIZER as SERVICE_CIDR_FINALIZER;
pub use controllers::{aggregated, autoscaler};
pub use runtime::change;
pub use runtime::{
    Comparison, Decided, Decision, Draft, Expansion, LOGIC, Limits, Reconciler, Reconcilers,
    Refusal, Replayed, RoundOutcome, RoundState, Triggers, Verb, Waiting, WorkQueue, confirm,
    namespace_of, replay, report_refusal, run_observed_round, run_round, waiting_for,
};
pub use world::{
    CachedObject, Delta, HostPort, ImageCounts, ImageId, Index, Meta, Node, NodeCount, NodeImages,
    NodeReadiness, NodeTerm, NodeUse, Owner, Placements, Pod, PodPhase, PodSelector, PodTemplate,
    PodTerm, PortUse, PreferredTerm, Resources, Taint, TermKind, Toleration, Topology, TypedView,
    World, WorldChange, resource, set_aside,
};
