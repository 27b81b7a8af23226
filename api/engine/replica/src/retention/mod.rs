//! How much history the cluster keeps: the rules in force, the estimate of history's size, and the namespaces' budgets.

pub mod budget;
pub mod defaults;
pub mod meter;
mod old_versions;
pub mod peers;
pub mod plan;
pub mod rules;
pub mod sample;

use crate::Replica;
use eventstore::Time;
use eventstore_disk::ReadError;

/// The last revision at or before a time of the continuous clock; `None` if retained history starts later. Ages are measured on
/// that clock, so that a step of calendar time prunes nothing.
fn revision_at(replica: &Replica, clock: Time) -> Result<Option<u64>, ReadError> {
    match replica.store().revision_at_clock(clock) {
        Err(ReadError::Compacted { .. }) => Ok(None),
        found => found,
    }
}
