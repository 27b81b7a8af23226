//! Whether each member stores the leader's entries, and has room for more.
//!
//! Every server follows the leader's match indexes, which come with the exchange between peers. A member keeps up if it has all that the
//! leader had ten seconds ago. So an idle cluster needs no write to show it, and a burst of writes does not count as lag.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use raft::{MemberProgress, NodeId, PeerView, ReplicationStatus};
use tokio::time::Instant;

use crate::Replica;
use crate::report::State;

/// How far a member may be behind the leader's log.
const LAG_ALLOWED: Duration = Duration::from_secs(10);
/// A member that lacks entries is reported once it has stored nothing for this long. The largest entry takes 40 s at 2 Mbit/s.
const STUCK_AFTER: Duration = Duration::from_secs(60);

/// Whether a member would store a new entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Storing {
    Yes,
    /// There is no leader, the leader is new, or a report is missing.
    Unknown,
    No(Obstacle),
}

/// Why a voter does not count towards a majority.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    LowOnSpace,
    /// It answers no heartbeat, as with a stalled disk.
    Silent,
    Behind,
}

impl Obstacle {
    /// For JSON and the labels of metrics.
    pub fn code(self) -> &'static str {
        match self {
            Self::LowOnSpace => "LowOnSpace",
            Self::Silent => "Silent",
            Self::Behind => "Behind",
        }
    }
}

impl std::fmt::Display for Obstacle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::LowOnSpace => write!(f, "its free disk space is below the reserve"),
            Self::Silent => write!(f, "it does not answer the leader's heartbeats"),
            Self::Behind => write!(
                f,
                "it is more than {} s behind the leader's log",
                LAG_ALLOWED.as_secs()
            ),
        }
    }
}

#[derive(Default)]
pub(crate) struct Tracker(Mutex<Observed>);

#[derive(Default)]
struct Observed {
    term: TermProgress,
    /// The last report of each member that is still heard. It bridges a report that has come without its state.
    is_low_on_space: BTreeMap<NodeId, bool>,
    /// As of the last round with a leader.
    has_caught_up: bool,
    /// On the leader: the members that make no progress.
    stuck: BTreeMap<NodeId, String>,
}

/// What is known of one leader's replication.
#[derive(Default)]
struct TermProgress {
    term: u64,
    /// As of the last round.
    replication: Option<ReplicationStatus>,
    /// The ends of the leader's log, oldest first. Only the first is older than [`LAG_ALLOWED`].
    ends: VecDeque<LogEnd>,
    /// Each member's match index, and when it last moved, lacked nothing, or could not be expected to.
    moved: BTreeMap<NodeId, Moved>,
}

struct LogEnd {
    index: u64,
    seen: Instant,
}

struct Moved {
    matched: Option<u64>,
    at: Instant,
}

impl TermProgress {
    fn record(&mut self, term: u64, replication: Option<ReplicationStatus>) {
        if term != self.term {
            *self = Self {
                term,
                ..Self::default()
            };
        }
        self.replication = replication;
        let Some(replication) = &self.replication else {
            return;
        };

        let now = Instant::now();
        self.ends.push_back(LogEnd {
            index: replication.last_log,
            seen: now,
        });
        while self
            .ends
            .get(1)
            .is_some_and(|it| now - it.seen >= LAG_ALLOWED)
        {
            self.ends.pop_front();
        }

        self.moved.retain(|id, _| replication.member(*id).is_some());
        for member in &replication.members {
            let matched = member.matched;
            let is_waiting = member.answers && member.lag(replication.last_log) > 0;
            if !is_waiting
                || self
                    .moved
                    .get(&member.id)
                    .is_none_or(|it| it.matched != matched)
            {
                self.moved.insert(member.id, Moved { matched, at: now });
            }
        }
    }

    /// `last_log` is the end of the leader's log in the status that has `member`.
    fn judge(&self, member: &MemberProgress, last_log: u64) -> Storing {
        let oldest = self.ends.front();
        // Compared with the last record, because a follower's status is as old as that.
        let span = oldest
            .zip(self.ends.back())
            .map(|(oldest, newest)| newest.seen - oldest.seen);
        let has_had_time = span.is_some_and(|it| it >= LAG_ALLOWED);
        let has_answered = member.matched.is_some();
        if !member.answers && (has_answered || has_had_time) {
            return Storing::No(Obstacle::Silent);
        }

        if member.answers && member.matched >= Some(oldest.map_or(last_log, |it| it.index)) {
            Storing::Yes
        } else if has_had_time {
            Storing::No(Obstacle::Behind)
        } else {
            Storing::Unknown
        }
    }

    /// Whether the member answers, lacks entries, and has stored neither an entry nor a part of a snapshot for [`STUCK_AFTER`].
    fn is_stuck(&self, id: NodeId, last_chunk: Option<Instant>) -> bool {
        let moved = self.moved.get(&id).map(|it| it.at);
        moved.is_some_and(|at| at.max(last_chunk.unwrap_or(at)).elapsed() >= STUCK_AFTER)
    }
}

impl Tracker {
    fn lock(&self) -> MutexGuard<'_, Observed> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Records the results of one round of the exchange.
pub(crate) fn observe(replica: &Replica, peers: &[PeerView]) {
    let term = replica.node().status().term;
    let replication = replication(replica, peers);

    let mut observed = replica.0.progress.lock();
    let spaces = peers.iter().filter(|it| it.is_heard).filter_map(|peer| {
        let id = peer.member.peer.id;
        let reported = State::of(peer).map(|it| it.health.low_on_space);
        let last = observed.is_low_on_space.get(&id).copied();
        Some((id, reported.or(last)?))
    });
    observed.is_low_on_space = spaces.collect();
    observed.term.record(term, replication);
    if let Some(oldest) = observed.term.ends.front() {
        observed.has_caught_up = replica.store().position().index >= oldest.index;
    }

    let leads = replica.node().status().leads();
    let mut stuck = BTreeMap::new();
    for peer in peers.iter().filter(|_| leads) {
        let member = &peer.member.peer;
        // A member with a full disk has its own warning.
        let is_low = observed.is_low_on_space.get(&member.id) == Some(&true);
        if is_low || !observed.term.is_stuck(member.id, peer.last_chunk) {
            continue;
        }
        if !observed.stuck.contains_key(&member.id) {
            tracing::warn!(
                peer = member.name,
                "replication to a member makes no progress"
            );
        }
        stuck.insert(member.id, member.name.clone());
    }
    observed.stuck = stuck;
}

/// The present leader's view of the members.
fn replication(replica: &Replica, peers: &[PeerView]) -> Option<ReplicationStatus> {
    let node = replica.node();
    let (_, leader) = node.term_and_leader()?;
    if leader.id == node.id() {
        return node.replication_status();
    }

    let peer = peers.iter().find(|it| it.member.peer.id == leader.id)?;
    State::of(peer)?.replication
}

impl Replica {
    /// For each member, by its id.
    pub(crate) fn storing(&self) -> BTreeMap<NodeId, Storing> {
        let status = self.node().status();
        let own_replication = self.node().replication_status();
        let is_low_here = self
            .disk_monitor()
            .own()
            .is_some_and(|it| it.is_below_reserve());
        let peers = self.node().peers();
        let reported = peers
            .iter()
            .filter_map(|it| Some((it.member.peer.id, State::of(it)?.health.low_on_space)));
        let reported = Vec::from_iter(reported.chain([(status.id, is_low_here)]));

        let observed = self.0.progress.lock();
        let mut is_low_on_space = observed.is_low_on_space.clone();
        is_low_on_space.extend(reported);
        let unobserved = TermProgress::default();
        let term = if observed.term.term == status.term {
            &observed.term
        } else {
            &unobserved
        };
        let replication = own_replication.as_ref().or(term.replication.as_ref());

        let judge = |id| {
            let by_log = replication.and_then(|it| Some(term.judge(it.member(id)?, it.last_log)));
            match (is_low_on_space.get(&id), by_log.unwrap_or(Storing::Unknown)) {
                (Some(true), _) => Storing::No(Obstacle::LowOnSpace),
                (None, Storing::Yes) => Storing::Unknown,
                (Some(false) | None, by_log) => by_log,
            }
        };
        status
            .members
            .iter()
            .map(|it| (it.peer.id, judge(it.peer.id)))
            .collect()
    }

    /// False while this server replays old entries, so that its view may name things that are long gone.
    pub fn has_caught_up(&self) -> bool {
        self.0.progress.lock().has_caught_up
    }

    /// On the leader: one for each member that makes no progress.
    pub(crate) fn stuck_warnings(&self) -> Vec<String> {
        let warning = |name: &String| {
            format!(
                "replication to {name} makes no progress: it answers the leader, but has stored nothing for over {} s. Check the bandwidth and \
                 the MTU between the two, and the log of {name}",
                STUCK_AFTER.as_secs()
            )
        };
        self.0.progress.lock().stuck.values().map(warning).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROUND: Duration = Duration::from_secs(2);

    /// Each round is the end of the leader's log, and the member's match index: `-` for none, and with `s` if it is silent.
    async fn observe_rounds(rounds: &str) -> (TermProgress, Storing) {
        let mut progress = TermProgress::default();
        let mut verdict = Storing::Unknown;
        for round in rounds.split(' ') {
            let (last_log, matched) = round.split_once(':').unwrap();
            let last_log = last_log.parse().unwrap();
            let member = MemberProgress {
                id: 2,
                name: "s2".to_owned(),
                address: String::new(),
                voter: true,
                matched: matched.trim_end_matches('s').parse().ok(),
                answers: !matched.ends_with('s'),
            };
            let replication = ReplicationStatus {
                leader: 1,
                last_log,
                members: vec![member.clone()],
            };

            tokio::time::advance(ROUND).await;
            progress.record(1, Some(replication));
            verdict = progress.judge(&member, last_log);
        }
        (progress, verdict)
    }

    #[tokio::test(start_paused = true)]
    async fn a_member_keeps_up_if_it_has_what_the_leader_had_lately() {
        let behind = Storing::No(Obstacle::Behind);
        let silent = Storing::No(Obstacle::Silent);
        for (case, rounds, expected) in [
            ("idle", "5:5 5:5 5:5 5:5 5:5 5:5 5:5 5:5", Storing::Yes),
            ("a burst", "5:5 5:5 5:5 5:5 5:5 900:5 9000:7", Storing::Yes),
            (
                "always a little behind",
                "10:5 20:15 30:25 40:35 50:45 60:55 70:65",
                Storing::Yes,
            ),
            ("a new leader", "6:-s", Storing::Unknown),
            ("a new leader's first entry", "6:5", Storing::Unknown),
            ("a round later", "6:-s 6:6", Storing::Yes),
            ("stuck", "5:5 6:5 6:5 6:5 6:5 6:5 6:5", behind),
            (
                "stuck since the election",
                "6:- 6:- 6:- 6:- 6:- 6:-",
                behind,
            ),
            ("catching up", "90:1 90:10 90:20 90:30 90:40 90:50", behind),
            (
                "caught up",
                "90:1 90:10 90:20 90:30 90:40 90:50 90:90",
                Storing::Yes,
            ),
            ("a stalled disk", "5:5 5:5s", silent),
            (
                "silent since the election",
                "6:-s 6:-s 6:-s 6:-s 6:-s 6:-s",
                silent,
            ),
        ] {
            assert_eq!(observe_rounds(rounds).await.1, expected, "{case}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_member_that_answers_and_stores_nothing_is_stuck() {
        let for_a_minute = |round: &str| vec![round; 31].join(" ");
        for (case, rounds, gets_snapshot, expected) in [
            ("stuck", for_a_minute("9:5"), false, true),
            ("idle", for_a_minute("9:9"), false, false),
            ("down", for_a_minute("9:5s"), false, false),
            ("just back", for_a_minute("9:5s") + " 9:5", false, false),
            ("slow", for_a_minute("9:5") + " 9:6", false, false),
            ("receiving a snapshot", for_a_minute("9:5"), true, false),
        ] {
            let (progress, _) = observe_rounds(&rounds).await;
            assert_eq!(
                progress.is_stuck(2, gets_snapshot.then(Instant::now)),
                expected,
                "{case}"
            );
        }
    }
}
