//! The loop that measures disk space, and on the leader decides whether users may write.
//!
//! Writes are rejected while the leader is below its reserve, or the voters with space are no majority. In the second case the leader tells
//! the followers to append even below their floor. A leader below its floor transfers leadership. A server that is low on space takes a
//! snapshot when the previous one keeps compacted files alive.

use crate::Replica;
use crate::disk_space::DiskUsage;
use bytes::Bytes;
use eventstore::{decode, encode};
use raft::{NodeId, TransferError};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The peer RPC that returns a server's disk usage.
pub const METHOD_DISK_USAGE: &str = "room";

/// At 500 MiB/s, writes use about 1 GiB of the reserve between two checks.
const CHECK_EVERY: Duration = Duration::from_secs(2);
const RPC_TIMEOUT: Duration = Duration::from_secs(1);
/// Transfers are rate-limited, because a failed one leaves the cluster briefly without a leader.
const TRANSFER_EVERY: Duration = Duration::from_secs(30);
/// The least space that a snapshot must free to be worth taking, and the shortest interval between such snapshots.
const RECLAIM_BYTES_MIN: u64 = 1 << 20;
const RECLAIM_EVERY: Duration = Duration::from_secs(30);

/// Measures the local disk and, on the leader, polls the other voters. Never returns.
pub async fn run(replica: Replica) {
    let disk_monitor = replica.disk_monitor().clone();
    let (mut before, mut voters) = (None, Voters::default());
    let mut transferred = RateLimit::new(TRANSFER_EVERY);
    let mut reclaimed = RateLimit::new(RECLAIM_EVERY);
    loop {
        let own = disk_monitor.measure();
        let refusal = if replica.node().status().leads() {
            let others = voters.poll(&replica, own.as_ref()).await;
            let by_free_space = by_free_space(&others);
            if let Some(own) = own.as_ref().filter(|own| own.is_below_floor())
                && !by_free_space.is_empty()
                && transferred.is_due()
            {
                transfer_leadership(&replica, own, &by_free_space).await;
            }
            refusal(own.as_ref(), &others)
        } else {
            voters = Voters::default();
            None
        };
        if refusal != before {
            match &refusal {
                Some(why) => tracing::warn!(why = &**why, "rejecting user writes: low disk space"),
                None => tracing::info!("no longer rejecting user writes for low disk space"),
            }
            before.clone_from(&refusal);
        }
        disk_monitor.set_refusal(refusal);
        if own.is_some_and(|own| own.is_below_reserve()) {
            reclaim_space(&replica, &mut reclaimed).await;
        }
        sleep(CHECK_EVERY).await;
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
async fn reclaim_space(replica: &Replica, reclaimed: &mut RateLimit) {
    let kept = seams::blocking(|| replica.node().snapshot_exclusive_bytes());
    let kept = kept.unwrap_or_else(|error| {
        tracing::warn!(%error, "failed to measure the disk space held by the snapshot");
        0
    });
    if kept < RECLAIM_BYTES_MIN || !reclaimed.is_due() {
        return;
    }
    tracing::info!(kept, "taking a snapshot to reclaim disk space");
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

/// Handles the disk usage RPC. The request says whether the leader needs this server for a majority, however full its disk is. A
/// leader of an older release omits that, which counts as true.
pub fn answer(replica: &Replica, request: &[u8]) -> Bytes {
    replica
        .node()
        .set_needed_for_quorum(decode(request).unwrap_or(true));
    encode(&replica.disk_monitor().own()).into()
}

/// A voter and its reply: `None` if it did not answer, `Some(None)` if its usage is unknown.
type Answer = (NodeId, Option<Option<DiskUsage>>);

/// The leader's knowledge of the other voters, kept between checks.
#[derive(Default)]
struct Voters {
    /// The last reported usage of each voter.
    reported: BTreeMap<NodeId, DiskUsage>,
    /// Whether voters that are low on space are needed for a majority.
    needed: bool,
}

impl Voters {
    /// Polls each other voter's usage; `None` where it is unknown. The request carries `needed`. When that becomes true, the poll
    /// is repeated at once, because nothing can commit until the followers know.
    async fn poll(&mut self, replica: &Replica, own: Option<&DiskUsage>) -> Vec<Option<DiskUsage>> {
        loop {
            let others = self.poll_once(replica).await;
            let has_space = |server: &&DiskUsage| !server.is_below_reserve();
            let with_space = others.iter().flatten().chain(own).filter(has_space).count();
            let is_needed = with_space * 2 <= others.len() + 1;
            if std::mem::replace(&mut self.needed, is_needed) || !is_needed {
                return others;
            }
        }
    }

    async fn poll_once(&mut self, replica: &Replica) -> Vec<Option<DiskUsage>> {
        let status = replica.node().status();
        let others = status
            .members
            .iter()
            .filter(|member| member.voter && member.peer.id != status.id);
        let request = others.map(|member| async {
            let body = encode(&self.needed).into();
            let node = replica.node();
            let request = node.call(&member.peer, METHOD_DISK_USAGE, body, RPC_TIMEOUT);
            let reply = request.await.ok();
            let reply = reply.map(|bytes| decode::<Option<DiskUsage>>(&bytes).ok().flatten());
            (member.peer.id, reply)
        });
        let answers = futures::future::join_all(request).await;
        let replication_status = replica.node().replication_status().unwrap_or_default();
        let follows = |id| {
            replication_status
                .member(id)
                .is_some_and(|member| member.answers)
        };
        self.record(answers, follows)
    }

    /// Records the replies and returns each voter's effective usage. A voter that missed this poll but still replicates keeps its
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

/// The reason to reject user writes, if any. `own` is the leader's usage, and `others` that of the other voters. A voter that
/// does not answer counts as having space, because availability is Raft's concern, unless a majority then needs a voter that is
/// below its floor.
fn refusal(own: Option<&DiskUsage>, others: &[Option<DiskUsage>]) -> Option<Arc<str>> {
    let leader = own.filter(|own| own.is_below_reserve());
    let short: Vec<_> = leader
        .into_iter()
        .chain(
            others
                .iter()
                .flatten()
                .filter(|other| other.is_below_reserve()),
        )
        .collect();
    let voters = others.len() + 1;
    let full: Vec<_> = short
        .iter()
        .filter(|server| server.is_below_floor())
        .collect();
    let unreachable = others.iter().filter(|other| other.is_none()).count();
    let needs_full = !full.is_empty() && (voters - full.len() - unreachable) * 2 <= voters;
    let why = match (leader, (voters - short.len()) * 2 > voters) {
        (None, true) if needs_full => {
            let full: Vec<_> = full.iter().map(ToString::to_string).collect();
            format!(
                "{}, and is needed for a majority because {unreachable} of {voters} servers are unreachable",
                full.join("; ")
            )
        }
        (None, true) => return None,
        (Some(leader), true) => format!("{leader}, and it is the leader"),
        (_, false) => {
            let short: Vec<_> = short.iter().map(ToString::to_string).collect();
            let which = format!("{} of {voters} servers", voters - short.len());
            format!("only {which} have enough space: {}", short.join("; "))
        }
    };
    Some(
        format!(
            "not enough disk space for user writes: {why}. Reads still work. Free disk space, or keep less history \
             (--history-retention); deleting objects frees no space, because history keeps them"
        )
        .into(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::DiskReserve;
    use seams::DiskCapacity;

    fn usage(name: &str, free: u64) -> DiskUsage {
        let space = DiskCapacity {
            total: 1 << 30,
            free: free << 20,
        };
        DiskUsage::new(name, space, DiskReserve::Percent(5))
    }

    #[test]
    fn user_writes_need_space_on_the_leader_and_a_majority() {
        // Free MiB of the leader and the others, each with 1 GiB and a reserve of 51.2 MiB; then part of the refusal, or "" if
        // writes are accepted.
        let check = |leader: u64, others: &[Option<u64>], expected: &str| {
            let own = usage("server-1", leader);
            let others: Vec<_> = others
                .iter()
                .zip(2..)
                .map(|(free, number)| Some(usage(&format!("server-{number}"), (*free)?)))
                .collect();
            let refusal = refusal(Some(&own), &others);
            match (&refusal, expected) {
                (None, "") => {}
                (Some(why), part) if !part.is_empty() => assert!(why.contains(part), "{why}"),
                _ => panic!("{leader} {others:?}: {refusal:?}"),
            }
        };
        let leads = "server-1 has 50.0 MiB free of 1.0 GiB, below its reserve of 51.2 MiB, and it is the leader";
        check(100, &[], "");
        check(50, &[], "only 0 of 1 servers have enough space");
        check(52, &[Some(52), Some(52)], "");
        check(50, &[Some(100), Some(100)], leads);
        check(100, &[Some(50), Some(100)], "");
        check(100, &[None, None], "");
        check(100, &[None, Some(50)], "");
        check(100, &[None, Some(12), Some(100), Some(100)], "");
        check(
            100,
            &[None, Some(12)],
            "server-3 has 12.0 MiB free of 1.0 GiB, below its reserve of 51.2 MiB, and is needed for a majority because 1 of 3 servers are unreachable",
        );
        check(
            100,
            &[Some(50), Some(0)],
            "only 1 of 3 servers have enough space: server-2 has 50.0 MiB free of 1.0 GiB, below its reserve of 51.2 MiB; server-3 has 0 bytes free",
        );
        check(
            50,
            &[Some(50), Some(100)],
            "only 1 of 3 servers have enough space: server-1 has",
        );
        check(
            50,
            &[Some(50), Some(9), Some(100), Some(100), Some(100)],
            "only 3 of 6",
        );
        check(100, &[Some(50), Some(9), Some(100), Some(100)], "");
    }

    #[test]
    fn briefly_stalled_voter_keeps_its_last_usage() {
        let mut voters = Voters::default();
        let space = usage("server-2", 100);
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
