//! The invariants, one per file. Some inspect the cluster at each step; those that implement `OfHistory` receive every event in order.

pub mod acknowledged;
pub mod bound_once;
pub mod capacity;
pub mod converged;
pub mod digests;
pub mod durable;
pub mod fenced;
pub mod freed;
pub mod held;
pub mod left_behind;
pub mod linearizable;
pub mod once;
pub mod one_leader;
pub mod panics;
pub mod pruned;
pub mod replayed;
pub mod restored;
pub mod time_goes_on;
pub mod unfenced;
pub mod watched;
pub mod workloads;

use eventstore::Event;

/// A property that does not hold.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{invariant}: {what}")]
pub struct Violation {
    pub invariant: &'static str,
    pub what: String,
}

impl Violation {
    pub fn new(invariant: &'static str, what: impl Into<String>) -> Self {
        Self {
            invariant,
            what: what.into(),
        }
    }
}

/// A property of the history: it is shown every event, in order.
pub trait OfHistory {
    fn event(&mut self, event: &Event) -> Result<(), Violation>;
}

/// The properties of the history.
pub fn of_history() -> Vec<Box<dyn OfHistory>> {
    vec![
        Box::<once::Once>::default(),
        Box::<fenced::Fenced>::default(),
        Box::<bound_once::BoundOnce>::default(),
        Box::<capacity::Capacity>::default(),
        Box::<workloads::Workloads>::default(),
        Box::<time_goes_on::TimeGoesOn>::default(),
    ]
}
