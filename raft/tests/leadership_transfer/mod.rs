//! A leadership transfer is not disturbed, and after a failed one the old leader soon leads again.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::time::Instant;

use async_trait::async_trait;
use raft::TransferError;
use seams::{NetworkError, Peer};
use tokio::time::timeout;

use crate::cluster::intercepted::{Interceptor, intercepted};
use crate::cluster::{Cluster, peer, slow_elections};
use crate::payload;

/// A generous bound. A transfer is abandoned after two seconds, and an election takes less than one, or several rounds on a slow disk.
const RESUME_TIMEOUT: Duration = Duration::from_secs(20);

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

async fn assert_writes_resume(cluster: &Cluster) {
    let since = Instant::now();
    cluster.append(payload(1)).await;
    let gap = since.elapsed();
    println!("write gap after the transfer: {} ms", gap.as_millis());
    assert!(gap < RESUME_TIMEOUT, "{gap:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_stays_if_the_only_follower_has_stepped_down() {
    let mut cluster = Cluster::start(3, |_| {}).await;
    let (leader, stepped_down) = two_of_three(&mut cluster).await;
    cluster.node(stepped_down).step_down();
    let term = cluster.node(leader).status().term;
    for to in [Some(stepped_down), None] {
        let moved = cluster.node(leader).transfer_leadership(to).await;
        assert_eq!(moved, Err(TransferError::NotElectable), "{to:?}");
        assert_writes_resume(&cluster).await;
    }
    assert_eq!(cluster.node(leader).status().term, term);
}

/// Drops all vote requests to one server, once its name is set.
struct DropVoteRequests(Arc<OnceLock<String>>);

#[async_trait]
impl Interceptor for DropVoteRequests {
    async fn intercept(
        &self,
        to: &Peer,
        method: &'static str,
        _: usize,
    ) -> Result<(), NetworkError> {
        if ["raft.vote", "raft.pre-vote"].contains(&method) && self.0.get() == Some(&to.name) {
            return Err(NetworkError::Unreachable {
                peer: to.to_string(),
                reason: "injected failure".to_owned(),
            });
        }
        Ok(())
    }
}

/// The target accepts the transfer, but cannot win. In the second case the caller is cancelled meanwhile.
#[tokio::test(start_paused = true)]
async fn leader_is_reelected_after_a_failed_transfer() {
    for caller_timeout in [Duration::from_secs(30), Duration::from_millis(500)] {
        let target_name = Arc::<OnceLock<String>>::default();
        let target = target_name.clone();
        let wrap_network = move |inner| intercepted(inner, DropVoteRequests(target.clone()));
        let mut cluster = Cluster::start_with_network(3, |_| {}, wrap_network).await;
        let (leader, other) = two_of_three(&mut cluster).await;
        let term = cluster.node(leader).status().term;
        target_name.set(peer(leader).name).unwrap();
        let moved = cluster.node(leader).transfer_leadership(Some(other));
        // `None` if the caller stopped waiting.
        let moved = timeout(caller_timeout, moved).await.ok();
        assert!(
            matches!(moved, None | Some(Err(TransferError::TimedOut))),
            "{moved:?}"
        );
        assert_writes_resume(&cluster).await;
        let status = cluster.node(leader).status();
        assert!(status.leads() && status.term > term, "{status:?}");
    }
}

/// Once it is on, the others learn of a new leader only after each has had a turn of the first election.
struct SlowAppends(Arc<AtomicBool>);

#[async_trait]
impl Interceptor for SlowAppends {
    async fn intercept(
        &self,
        _: &Peer,
        method: &'static str,
        _: usize,
    ) -> Result<(), NetworkError> {
        if method == "raft.append" && self.0.load(Ordering::SeqCst) {
            tokio::time::sleep(Duration::from_millis(300)).await;
        }
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn a_transfer_just_after_the_start_reaches_its_target() {
    let is_slow = Arc::<AtomicBool>::default();
    let switch = is_slow.clone();
    let wrap_network = move |inner| intercepted(inner, SlowAppends(switch.clone()));
    let mut cluster = Cluster::start_with_network(3, |_| {}, wrap_network).await;
    cluster
        .applied(cluster.append(payload(0)).await.index)
        .await;
    // Only a server that starts with a membership campaigns at once.
    (1..=3).for_each(|id| cluster.kill(id));
    cluster.configure = slow_elections;
    for id in 1..=3 {
        cluster.run(id, None).await.unwrap();
    }
    cluster
        .applied(cluster.append(payload(0)).await.index)
        .await;
    let leader = cluster.leader().await;
    let (node, target) = (cluster.node(leader), leader % 3 + 1);
    let term = node.status().term;
    is_slow.store(true, Ordering::SeqCst);
    let restore = async {
        tokio::time::sleep(Duration::from_millis(300)).await;
        is_slow.store(false, Ordering::SeqCst);
    };
    let (moved, ()) = tokio::join!(node.transfer_leadership(Some(target)), restore);
    assert_eq!(moved, Ok(target));
    assert_eq!(
        raft::term_number(node.status().term),
        raft::term_number(term) + 1
    );
}

#[tokio::test(start_paused = true)]
async fn a_membership_change_waits_for_the_new_leaders_first_commit() {
    let is_slow = Arc::<AtomicBool>::default();
    let switch = is_slow.clone();
    let wrap_network = move |inner| intercepted(inner, SlowAppends(switch.clone()));
    let cluster = Cluster::start_with_network(3, slow_elections, wrap_network).await;
    let position = cluster.append(payload(0)).await;
    cluster.applied(position.index).await;
    let leader = cluster.leader().await;
    let target = cluster.node(leader % 3 + 1);
    is_slow.store(true, Ordering::SeqCst);
    let change = async {
        target.watch().wait_for(|it| it.leads()).await.unwrap();
        target.add_learner(&peer(4)).await
    };
    let transfer = cluster.node(leader).transfer_leadership(Some(target.id()));
    assert_eq!(tokio::join!(transfer, change), (Ok(target.id()), Ok(())));
}
