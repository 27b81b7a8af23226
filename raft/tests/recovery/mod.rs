//! Recovery from one server's disk, and what happens to the other old members.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft::{DiskIdentity, Machine, Position};
use tokio::time::sleep;

use crate::cluster::{Cluster, TestMachine, eventually, peer, slow_elections};
use crate::payload;

/// A part of the refusal that a former member gets.
const RECOVERED: &str = "it was recovered from one server's disk";

/// Recovers a stopped server as a single-member cluster, and appends the payloads. Returns its new identity and the membership entry's
/// position.
async fn recover(cluster: &Cluster, id: u64, payloads: Vec<Bytes>) -> (DiskIdentity, Position) {
    let folder = cluster.folders[&id].path();
    let directory = eventually(async || raft_storage::FileDirectory::open(folder).ok()).await;
    let directory: Arc<dyn seams::Directory> = Arc::new(directory);
    let applied = TestMachine::open(directory.clone(), Default::default())
        .applied()
        .unwrap();
    let offline = raft::Offline::open(directory.clone()).unwrap();
    assert_eq!(offline.members(&applied).unwrap().len(), 3);
    let at = offline.recovery_position(&applied);
    let identity = offline.recover(&applied, payloads, &seams::SystemEntropy);
    (identity.unwrap(), at)
}

#[tokio::test(start_paused = true)]
async fn recovery_from_one_disk_creates_a_new_cluster() {
    let mut cluster = Cluster::start(3, slow_elections).await;
    for number in 0..20 {
        let position = cluster.append(payload(number)).await;
        cluster.applied(position.index).await;
    }
    let (kept, other) = (1, 2);
    for id in 1..=3 {
        cluster.kill(id);
    }
    let payloads = vec![payload(100), payload(101)];
    let (identity, at) = recover(&cluster, kept, payloads).await;
    assert!(
        identity.cluster.starts_with("test/recovered-"),
        "{identity:?}"
    );

    // The server leads alone, and has every acknowledged entry.
    cluster
        .run(kept, Some((1..=3).map(peer).collect()))
        .await
        .unwrap();
    let position = cluster.append(payload(20)).await;
    assert!(position.index > at.index + 2, "{position:?}, {at:?}");
    let all: Vec<Bytes> = (0..20).chain([100, 101, 20]).map(payload).collect();
    assert_eq!(cluster.probes[&kept].payloads(), all);
    assert_eq!(cluster.node(kept).status().members.len(), 1);

    // A former member is refused, and reports why.
    cluster
        .run(other, Some((1..=3).map(peer).collect()))
        .await
        .unwrap();
    let failed = eventually(async || cluster.node(other).status().failed).await;
    assert!(failed.contains(RECOVERED), "{failed}");

    // A server with a new id can join.
    cluster.kill(other);
    let name = cluster.node(kept).cluster().to_owned();
    cluster.run_in(4, &name, None).await.unwrap();
    cluster.node(kept).add_learner(&peer(4)).await.unwrap();
    eventually(async || cluster.node(kept).promote_member(4).await.ok()).await;
    let position = cluster.append(payload(21)).await;
    cluster.applied(position.index).await;
    assert_eq!(cluster.probes[&4].payloads().len(), 24);
}

/// The recovered server refuses the other two, but they keep their quorum through restarts and leader changes.
#[tokio::test(start_paused = true)]
async fn majority_survives_a_mistaken_recovery() {
    let mut cluster = Cluster::start(3, |_| {}).await;
    let first = cluster.append(payload(0)).await;
    cluster.applied(first.index).await;
    let leader = cluster.leader().await;
    let mistaken = (1..=3).find(|id| *id != leader).unwrap();
    cluster.kill(mistaken);
    recover(&cluster, mistaken, Vec::new()).await;
    cluster.run(mistaken, None).await.unwrap();
    // From here on, `cluster` has only the other two.
    let recovered = cluster.nodes.remove(&mistaken).unwrap();
    eventually(async || recovered.status().leads().then_some(())).await;
    let others: Vec<u64> = cluster.nodes.keys().copied().collect();

    let mut written = 1;
    for again in [others[0], others[1]] {
        cluster.kill(again);
        cluster.run(again, None).await.unwrap();
        eventually(async || {
            let leader = cluster.leader().await;
            cluster.node(leader).transfer_leadership(None).await.ok()
        })
        .await;
        let last = cluster.append(payload(written)).await;
        written += 1;
        cluster.applied(last.index).await;
    }
    // Longer than a refused server waits for a leader.
    sleep(Duration::from_secs(7)).await;
    for id in &others {
        assert_eq!(cluster.node(*id).status().failed, None, "server {id}");
    }

    // Both restart together, with no leader, like a lost majority that returns after the recovery.
    others.iter().for_each(|id| cluster.kill(*id));
    for id in &others {
        cluster.run(*id, None).await.unwrap();
    }
    for id in &others {
        let failed = eventually(async || cluster.node(*id).status().failed).await;
        assert!(failed.contains(RECOVERED), "{failed}");
        assert!(failed.contains("stop the recovered server"), "{failed}");
        assert!(!cluster.node(*id).status().leads());
    }
    // Following the error's advice restores the cluster.
    drop(recovered);
    cluster.kill(mistaken);
    others.iter().for_each(|id| cluster.kill(*id));
    for id in &others {
        cluster.run(*id, None).await.unwrap();
    }
    let last = cluster.append(payload(written)).await;
    cluster.applied(last.index).await;
    let all: Vec<Bytes> = (0..=written).map(payload).collect();
    for id in &others {
        let mut payloads = cluster.probes[id].payloads();
        // A retried append can appear twice.
        payloads.dedup();
        assert_eq!(payloads, all, "server {id}");
    }
}

/// Two initial members lose their disks while the third is down, and bootstrap a new cluster because no peer knows their old disks. The
/// third refuses them when it returns, and the advice in that refusal restores its data.
#[tokio::test(start_paused = true)]
async fn rebootstrapped_cluster_stops_when_an_original_member_returns() {
    let mut cluster = Cluster::start(3, |_| {}).await;
    let first = cluster.append(payload(0)).await;
    // A follower learns the other follower's disk id from an append that the leader sends after both have responded.
    eventually(async || {
        let status = cluster.node(cluster.leader().await).replication_status()?;
        let mut members = status.members.iter();
        members
            .all(|member| member.matched >= Some(first.index))
            .then_some(())
    })
    .await;
    let second = cluster.append(payload(3)).await;
    cluster.applied(second.index).await;
    let (kept, wiped) = (3, [1, 2]);
    for id in 1..=3 {
        cluster.kill(id);
    }
    let members = || Some((1..=3).map(peer).collect());
    for id in wiped {
        cluster.folders.remove(&id);
        cluster.run(id, members()).await.unwrap();
    }
    cluster.append(payload(1)).await;
    cluster.run(kept, members()).await.unwrap();
    for _ in wiped {
        // The leader fails first, and then the other server, when it campaigns.
        let (id, failed) = eventually(async || {
            let mut nodes = cluster.nodes.iter();
            nodes.find_map(|(id, node)| Some((*id, node.status().failed?)))
        })
        .await;
        assert!(wiped.contains(&id), "server {id}: {failed}");
        let begin =
            "first run 'reckon server --recover-from-disk' on a server that still has its disk";
        assert!(failed.contains(begin), "{failed}");
        cluster.kill(id);
    }
    cluster.kill(kept);
    recover(&cluster, kept, Vec::new()).await;
    cluster.run(kept, None).await.unwrap();
    cluster.append(payload(2)).await;
    assert_eq!(cluster.probes[&kept].payloads(), [0, 3, 2].map(payload));
}
