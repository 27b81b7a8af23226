//! Runs many seeds of a simulation: on all cores, within a time budget, and past failures, which it groups by invariant.

mod batch;
mod failure;
mod summary;

pub use batch::{Batch, new_seeds};
pub use failure::{Failure, NO_PANICS, Violation};
pub use summary::{Group, Summary};
