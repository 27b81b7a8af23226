//! What a server does about peers that have committed other entries, as after a rollback of their disks or its own.
//!
//! Raft has already stopped all messages between them. The side that has no majority fences itself once the other serves.

use std::sync::atomic::Ordering;
use std::time::Duration;

use raft::{Ancestry, PeerView, Position, how_to_rebuild, term_number};
use tokio::time::timeout;

use crate::Replica;
use crate::positions::revision_before;
use crate::report::Report;

const CONFIRM_TIMEOUT: Duration = Duration::from_secs(1);
/// The other side needs a few rounds to elect a leader and say so. Advice to recover waits that long.
const ROUNDS_BEFORE_ADVICE: u32 = 4;
/// A peer's report can be a round and a timeout old. Until this round, its majority may count this server from before a rollback.
const FIRST_ROUND_WITH_FRESH_REPORTS: u32 = 3;

#[derive(Default)]
pub(crate) struct Watch {
    rounds_since_start: u32,
    /// The rounds in a row in which no history was seen to have a majority.
    undecided_rounds: u32,
}

impl Watch {
    pub(crate) async fn check(&mut self, replica: &Replica, peers: &[PeerView]) {
        let diverged = Vec::from_iter(peers.iter().filter(|it| it.is_heard && has_diverged(it)));
        let read = timeout(CONFIRM_TIMEOUT, replica.node().read_index());
        let is_confirmed = !diverged.is_empty() && matches!(read.await, Ok(Ok(_)));
        let reports = replica.reports();
        reports.is_confirmed.store(is_confirmed, Ordering::Relaxed);
        let members = replica.node().status().members;
        let voters = members.iter().filter(|it| it.voter).count();
        let is_with_us = |id| {
            let mut same = peers.iter().filter(|it| it.is_heard && !has_diverged(it));
            id == replica.node().id() || same.any(|it| it.member.peer.id == id)
        };
        let with_us = members
            .iter()
            .filter(|it| it.voter && is_with_us(it.peer.id));
        let has_majority = is_confirmed || 2 * with_us.count() > voters;
        let is_undecided = !diverged.is_empty() && !has_majority && replica.fenced().is_none();
        self.undecided_rounds = if is_undecided {
            self.undecided_rounds.saturating_add(1)
        } else {
            0
        };
        self.rounds_since_start = self.rounds_since_start.saturating_add(1);
        let are_reports_fresh = self.rounds_since_start >= FIRST_ROUND_WITH_FRESH_REPORTS;
        if is_undecided && are_reports_fresh && is_other_side_serving(&diverged) {
            self.undecided_rounds = 0;
            let fork = diverged.iter().filter_map(|it| it.fork).max();
            replica.raise_fence(fence_reason(replica, &names(&diverged), fork));
        }
        fence_former_only_voter(replica);
        let is_unsettled = |it: &&PeerView| Report::of(it).is_none_or(|it| !it.is_fenced);
        let unsettled = Vec::from_iter(diverged.iter().copied().filter(is_unsettled));
        replica.comparisons().lock().divergence = if self.undecided_rounds >= ROUNDS_BEFORE_ADVICE {
            Some(no_majority_warning(replica.name(), &diverged))
        } else if has_majority && !unsettled.is_empty() {
            Some(difference_warning(replica.name(), &unsettled, is_confirmed))
        } else {
            None
        };
    }
}

impl Replica {
    /// Present if this server has missed more leaders than a peer remembers.
    pub(crate) fn held_back_warning(&self) -> Option<String> {
        let peers = self.node().peers();
        let is_too_new = |it: &&PeerView| it.lacks_proof && it.ancestry == Some(Ancestry::TooOld);
        let ahead = Vec::from_iter(peers.iter().filter(is_too_new));
        let name = self.name();
        (!ahead.is_empty()).then(|| {
            format!(
                "{name} has missed too many leaders to prove that it shares the history of {}, so it takes no part. To rebuild it, {}. If the \
                 others have no majority without it, first run 'reckon server --recover-from-disk' on one of them",
                names(&ahead),
                how_to_rebuild(name)
            )
        })
    }
}

pub(crate) fn has_diverged(peer: &PeerView) -> bool {
    peer.ancestry == Some(Ancestry::Diverged)
}

fn is_other_side_serving(diverged: &[&PeerView]) -> bool {
    let mut reports = diverged.iter().filter_map(|it| Report::of(it));
    reports.any(|it| it.is_confirmed)
}

fn names(peers: &[&PeerView]) -> String {
    Vec::from_iter(peers.iter().map(|it| it.member.peer.name.as_str())).join(" and ")
}

/// A disk from the time when this server was the only voter gives it a majority of its own. The cluster that it has left decides.
fn fence_former_only_voter(replica: &Replica) {
    let witnesses = replica.node().rollback_witnesses();
    let mut reports = witnesses.iter().filter_map(|it| Report::read(&it.report));
    if replica.fenced().is_none() && reports.any(|it| it.is_confirmed) {
        let others = Vec::from_iter(witnesses.iter().map(|it| it.name.as_str()));
        let fork = witnesses.iter().filter_map(|it| it.fork).max();
        replica.raise_fence(fence_reason(replica, &others.join(" and "), fork));
    }
}

/// `others` names the servers of the other history, and `fork` is the last entry that both have.
fn fence_reason(replica: &Replica, others: &str, fork: Option<Position>) -> String {
    let name = replica.name();
    let own = fork.and_then(|fork| own_revisions(replica, fork));
    let own = own.unwrap_or_else(|| "It may have writes that they lack".to_owned());
    format!(
        "{name} has diverged from a majority of the servers: {others} committed other entries, as after a rollback of a disk. It serves no reads or \
         writes. {own}. Keep a copy of its data directory, and read it as 'Read a diverged server' in docs/operate/damaged-servers.md says. To \
         rebuild it, {}",
        how_to_rebuild(name)
    )
}

/// Describes the history after the last common entry.
fn own_revisions(replica: &Replica, fork: Position) -> Option<String> {
    let view = replica.view();
    let first = revision_before(replica.store(), fork.index + 1)? + 1;
    let from = replica.store().recorded_at(first).ok()??.envelope.time;
    // A term without an id may have been used twice, except the first.
    let is_exact = fork.term <= 1 || term_number(fork.term) != fork.term;
    Some(format!(
        "Only it has revisions {first} to {}, written from {} to {}{}",
        view.revision,
        from.milli(),
        view.time().milli(),
        if is_exact {
            ""
        } else {
            ", and perhaps earlier ones"
        }
    ))
}

/// A peer whose members are out of date may never hear of this majority, and so never fences itself or names the remedy.
fn difference_warning(name: &str, diverged: &[&PeerView], is_serving: bool) -> String {
    let mut warning = format!(
        "the history of {} differs from that of {name}, as after a rollback of a disk, so the two exchange no votes or entries",
        names(diverged)
    );
    let is_stranded = |it: &&&PeerView| Report::of(it).is_some_and(|it| !it.is_confirmed);
    for peer in diverged.iter().filter(|it| is_serving && is_stranded(it)) {
        let other = &peer.member.peer.name;
        warning += &format!(
            ". Keep a copy of {other}'s data directory; to rebuild it, {}",
            how_to_rebuild(other)
        );
    }
    warning
}

fn no_majority_warning(name: &str, diverged: &[&PeerView]) -> String {
    format!(
        "the servers' histories differ, and {name} reaches no majority that agrees on one: {} committed other entries, as after a rollback \
         of a disk. Start any server that is down, and repair the network. If then no server has a leader, not even one that joined later, stop all servers, keep a copy of each \
         data directory, choose one with 'reckon server --inspect', and run 'reckon server --recover-from-disk' on it",
        names(diverged)
    )
}
