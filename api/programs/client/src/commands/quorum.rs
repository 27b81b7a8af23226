//! Whether the cluster has a majority and which servers it can lose, for `reckon status`, `reckon doctor` and `reckon upgrade status`.
//!
//! Only what the servers report counts. That this command cannot reach a server says nothing about the cluster.

use protocol::{Peer, Resilience, Status};

/// The smallest cluster that is meant to survive the loss of a voter.
pub(super) const REDUNDANT_VOTERS: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Majority {
    /// A leader has one.
    Confirmed,
    /// No leader is known, and the servers have not yet given up on finding one.
    Electing,
    /// The servers that answered have none.
    Lost,
    /// The servers that answered cannot tell whether the others have one.
    Unknown,
}

/// A member's state, as the servers see it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Liveness {
    Up,
    Down,
    Unknown,
}

/// One server's report on the links.
#[derive(Clone, Copy)]
pub struct View<'a> {
    pub server: &'a str,
    pub resilience: &'a Resilience,
}

pub struct Quorum<'a> {
    /// The status that names the leader, the term and the members: the leader's, if it has answered.
    pub source: &'a Status,
    pub majority: Majority,
    /// The most complete report.
    pub view: View<'a>,
    statuses: Vec<&'a Status>,
}

fn is_leader(status: &Status) -> bool {
    status.leader.as_ref() == Some(&status.name)
}

fn voters(status: &Status) -> impl Iterator<Item = &Peer> {
    status.members.iter().filter(|it| it.voter)
}

fn is_majority(count: usize, status: &Status) -> bool {
    count * 2 > voters(status).count()
}

fn leads_majority(status: &Status) -> bool {
    let answering = voters(status).filter(|it| it.answers == Some(true));
    is_majority(answering.count(), status)
}

/// A leader's `answers` show the loss sooner than `majority_lost` does.
fn has_lost_majority(status: &Status) -> bool {
    let is_silent = |voter: &Peer| voter.answers == Some(false);
    let others = voters(status).filter(|it| !is_silent(it)).count();
    status.majority_lost || (voters(status).any(is_silent) && !is_majority(others, status))
}

impl<'a> Quorum<'a> {
    /// `None` if no server gave its status.
    pub fn of(statuses: impl Iterator<Item = &'a Status>) -> Option<Self> {
        let statuses = Vec::from_iter(statuses);
        // A server that is cut off or has diverged can have the highest term.
        let source = statuses.iter().copied().max_by_key(|it| {
            (
                !it.majority_lost,
                leads_majority(it),
                !it.fenced,
                it.term,
                is_leader(it),
                it.leader.is_some(),
                it.applied,
            )
        })?;
        let mut quorum = Self {
            source,
            majority: Majority::Unknown,
            view: best_view(&statuses, source),
            statuses,
        };
        quorum.majority = quorum.judge();
        Some(quorum)
    }

    fn judge(&self) -> Majority {
        let source = self.source;
        if has_lost_majority(source) {
            return if self.may_others_serve() {
                Majority::Unknown
            } else {
                Majority::Lost
            };
        }
        if source.leader.is_some() {
            Majority::Confirmed
        } else {
            Majority::Electing
        }
    }

    /// Whether the source, which has no majority, still reaches a part of a possible majority that this command does not reach.
    fn may_others_serve(&self) -> bool {
        let View { server, resilience } = self.view;
        let mut others = self.unanswered_voters();
        others.retain(|it| !resilience.down.contains(&it.name));
        let is_reached = |voter: &&Peer| {
            let mut broken = resilience.broken_links.iter();
            self.liveness(&voter.name) == Liveness::Up
                && !broken.any(|it| it.from == server && it.to == voter.name)
        };
        is_majority(others.len(), self.source) && others.iter().any(is_reached)
    }

    pub fn voters(&self) -> usize {
        voters(self.source).count()
    }

    /// Whether this member gave this command its status.
    pub fn has_answered(&self, name: &str) -> bool {
        self.statuses.iter().any(|it| it.name == name)
    }

    /// The voters that gave this command no status.
    pub fn unanswered_voters(&self) -> Vec<&'a Peer> {
        let unanswered = voters(self.source).filter(|it| !self.has_answered(&it.name));
        unanswered.collect()
    }

    pub fn has_majority_answered(&self) -> bool {
        let answered = self.voters() - self.unanswered_voters().len();
        is_majority(answered, self.source)
    }

    pub fn liveness(&self, name: &str) -> Liveness {
        let member = self.source.members.iter().find(|it| it.name == name);
        let answers_leader = member.and_then(|it| it.answers);
        let resilience = self.view.resilience;
        let is_up = resilience.up.iter().any(|up| up == name);
        let is_down = resilience.down.iter().any(|down| down == name);
        // The leader's heartbeats are more recent than the report. A server without a majority may itself be the one that is cut off.
        match answers_leader {
            Some(true) => Liveness::Up,
            None if is_up => Liveness::Up,
            _ if is_down && self.majority == Majority::Confirmed => Liveness::Down,
            _ => Liveness::Unknown,
        }
    }

    /// The report on what the cluster can lose, which means something only while it takes writes.
    pub fn resilience(&self) -> Option<&'a Resilience> {
        (self.majority == Majority::Confirmed).then_some(self.view.resilience)
    }

    /// The voters that a fault has made indispensable. Empty for a cluster that is too small to lose any.
    pub fn voters_at_risk(&self) -> &'a [String] {
        match self.resilience() {
            Some(resilience) if self.voters() >= REDUNDANT_VOTERS => &resilience.cannot_lose,
            _ => &[],
        }
    }
}

/// A server lacks the reports of the peers that it does not hear, so another may know more than the leader.
fn best_view<'a>(statuses: &[&'a Status], source: &'a Status) -> View<'a> {
    let is_in_step = |status: &Status| {
        !has_lost_majority(source) && !status.majority_lost && status.term == source.term
    };
    let candidates = statuses.iter().copied();
    let candidates = candidates.filter(|it| it.name == source.name || is_in_step(it));
    let best = candidates.min_by_key(|it| {
        let is_second_hand = it.name != source.name;
        (
            it.resilience.unknown.len(),
            is_second_hand,
            it.resilience.down.len(),
        )
    });

    let best = best.unwrap_or(source);
    View {
        server: &best.name,
        resilience: &best.resilience,
    }
}
