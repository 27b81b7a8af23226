//! After a failed leadership transfer the old leader soon leads again.

use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use raft::TransferError;
use seams::{NetworkError, Peer};
use tokio::time::timeout;

use crate::cluster::screened::{Screen, screened};
use crate::cluster::{Cluster, peer};
use crate::payload;

/// A generous bound. A transfer is abandoned after two seconds, and an election takes less than one, or several rounds on a slow disk.
const GOES_ON_WITHIN: Duration = Duration::from_secs(20);

/// Kills one follower of three servers. Returns the leader and the other follower.
async fn two_of_three(cluster: &mut Cluster) -> (u64, u64) {
    let leader = cluster.leader().await;
    let [other, dead] = [1, 2].map(|next| 1 + (leader - 1 + next) % 3);
    // Waits for replication, because the response to an append in flight would tell the leader of a later term.
    let position = cluster.append(payload(0)).await;
    cluster.applied(position.index).await;
    cluster.kill(dead);
    (leader, other)
}

async fn goes_on(cluster: &Cluster) {
    let since = Instant::now();
    cluster.append(payload(1)).await;
    let gap = since.elapsed();
    println!("write gap after the hand-over: {} ms", gap.as_millis());
    assert!(gap < GOES_ON_WITHIN, "{gap:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_goes_on_where_only_one_that_stands_aside_is_left() {
    let mut cluster = Cluster::start(3, |_| {}).await;
    let (leader, stepped_down) = two_of_three(&mut cluster).await;
    cluster.node(stepped_down).step_down();
    let term = cluster.node(leader).status().term;
    for to in [Some(stepped_down), None] {
        let moved = cluster.node(leader).transfer_leadership(to).await;
        assert_eq!(moved, Err(TransferError::NotElectable), "{to:?}");
        goes_on(&cluster).await;
    }
    assert_eq!(cluster.node(leader).status().term, term);
}

/// Drops all vote requests to one server, once its name is set.
struct Unasked(Arc<OnceLock<String>>);

#[async_trait]
impl Screen for Unasked {
    async fn pass(&self, to: &Peer, method: &'static str, _: usize) -> Result<(), NetworkError> {
        if ["raft.vote", "raft.pre-vote"].contains(&method) && self.0.get() == Some(&to.name) {
            return Err(NetworkError::Unreachable {
                peer: to.to_string(),
                reason: "as the test wants".to_owned(),
            });
        }
        Ok(())
    }
}

/// The target accepts the transfer, but cannot win. In the second case the caller is cancelled meanwhile.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_nobody_replaces_is_elected_again() {
    for patience in [Duration::from_secs(30), Duration::from_millis(500)] {
        let who = Arc::<OnceLock<String>>::default();
        let unasked = who.clone();
        let between = move |inner| screened(inner, Unasked(unasked.clone()));
        let mut cluster = Cluster::start_between(3, |_| {}, between).await;
        let (leader, other) = two_of_three(&mut cluster).await;
        let term = cluster.node(leader).status().term;
        who.set(peer(leader).name).unwrap();
        let moved = cluster.node(leader).transfer_leadership(Some(other));
        // `None` if the caller stopped waiting.
        let moved = timeout(patience, moved).await.ok();
        assert!(
            matches!(moved, None | Some(Err(TransferError::TimedOut))),
            "{moved:?}"
        );
        goes_on(&cluster).await;
        let status = cluster.node(leader).status();
        assert!(status.leads() && status.term > term, "{status:?}");
    }
}
