//! What every controller runs on: the `Reconciler` trait, triggers, the work queue, the round, its replay, and the builders of writes.
//!
//! Nothing here imports a controller.

pub mod budget;
pub mod change;
mod digest;
pub mod events;
mod explain;
mod fair_order;
mod reconciler;
mod refusal;
mod registry;
mod replay;
mod resync;
mod round;
mod round_state;
mod triggers;
mod waiting;
mod wake_cause;
mod work_queue;

pub use explain::waiting_for;
pub use fair_order::namespace_of;
pub use reconciler::{Decision, Draft, Expansion, Reconciler};
pub use refusal::{Refusal, Verb, confirm, report_refusal, truncated};
pub use registry::Reconcilers;
pub use replay::{Comparison, Replayed, replay};
pub use round::{Decided, LOGIC, Limits, RoundOutcome, run_observed_round, run_round};
pub(crate) use round::{decide, give_up};
pub use round_state::RoundState;
pub use triggers::Triggers;
pub use waiting::Waiting;
pub use work_queue::WorkQueue;
