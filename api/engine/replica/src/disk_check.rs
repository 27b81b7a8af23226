//! The loop that measures disk space, and on the leader decides which writes are accepted ([`refusal`]).
//!
//! The voters' free space comes with the exchange between peers, which the leader runs more often while a disk is nearly full.
//! At the floor, the leader tells the followers to append even below their own, because only pruning and membership are then appended. A
//! leader below its floor transfers leadership. Every server takes a snapshot when the previous one keeps much compacted data alive.

mod refusal;

use crate::Replica;
use crate::disk_space::DiskUsage;
use crate::report::State;
use raft::{NodeId, PeerView, TransferError};
use refusal::{is_at_floor, refusal};
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// At 500 MiB/s, writes use about 1 GiB of the reserve between two checks.
const CHECK_EVERY: Duration = Duration::from_secs(2);
/// A check follows each round of the exchange, which has that interval too. It waits for a slow round only this much longer.
const ROUND_MARGIN: Duration = Duration::from_millis(500);
/// The interval while a server is within this many bytes of its reserve, or below it.
const CHECK_EVERY_WHEN_LOW: Duration = Duration::from_millis(250);
const LOW_MARGIN_BYTES: u64 = 256 << 20;
const RPC_TIMEOUT: Duration = Duration::from_secs(1);
/// Transfers are rate-limited, because a failed one leaves the cluster briefly without a leader.
const TRANSFER_EVERY: Duration = Duration::from_secs(30);
/// The least space that a snapshot must free to be worth taking, and the shortest interval between such snapshots.
const RECLAIM_BYTES_MIN: u64 = 8 << 20;
const RECLAIM_EVERY: Duration = Duration::from_secs(30);
/// A snapshot is taken at once if it frees this much, and the free space above the reserve divided by this.
const URGENT_RECLAIM_BYTES_MIN: u64 = 1 << 20;
const URGENT_RECLAIM_DIVISOR: u64 = 8;

/// Measures the local disk and, on the leader, judges those of the other voters. Never returns.
pub async fn run(replica: Replica) {
    let disk_monitor = replica.disk_monitor().clone();
    let mut voters = Voters::default();
    let mut transferred = RateLimit::new(TRANSFER_EVERY);
    let mut inspected = RateLimit::new(CHECK_EVERY);
    let mut reclaimed = RateLimit::new(RECLAIM_EVERY);
    let mut rounds = replica.node().watch_rounds();
    loop {
        let own = disk_monitor.measure();
        let mut others = Vec::new();
        if replica.node().status().leads() {
            others = voters.check(&replica, own.as_ref()).await;
            disk_monitor.set_refusal(refusal(own.as_ref(), &others));
            let by_free_space = by_free_space(&others);
            if let Some(own) = own.as_ref().filter(|own| own.is_below_floor())
                && !by_free_space.is_empty()
                && transferred.is_due()
            {
                transfer_leadership(&replica, own, &by_free_space).await;
            }
        } else {
            voters = Voters::default();
            disk_monitor.set_refusal(None);
            replica
                .reports()
                .needs_full_voters
                .store(false, Ordering::Relaxed);
            follow_leaders_need(&replica);
        }
        if let Some(own) = &own
            && inspected.is_due()
        {
            reclaim_space(&replica, own, &mut reclaimed).await;
        }

        if others.iter().flatten().chain(&own).any(is_low) {
            sleep(CHECK_EVERY_WHEN_LOW).await;
        } else {
            // The node holds the sender, so this ends by a round or by the timeout.
            let _ = timeout(CHECK_EVERY + ROUND_MARGIN, rounds.changed()).await;
        }
    }
}

fn is_low(disk: &DiskUsage) -> bool {
    disk.free.saturating_sub(disk.reserve) < LOW_MARGIN_BYTES
}

/// Passes on to Raft whether the leader needs this server however full its disk is.
fn follow_leaders_need(replica: &Replica) {
    let node = replica.node();
    let Some((_, leader)) = node.term_and_leader() else {
        return;
    };
    let peer = node
        .peers()
        .into_iter()
        .find(|it| it.member.peer.id == leader.id);
    if let Some(state) = peer.as_ref().and_then(State::of) {
        node.set_needed_for_quorum(state.needs_full_voters);
    }
}

/// Allows an action at most once per `pause`.
struct RateLimit {
    pause: Duration,
    last: Option<Instant>,
}

impl RateLimit {
    fn new(pause: Duration) -> Self {
        Self { pause, last: None }
    }

    /// Whether the action may run now. If so, it is counted as having run.
    fn is_due(&mut self) -> bool {
        let due = self.last.is_none_or(|last| last.elapsed() >= self.pause);
        if due {
            self.last = Some(Instant::now());
        }
        due
    }
}

/// Takes a snapshot if the previous one keeps enough deleted files on disk.
async fn reclaim_space(replica: &Replica, own: &DiskUsage, reclaimed: &mut RateLimit) {
    let kept = seams::blocking(|| replica.node().snapshot_exclusive_bytes());
    let kept = kept.unwrap_or_else(|error| {
        // A newer snapshot may just have replaced it.
        tracing::debug!(%error, "failed to measure the disk space held by the snapshot");
        0
    });
    let spare = own.free.saturating_sub(own.reserve);
    let is_urgent = kept >= URGENT_RECLAIM_BYTES_MIN.max(spare / URGENT_RECLAIM_DIVISOR);
    if !is_urgent && (kept < RECLAIM_BYTES_MIN || !reclaimed.is_due()) {
        return;
    }
    tracing::debug!(kept, "taking a snapshot to reclaim disk space");
    if let Err(error) = replica.node().snapshot().await {
        tracing::warn!(%error, "failed to take a snapshot; disk space is not reclaimed");
    }
}

/// Transfers leadership to the first of `others` that can lead. A fenced server may have space, but cannot lead.
async fn transfer_leadership(replica: &Replica, own: &DiskUsage, others: &[&DiskUsage]) {
    let members = replica.node().status().members;
    for other in others {
        let Some(member) = members.iter().find(|server| server.peer.name == other.name) else {
            continue;
        };
        tracing::warn!(%own, to = other.name, "transferring leadership to a server with free disk space");
        let to = Some(member.peer.id);
        match replica.node().transfer_leadership(to).await {
            Ok(_) => return,
            Err(error @ (TransferError::NotElectable | TransferError::NoAnswer)) => {
                tracing::warn!(%error, "leadership transfer failed; the target cannot become leader");
            }
            Err(error) => {
                tracing::warn!(%error, "leadership transfer failed; still the leader, with low disk space");
                return;
            }
        }
    }
}

/// The other voters that are above their reserve, with the most free space first.
fn by_free_space(others: &[Option<DiskUsage>]) -> Vec<&DiskUsage> {
    let others = others
        .iter()
        .flatten()
        .filter(|other| !other.is_below_reserve());
    let mut others: Vec<_> = others.collect();
    others.sort_by_key(|other| std::cmp::Reverse(other.free));
    others
}

/// A voter and its reply: `None` if it did not answer, `Some(None)` if its usage is unknown.
type Answer = (NodeId, Option<Option<DiskUsage>>);

/// Reads the voter's report, after an exchange of its own if the last round's may be too old.
async fn usage_of(
    replica: &Replica,
    mut voter: PeerView,
    is_urgent: bool,
) -> Option<Option<DiskUsage>> {
    if is_urgent {
        voter = replica
            .exchange_now(&voter.member.peer, RPC_TIMEOUT)
            .await?;
    }
    State::of(&voter).map(|state| state.disk)
}

/// The leader's knowledge of the other voters, kept between checks.
#[derive(Default)]
struct Voters {
    /// The last reported usage of each voter.
    reported: BTreeMap<NodeId, DiskUsage>,
    /// Whether the cluster is at the floor, so that voters below theirs must append too.
    needed: bool,
}

impl Voters {
    /// Each other voter's usage; `None` where it is unknown. When `needed` becomes true, the check is repeated at once, because
    /// nothing can commit until the followers know.
    async fn check(
        &mut self,
        replica: &Replica,
        own: Option<&DiskUsage>,
    ) -> Vec<Option<DiskUsage>> {
        loop {
            let is_urgent = self.reported.values().chain(own).any(is_low);
            let others = self.check_once(replica, is_urgent).await;

            let was_needed = self.needed;
            self.needed = is_at_floor(own, &others);
            replica
                .reports()
                .needs_full_voters
                .store(self.needed, Ordering::Relaxed);
            if was_needed || !self.needed {
                return others;
            }
        }
    }

    async fn check_once(&mut self, replica: &Replica, is_urgent: bool) -> Vec<Option<DiskUsage>> {
        let voters = replica
            .node()
            .peers()
            .into_iter()
            .filter(|it| it.member.voter);
        let ask = |voter: PeerView| async {
            let id = voter.member.peer.id;
            (id, usage_of(replica, voter, is_urgent).await)
        };
        let answers = futures::future::join_all(voters.map(ask)).await;

        let replication_status = replica.node().replication_status().unwrap_or_default();
        let follows = |id| {
            replication_status
                .member(id)
                .is_some_and(|member| member.answers)
        };
        self.record(answers, follows)
    }

    /// Records the replies and returns each voter's effective usage. A voter that missed this check but still replicates keeps its
    /// last value, because a brief stall is no reason to fill another server's disk.
    fn record(
        &mut self,
        answers: Vec<Answer>,
        follows: impl Fn(NodeId) -> bool,
    ) -> Vec<Option<DiskUsage>> {
        let effective = |(id, reply): Answer| match reply {
            Some(reply) => (id, reply),
            None => (id, self.reported.get(&id).filter(|_| follows(id)).cloned()),
        };
        let answers: Vec<_> = answers.into_iter().map(effective).collect();
        let reported = answers.iter().cloned();
        self.reported = reported
            .filter_map(|(id, reply)| Some((id, reply?)))
            .collect();
        answers.into_iter().map(|(_, reply)| reply).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn briefly_stalled_voter_keeps_its_last_usage() {
        let mut voters = Voters::default();
        let space = DiskUsage {
            name: "server-2".to_owned(),
            total: 1 << 30,
            free: 100 << 20,
            reserve: 50 << 20,
        };
        // (reply, whether the voter replicates, whether the reported usage counts)
        for (reply, follows, effective) in [
            (None, true, false),
            (Some(Some(space.clone())), true, true),
            (None, true, true),
            (None, true, true),
            (None, false, false),
            (None, true, false),
            (Some(Some(space.clone())), false, true),
            // Its disk can't be measured any more.
            (Some(None), true, false),
            (None, true, false),
        ] {
            let row = format!("{reply:?}, {follows}");
            let taken = voters.record(vec![(2, reply)], |_| follows);
            assert_eq!(taken, [effective.then(|| space.clone())], "{row}");
        }
    }
}
