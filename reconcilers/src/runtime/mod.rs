//! What every controller runs on: the `Reconciler` trait, the work queue, the round, and the builders of changes.
//!
//! Nothing here imports a controller.

pub mod change;
pub mod conditions;
pub mod events;
mod reconciler;
mod round;
mod round_state;
mod work_queue;

pub use reconciler::{Decision, Draft, Reconciler, Waiting, WorkKeys};
pub use round::{Decided, LOGIC, Limits, RoundOutcome, run_round};
pub use round_state::RoundState;
pub use work_queue::WorkQueue;
