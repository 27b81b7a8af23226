//! The invariants, one per file. The first four are checked throughout a run, and the others once the faults have stopped.

pub mod answers;
pub mod committed_kept;
pub mod keeps_running;
pub mod real_history;

pub mod availability;
pub mod fencing;
pub mod remedies;
