//! The records of the desired membership, and the loop that makes Raft's membership follow them.

pub mod moves;
pub mod reconcile;
pub mod record;
pub mod replaced;
pub mod stored;
