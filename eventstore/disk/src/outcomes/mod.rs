//! Outcomes of proposals: their records on disk, and the callers that wait for one.

pub(crate) mod outcome_waiters;
pub(crate) mod records;
