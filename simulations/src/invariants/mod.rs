//! The invariants, one per file. Some inspect the cluster at each step; those that implement [`HistoryInvariant`] receive every event in
//! order.

pub mod acknowledged;
pub mod bound_once;
pub mod capacity;
pub mod complete;
pub mod converged;
pub mod defined;
pub mod devices;
pub mod digests;
pub mod durable;
pub mod fenced;
pub mod held;
pub mod leaks;
pub mod linearizable;
pub mod monotonic;
pub mod no_divergence;
pub mod once;
pub mod one_leader;
pub mod panics;

pub mod pruned;
pub mod replayed;
pub mod reported;
pub mod restored;
pub mod retained;
pub mod version_supported;
pub mod watched;
pub mod workloads;

use eventstore::Event;

pub use seed_runner::Violation;

/// An invariant that receives every event of the history, in order.
pub trait HistoryInvariant {
    fn event(&mut self, event: &Event) -> Result<(), Violation>;

    /// The revisions up to this one that have not been passed to `event` were renewals, which expired before they were read.
    fn expired(&mut self, _upto: u64) {}
}

/// A new instance of every [`HistoryInvariant`].
pub fn history_invariants() -> Vec<Box<dyn HistoryInvariant>> {
    vec![
        Box::<once::Once>::default(),
        Box::<fenced::Fenced>::default(),
        Box::<bound_once::BoundOnce>::default(),
        Box::<capacity::Capacity>::default(),
        Box::<workloads::Workloads>::default(),
        Box::<defined::Defined>::default(),
        Box::<devices::Devices>::default(),
        Box::<monotonic::Monotonic>::default(),
    ]
}
