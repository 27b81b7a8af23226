//! The retention policy's routes: showing and changing it, what a change frees, and what takes the space of history.

mod edit;
mod freed;
pub(crate) mod route;
pub(crate) mod status;
pub(crate) mod usage;

use archive::SharedStatus;
use replica::Replica;
use replica::config::HistoryRetention;
use std::sync::PoisonError;

/// Gives compaction this server's flags and the progress of its archive. Until the archive has been read, as after a restart, it counts
/// as having nothing.
pub fn configure(replica: &Replica, flags: HistoryRetention, archiving: SharedStatus) {
    let archived = move || {
        let status = archiving.lock().unwrap_or_else(PoisonError::into_inner);
        status.as_ref().map(|status| status.revision.unwrap_or(0))
    };
    replica.retention().configure(flags, Box::new(archived));
}
