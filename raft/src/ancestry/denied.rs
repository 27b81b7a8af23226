//! Why no Raft message passes between two servers.

use seams::{Refusal, RefusalCode};

/// Wire format: the message of the refusal that asks the sender for an exchange.
pub(crate) const UNPROVED: &str = "the sender's ancestry is not proved yet";

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Denied {
    #[error("{UNPROVED}")]
    Unproved,
    #[error("the two servers have committed different entries")]
    Diverged,
    #[error("the sender is not known to have the entries that this server has acknowledged")]
    LacksEntries,
    #[error("this server's disk was rolled back, and it has not caught up")]
    RolledBack,
    #[error("this server has stopped")]
    Stopped,
}

impl From<Denied> for Refusal {
    fn from(denied: Denied) -> Self {
        Self::new(RefusalCode::Unavailable, denied.to_string())
    }
}
