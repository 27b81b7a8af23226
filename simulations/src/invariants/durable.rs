//! After a crash, a server still has the term and the log entries that it acknowledged to the leader ("updated on stable storage before
//! responding", Ongaro & Ousterhout 2014, figure 2). Other invariants would notice such a loss much later, or never.

use super::Violation;
use raft::{Node, NodeId, Offline};
use seams::Directory;
use std::sync::Arc;

/// What a leader was told by a follower.
#[derive(Clone, Copy, Debug)]
pub struct Told {
    term: u64,
    /// The last entry up to which the two logs are the same.
    upto: u64,
}

impl Told {
    /// None: it does not lead, or was told nothing in its term.
    pub fn to(leader: &Node, follower: NodeId) -> Option<Self> {
        let upto = leader.replication_status()?.member(follower)?.matched?;
        let term = leader.status().term;
        Some(Self { term, upto })
    }

    /// `directory`: the follower's, after its crash. `flushed`: the last entry that its state had durably; it needs no log up to there.
    pub fn check(
        &self,
        name: &str,
        flushed: u64,
        directory: Arc<dyn Directory>,
    ) -> Result<(), Violation> {
        let Self { term, upto } = *self;
        let forgot = |what: String| {
            let said = format!("{name} acknowledged entry {upto} in term {term}");
            Err(Violation::new(
                "acknowledged entries are durable",
                format!("{said}, but after a crash {what}"),
            ))
        };
        let log = match Offline::look_at(directory) {
            Ok(log) => log,
            Err(error) => return forgot(format!("its log is unreadable: {error}")),
        };
        let last = log.last().map_or(0, |last| last.index).max(flushed);
        // In a later term another leader may have cut it off.
        if log.term() < term || (log.term() == term && last < upto) {
            return forgot(format!(
                "its last entry is {last} and its term is {}",
                log.term()
            ));
        }
        Ok(())
    }
}
