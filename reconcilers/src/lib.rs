//! The scheduler and the controllers, as pure functions.
//!
//! `world` is the cache of all objects that they share, and `runtime` holds the `Reconciler` trait, the work queue and the round.
//! The server's controller loop folds events, runs a round, proposes its result, waits until that is applied, and folds again.
//! Nothing here reads a clock, a file, a socket or a random number: Cargo.toml, clippy.toml and a test enforce that.

mod config;
mod controllers;
mod runtime;
pub mod scheduler;
mod world;

pub use config::{Config, all};
pub use controllers::garbage_collector::ServedKind;
pub use runtime::change::{self, MAX_GRACE_S};
pub use runtime::{
    Decided, Decision, Draft, LOGIC, Limits, Reconciler, Reconcilers, RoundOutcome, RoundState,
    Triggers, Waiting, WorkQueue, run_round,
};
pub use world::{
    CachedObject, Delta, HostPort, Index, Meta, Node, NodeReadiness, NodeTerm, NodeUse, Owner, Pod,
    PodPhase, PodTerm, PortUse, PreferredTerm, Resources, Spread, Taint, Toleration, Topology,
    TypedView, World, WorldChange, resource,
};

// Former names that api/server still uses.
pub use runtime::WorkQueue as Due;
pub use runtime::change::MAX_GRACE_S as MOST_GRACE_S;

impl World {
    pub fn thing(&self, key: &eventstore::Key) -> Option<&std::sync::Arc<CachedObject>> {
        self.get(key)
    }
}

impl WorkQueue {
    pub fn everything(&mut self, reconcilers: &Reconcilers, world: &World) {
        self.enqueue_all(reconcilers, world);
    }

    pub fn again(
        &mut self,
        reconcilers: &Reconcilers,
        name: &str,
        key: &eventstore::Key,
        woken_by: u64,
        at: eventstore::Time,
    ) {
        self.requeue(reconcilers, name, key, woken_by, at);
    }
}
