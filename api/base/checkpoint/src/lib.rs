//! Checkpoints: a server's signed statement of the digest of history at one revision, with which anybody can later prove that history
//! up to there was not rewritten.
//!
//! `signed` is the statement, and `chain` recomputes the digest from the events. Servers and the client share both.

mod chain;
mod signed;

pub use chain::{Proof, Recomputed};
pub use signed::{SERVERS_GROUP, sign, verify};
