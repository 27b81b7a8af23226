//! Integration tests of in-process clusters: elections, appends, crashes, catching up, leadership transfers and reads.

#![allow(clippy::unwrap_used, reason = "a test, helpers included")]

mod cluster;
mod interrupted_snapshot;
mod leadership_transfer;
mod log_retention;
mod membership;
mod recovery;
mod rollback;
mod snapshot;
mod step_down;

use std::assert_matches;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock, Mutex};
use std::time::Duration;
use tokio::time::Instant;

use async_trait::async_trait;
use bytes::Bytes;
use cluster::intercepted::{Interceptor, intercepted};
use cluster::{Cluster, POINTER, counted, eventually, peer, slow_elections};
use raft::{AppendError, ENTRY_BYTES_MAX, NodeConfig, Position, Role, TransferError};
use seams::{Network, NetworkError, Peer};
use snapshot::recorder;
use tokio::time::sleep;

fn payload(number: usize) -> Bytes {
    Bytes::from(format!("payload {number}"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_appends_are_batched_and_applied_identically() {
    let cluster = Cluster::start(3, slow_elections).await;
    let leader = cluster.node(cluster.leader().await).clone();
    let before = leader.log_statistics().wal_syncs;
    let mut writers = tokio::task::JoinSet::new();
    for number in 0..500 {
        let leader = leader.clone();
        writers.spawn(async move { leader.append(payload(number), None).await.unwrap() });
    }
    let mut positions = writers.join_all().await;
    positions.sort();
    positions.dedup();
    assert_eq!(positions.len(), 500, "each has a position of its own");
    let syncs = leader.log_statistics().wal_syncs - before;
    assert!(
        syncs < 250,
        "{syncs} syncs for 500 appends at once: they must be shared"
    );

    cluster.applied(positions[499].index).await;
    let all: Vec<_> = cluster
        .probes
        .values()
        .map(|probe| probe.payloads())
        .collect();
    assert_eq!(all[0].len(), 500);
    assert!(all.iter().all(|payloads| payloads == &all[0]));
}

/// Killing a process loses no unsynced data, so this counts syncs instead: a majority must sync between each append and its
/// acknowledgement.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_acknowledgement_follows_a_sync_on_a_majority() {
    let cluster = Cluster::start(3, slow_elections).await;
    let leader = cluster.node(cluster.leader().await).clone();
    let syncs = || {
        cluster
            .nodes
            .values()
            .map(|node| node.log_statistics().wal_syncs)
            .collect::<Vec<_>>()
    };
    for number in 0..50 {
        let before = syncs();
        leader.append(payload(number), None).await.unwrap();
        let after = syncs();
        let synced = before
            .iter()
            .zip(&after)
            .filter(|(before, after)| after > before)
            .count();
        assert!(synced >= 2, "append {number}: {before:?} then {after:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_dies_is_replaced_and_nothing_acknowledged_is_lost() {
    let mut cluster = Cluster::start(3, |_| {}).await;
    let mut acknowledged = Vec::new();
    for number in 0..20 {
        cluster.append(payload(number)).await;
        acknowledged.push(payload(number));
    }
    let first = cluster.leader().await;
    let term = cluster.node(first).status().term;
    cluster.kill(first);
    let died = Instant::now();
    let position = cluster.append(payload(20)).await;
    let gap = died.elapsed();
    acknowledged.push(payload(20));
    assert!(position.term > term);
    println!("write gap after the leader's death: {} ms", gap.as_millis());
    assert!(gap < Duration::from_secs(20), "{gap:?}");

    cluster.run(first, None).await.unwrap();
    let last = cluster.append(payload(21)).await;
    acknowledged.push(payload(21));
    cluster.applied(last.index).await;
    for (id, probe) in &cluster.probes {
        let mut payloads = probe.payloads();
        // A retried append can appear twice. The layer above deduplicates proposals.
        payloads.dedup();
        assert_eq!(payloads, acknowledged, "server {id}");
    }
}

#[tokio::test(start_paused = true)]
async fn acknowledged_entries_survive_a_crash_of_all_servers() {
    let mut cluster = Cluster::start(3, |_| {}).await;
    for number in 0..30 {
        cluster.append(payload(number)).await;
    }
    for id in 1..=3 {
        cluster.kill(id);
    }
    for id in 1..=3 {
        cluster
            .run(id, Some((1..=3).map(peer).collect()))
            .await
            .unwrap();
    }
    for node in cluster.nodes.values() {
        tokio::time::timeout(Duration::from_secs(30), node.recovered())
            .await
            .unwrap();
    }
    let want: Vec<_> = (0..30).map(payload).collect();
    for (id, probe) in &cluster.probes {
        assert_eq!(probe.payloads(), want, "server {id}");
    }
}

/// A start reads the whole log, so a clean stop purges it. A crash does not.
#[tokio::test(start_paused = true)]
async fn a_clean_stop_leaves_a_short_log() {
    let mut cluster = Cluster::start(3, |config| config.keep_bytes = 160_000).await;
    for number in 0..100 {
        cluster.append(vec![number; 2_000]).await;
    }
    let [stopped, killed] = [1, 2];
    cluster.node(stopped).stop().await.unwrap();
    for id in [stopped, killed] {
        cluster.kill(id);
        cluster.run(id, None).await.unwrap();
    }
    let last = cluster.append(payload(100)).await;
    cluster.applied(last.index).await;
    let purged = |id: u64| cluster.node(id).status().purged.map(|purged| purged.index);
    let left = last.index - purged(stopped).unwrap();
    assert!((5..15).contains(&left), "{left} entries of 2,000 bytes");
    assert_eq!(purged(killed), None);
    for id in [stopped, killed] {
        assert_eq!(
            cluster.probes[&id].payloads(),
            cluster.probes[&3].payloads(),
            "server {id}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn leadership_moves_on_request_and_on_a_clean_stop() {
    let mut cluster = Cluster::start(3, slow_elections).await;
    let first = cluster.leader().await;
    cluster.append(payload(0)).await;
    let second = (1..=3).find(|id| *id != first).unwrap();
    assert_eq!(
        cluster.node(second).transfer_leadership(None).await,
        Err(TransferError::NotLeader)
    );
    assert_eq!(
        cluster.node(first).transfer_leadership(Some(9)).await,
        Err(TransferError::NoOtherVoter)
    );
    let changes = || cluster.node(first).status().leader_changes;
    let before = changes();
    assert!(before >= 1, "its own election counts as a change");
    let began = Instant::now();
    assert_eq!(
        cluster.node(first).transfer_leadership(Some(second)).await,
        Ok(second)
    );
    println!("leadership transfer: {} ms", began.elapsed().as_millis());
    assert_eq!(cluster.leader().await, second);
    assert_eq!(changes(), before + 1);

    let stopping = cluster.node(second).clone();
    stopping.stop().await.unwrap();
    drop(stopping);
    cluster.kill(second);
    let third = cluster.leader().await;
    assert_ne!(third, second);
    cluster.append(payload(1)).await;
}

/// As for the last server when a whole cluster is stopped.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transfer_fails_and_stop_succeeds_without_followers() {
    let mut cluster = Cluster::start(3, |_| {}).await;
    let leads = cluster.leader().await;
    cluster.append(payload(0)).await;
    let others: Vec<_> = (1..=3).filter(|id| *id != leads).collect();
    others.iter().for_each(|id| cluster.kill(*id));
    let node = cluster.node(leads);
    assert_eq!(
        node.transfer_leadership(None).await,
        Err(TransferError::NoAnswer)
    );
    node.stop().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_read_on_any_server_sees_what_was_acknowledged() {
    let cluster = Cluster::start(3, |_| {}).await;
    for number in 0..20 {
        let position = cluster.append(payload(number)).await;
        for (id, node) in &cluster.nodes {
            let index = eventually(async || node.read_index().await.ok()).await;
            assert!(index >= position.index, "server {id}");
            assert!(
                cluster.probes[id].payloads().contains(&payload(number)),
                "server {id}"
            );
        }
    }
}

/// Delays the leader's confirmation rounds as much as the followers' requests, so that batching does not depend on the machine's load.
struct DelayAppends;

#[async_trait]
impl Interceptor for DelayAppends {
    async fn intercept(
        &self,
        _: &Peer,
        method: &'static str,
        _: usize,
    ) -> Result<(), NetworkError> {
        if matches!(method, "raft.append" | "raft.read-vote") {
            sleep(Duration::from_millis(10)).await;
        }
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn reads_that_wait_share_a_round() {
    const READS: usize = 1_000;
    /// Holds on any machine: a round takes at least two messages, and a thousand reads start within a few rounds.
    const ROUNDS_MAX: usize = 100;
    let (sent, wrap_network) = recorder();
    let wrap_network = move |network| intercepted(wrap_network(network), DelayAppends);
    let cluster = Cluster::start_with_network(3, |_| {}, wrap_network).await;
    let leader = cluster.leader().await;
    cluster.append(payload(0)).await;
    // A follower asks the leader, and the leader asks its followers, of which one is enough. The counts include ordinary heartbeats.
    for id in 1..=3 {
        let node = cluster.node(id);
        eventually(async || node.read_index().await.ok()).await;
        sent.lock().unwrap().clear();
        let reads = futures::future::join_all((0..READS).map(|_| node.read_index())).await;
        assert!(reads.iter().all(Result::is_ok));
        let asked = sent.lock().unwrap().clone();
        println!("server {id} of leader {leader}: {} messages", asked.len());
        let methods: &[&str] = if id == leader {
            &["raft.append", "raft.read-vote"]
        } else {
            &["raft.read-by"]
        };
        let rounds = asked.iter().filter(|(to, of, _)| {
            methods.contains(of)
                && *to != peer(id).name
                && (id == leader || *to == peer(leader).name)
        });
        let rounds = rounds.count();
        assert!(
            (1..=ROUNDS_MAX).contains(&rounds),
            "{READS} reads by server {id} were {rounds} rounds"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn the_leader_confirms_reads_with_one_follower_that_answers() {
    let (sent, wrap_network) = recorder();
    let cluster = Cluster::start_with_network(3, |_| {}, wrap_network).await;
    let leader = cluster.leader().await;
    let followers = Vec::from_iter((1..=3).filter(|id| *id != leader).map(|id| peer(id).name));
    for (lost, left) in [
        (&followers[0], &followers[1]),
        (&followers[1], &followers[0]),
    ] {
        cluster.hub.cut(left, false);
        sleep(Duration::from_secs(2)).await;
        cluster.hub.cut(lost, true);
        let position = cluster.append(payload(0)).await;
        assert!(cluster.node(leader).read_index().await.unwrap() >= position.index);
        sleep(Duration::from_secs(2)).await;
        sent.lock().unwrap().clear();
        for _ in 0..10 {
            cluster.node(leader).read_index().await.unwrap();
        }
        let sent = sent.lock().unwrap().clone();
        let asked = sent
            .iter()
            .filter(|(_, method, _)| *method == "raft.read-vote");
        assert_eq!(Vec::from_iter(asked.map(|(to, ..)| to)), [left; 10]);
    }
}

/// Lets only requests for read votes pass between the followers and the leader whose name is set.
struct OnlyReadVotes(Arc<std::sync::OnceLock<String>>, usize);

#[async_trait]
impl Interceptor for OnlyReadVotes {
    async fn intercept(
        &self,
        to: &Peer,
        method: &'static str,
        _: usize,
    ) -> Result<(), NetworkError> {
        let is_cut = self
            .0
            .get()
            .is_some_and(|leader| [&to.name, &peer(self.1 as u64).name].contains(&leader));
        if is_cut && method != "raft.read-vote" {
            return Err(NetworkError::Unreachable {
                peer: to.to_string(),
                reason: "cut".into(),
            });
        }
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn a_deposed_leader_gets_no_read_from_a_followers_later_vote() {
    let deposed = Arc::new(std::sync::OnceLock::new());
    let (shared, next_id) = (deposed.clone(), std::sync::atomic::AtomicUsize::new(1));
    let wrap_network = move |network| {
        intercepted(
            network,
            OnlyReadVotes(
                shared.clone(),
                next_id.fetch_add(1, std::sync::atomic::Ordering::Relaxed),
            ),
        )
    };
    let cluster = Cluster::start_with_network(3, |_| {}, wrap_network).await;
    cluster.append(payload(0)).await;
    let old = cluster.leader().await;
    deposed.set(peer(old).name).unwrap();
    let new =
        eventually(async || (1..=3).find(|id| *id != old && cluster.node(*id).status().leads()))
            .await;
    cluster.node(new).append(payload(1), None).await.unwrap();
    assert_matches!(
        cluster.node(old).read_index().await,
        Err(raft::ReadError::NoLeader(_))
    );
}

/// Loses the leader's requests for a follower's vote, by which it confirms its own reads.
struct LostVoteRequests;

#[async_trait]
impl Interceptor for LostVoteRequests {
    async fn intercept(
        &self,
        to: &Peer,
        method: &'static str,
        _: usize,
    ) -> Result<(), NetworkError> {
        if method == "raft.read-vote" {
            return Err(NetworkError::Unreachable {
                peer: to.to_string(),
                reason: "the request was lost".to_owned(),
            });
        }
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn read_falls_back_to_a_quorum_round() {
    type NetworkWrapper = fn(Arc<dyn Network>) -> Arc<dyn Network>;
    let lossy: NetworkWrapper = |network| intercepted(network, LostVoteRequests);
    let rows: [(u64, NetworkWrapper); 2] = [(3, lossy), (5, |network| network)];
    for (size, wrap_network) in rows {
        let cluster = Cluster::start_with_network(size, |_| {}, wrap_network).await;
        let position = cluster.append(payload(0)).await;
        for (id, node) in &cluster.nodes {
            let index = eventually(async || node.read_index().await.ok()).await;
            assert!(index >= position.index, "server {id} of {size}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_read_outlasts_an_election() {
    let mut cluster = Cluster::start(3, |_| {}).await;
    let position = cluster.append(payload(0)).await;
    cluster.applied(position.index).await;
    let leader = cluster.leader().await;
    cluster.kill(leader);
    for (id, node) in &cluster.nodes {
        let began = Instant::now();
        match node.read_index().await {
            Ok(index) => assert!(index >= position.index, "server {id}"),
            // Allowed only if the disk is so slow that no leader was elected before the deadline.
            Err(error) => assert!(
                began.elapsed() >= Duration::from_secs(5),
                "server {id}: {error} after {:?}",
                began.elapsed()
            ),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn partitioned_follower_serves_no_reads_and_causes_no_election() {
    let cluster = Cluster::start(3, |_| {}).await;
    let leader = cluster.leader().await;
    let term = cluster.node(leader).status().term;
    let alone = (1..=3).find(|id| *id != leader).unwrap();
    cluster.hub.cut(&peer(alone).name, true);
    cluster.append(payload(0)).await;
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert!(cluster.node(alone).read_index().await.is_err());
    cluster.hub.cut(&peer(alone).name, false);
    let position = cluster.append(payload(1)).await;
    cluster.applied(position.index).await;
    // With pre-vote its term has not grown, so the leader stayed.
    assert_eq!(cluster.node(leader).status().term, term);
    assert_eq!(cluster.leader().await, leader);
}

#[tokio::test(start_paused = true)]
async fn invalid_appends_are_refused() {
    let cluster = Cluster::start(3, slow_elections).await;
    let leader = cluster.leader().await;
    let follower = cluster.node((1..=3).find(|id| *id != leader).unwrap());
    let node = cluster.node(leader);
    let term = node.status().term;
    // The leader's majority may not include this follower yet.
    eventually(async || follower.status().leader).await;
    match follower.append(payload(0), None).await {
        Err(AppendError::NotLeader {
            leader: Some(named),
        }) => assert_eq!(named, peer(leader)),
        other => panic!("{other:?}"),
    }
    assert_eq!(
        node.append(payload(0), Some(term + 1)).await,
        Err(AppendError::TermChanged {
            asked: term + 1,
            term
        })
    );
    let bytes = ENTRY_BYTES_MAX + 1;
    assert_eq!(
        node.append(Bytes::from(vec![0; bytes]), None).await,
        Err(AppendError::TooLarge { bytes })
    );
    let position = node
        .append(Bytes::from(vec![7; ENTRY_BYTES_MAX]), Some(term))
        .await
        .unwrap();
    cluster.applied(position.index).await;
    assert_eq!(
        cluster.probes[&follower.id()].payloads(),
        [vec![7; ENTRY_BYTES_MAX]]
    );
}

#[tokio::test(start_paused = true)]
async fn a_machine_that_can_not_apply_stops_its_node() {
    let cluster = Cluster::start(3, |_| {}).await;
    let leader = cluster.leader().await;
    let failing = (1..=3).find(|id| *id != leader).unwrap();
    *cluster.probes[&failing].fail.lock().unwrap() = true;
    cluster.append(payload(0)).await;
    let mut watch = cluster.node(failing).watch();
    let failed = watch.wait_for(|status| status.failed.is_some());
    let status = tokio::time::timeout(Duration::from_secs(10), failed)
        .await
        .unwrap()
        .unwrap()
        .clone();
    assert!(status.failed.unwrap().contains("injected failure"));
    cluster.append(payload(1)).await;
}

#[tokio::test(start_paused = true)]
async fn clock_is_monotonic_across_leaders() {
    let cluster = Cluster::start(3, slow_elections).await;
    let mut before = 0;
    for _ in 0..3 {
        let leader = cluster.leader().await;
        let now = eventually(async || cluster.node(leader).clock_ms()).await;
        assert!(now >= before, "{now} after {before}");
        before = now;
        for node in cluster.nodes.values() {
            assert!(node.id() == leader || node.clock_ms().is_none());
            assert!(node.clock_estimate_ms().abs_diff(now) < 5_000);
        }
        cluster
            .node(leader)
            .transfer_leadership(None)
            .await
            .unwrap();
    }
}
