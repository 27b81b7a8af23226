//! Extends an election by the time that syncing the vote took.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// However long a vote took to sync, no more is needed for it to be counted.
const COUNTING_MAX: Duration = Duration::from_millis(500);

/// openraft's election timeout runs while a vote is synced. On a slow disk it is over before the vote has left the server, and each election
/// would be overtaken by the next. So the time that the disk took is given back: for so long no pre-vote is asked for or answered.
#[derive(Default)]
pub(crate) struct VoteGrace {
    until: Mutex<Option<Instant>>,
}

impl VoteGrace {
    pub(crate) fn synced(&self, took: Duration) {
        let until = Instant::now() + took.min(COUNTING_MAX);
        *self.until.lock().unwrap_or_else(PoisonError::into_inner) = Some(until);
    }

    /// Whether another election may begin, or why not.
    pub(crate) fn is_over(&self) -> Result<(), &'static str> {
        match *self.until.lock().unwrap_or_else(PoisonError::into_inner) {
            Some(until) if Instant::now() < until => Err("an election is in progress"),
            _ => Ok(()),
        }
    }
}
