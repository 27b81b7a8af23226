//! After a crash, a server still has the term and the log entries that it acknowledged to the leader ("updated on stable storage before
//! responding", Ongaro & Ousterhout 2014, figure 2). Other invariants would notice such a loss much later, or never.

use super::Violation;
use raft::{Node, NodeId, Offline};
use seams::Directory;
use std::sync::Arc;

/// A follower's acknowledgement, as the leader recorded it.
#[derive(Clone, Copy, Debug)]
pub struct FollowerAck {
    term: u64,
    /// The index of the last entry on which the two logs match.
    match_index: u64,
}

impl FollowerAck {
    /// Returns `None` if `leader` is not the leader, or has no acknowledgement from this follower in its term.
    pub fn received_by(leader: &Node, follower: NodeId) -> Option<Self> {
        let match_index = leader.replication_status()?.member(follower)?.matched?;
        let term = leader.status().term;
        Some(Self { term, match_index })
    }

    /// Checks the follower's data directory after its crash. `flushed` is the last entry that is durable in its state, so the log need not
    /// contain the entries up to it.
    pub fn check(
        &self,
        name: &str,
        flushed: u64,
        directory: Arc<dyn Directory>,
    ) -> Result<(), Violation> {
        let Self { term, match_index } = *self;
        let violation = |detail: String| {
            let acknowledged = format!("{name} acknowledged entry {match_index} in term {term}");
            Err(Violation::new(
                "acknowledged entries are durable",
                format!("{acknowledged}, but after a crash {detail}"),
            ))
        };
        let log = match Offline::open(directory) {
            Ok(log) => log,
            Err(error) => return violation(format!("its log is unreadable: {error}")),
        };
        let last = log.last().map_or(0, |last| last.index).max(flushed);
        // The leader of a later term may have truncated the log.
        if log.term() < term || (log.term() == term && last < match_index) {
            return violation(format!(
                "its last entry is {last} and its term is {}",
                log.term()
            ));
        }
        Ok(())
    }
}
