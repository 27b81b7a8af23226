//! The log's clock: a continuous time that the leader stamps on entries, and that no jump of a wall clock moves.

mod log_clock;
mod timekeeper;

pub use log_clock::{COUNTED_STOP_MS, MajorityOffset, resume_ms};
pub(crate) use timekeeper::Timekeeper;
