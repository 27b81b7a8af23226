//! Replays the controllers' recorded rounds over a range of revisions, on a running server or on a backup.
//!
//! `past_world` rebuilds the state that a round read, and `rounds` decides each round again and compares. `request` chooses the range and the
//! decisions to show, `lines` renders those as JSON, and `run` streams them for `route` and `backup`.

mod backup;
mod bind;
mod lines;
mod past_state;
mod past_world;
mod request;
mod rounds;
pub mod route;
mod run;
mod sessions;

pub use backup::of_backup;
pub use bind::trace_bind;
pub use past_state::{Scope, state_at};
pub use request::Request;
pub use rounds::{Reason, ReplayedRound, Rounds, Verdict};
pub use run::Replay;

/// Events that are read at once.
const PAGE_EVENTS: usize = 256;

#[derive(Debug, thiserror::Error)]
pub enum ReplayError {
    #[error(transparent)]
    Read(#[from] eventstore_disk::ReadError),
    #[error("the replay was cancelled")]
    Cancelled,
}

/// The history that is replayed.
#[derive(Clone, Copy)]
pub struct Source<'a> {
    pub store: &'a eventstore_disk::Store,
    /// False for a backup that starts with a base, which has no sessions.
    pub has_all_sessions: bool,
    /// Asked before each page that is read.
    pub is_cancelled: &'a dyn Fn() -> bool,
}

impl Source<'_> {
    fn check_cancelled(&self) -> Result<(), ReplayError> {
        if (self.is_cancelled)() {
            Err(ReplayError::Cancelled)
        } else {
            Ok(())
        }
    }

    /// The first page of the events in a range, without their objects.
    fn envelopes(&self, from: u64, to: u64) -> Result<Vec<eventstore::Envelope>, ReplayError> {
        self.check_cancelled()?;
        let page = self.store.recorded(from..=to, PAGE_EVENTS)?;
        Ok(page.into_iter().map(|event| event.envelope).collect())
    }
}
