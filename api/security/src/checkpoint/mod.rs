//! Checkpoints: a server's signed statement of the digest of history at one revision, with which anybody can later prove that history
//! up to there was not rewritten.
//!
//! `signed` is the statement, `chain` recomputes the digest from the events, and `routes` serves both.

mod chain;
mod routes;
mod signed;

pub use chain::{Proof, Recomputed};
pub use routes::CheckpointRoutes;
pub use signed::verify;
