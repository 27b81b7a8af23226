//! Extends an election by the time that syncing the vote took.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// The longest grace period. It is enough to count a vote, however long its sync took.
const GRACE_MAX: Duration = Duration::from_millis(500);

/// openraft's election timeout keeps running while a vote is synced. On a slow disk it expires before the vote is sent, and each election
/// would be superseded by the next. So after a sync, no pre-vote is sent or answered for as long as the sync took.
#[derive(Default)]
pub(crate) struct VoteGrace {
    until: Mutex<Option<Instant>>,
}

impl VoteGrace {
    pub(crate) fn synced(&self, took: Duration) {
        let until = Instant::now() + took.min(GRACE_MAX);
        *self.until.lock().unwrap_or_else(PoisonError::into_inner) = Some(until);
    }

    /// Fails during the grace period, when no other election may begin.
    pub(crate) fn check_elapsed(&self) -> Result<(), &'static str> {
        match *self.until.lock().unwrap_or_else(PoisonError::into_inner) {
            Some(until) if Instant::now() < until => Err("an election is in progress"),
            _ => Ok(()),
        }
    }
}
