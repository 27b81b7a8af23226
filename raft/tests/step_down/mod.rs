//! A server that has stepped down is not elected, unless only it has the whole log.

use raft::TransferError;

use crate::cluster::{Cluster, eventually, peer};
use crate::payload;

/// Makes one follower step down. Returns the leader, that follower and the third server.
async fn with_one_stepped_down(cluster: &Cluster) -> [u64; 3] {
    let first = cluster.leader().await;
    let [stepped_down, third] = [1, 2].map(|next| 1 + (first - 1 + next) % 3);
    // The third server could not be elected with a shorter log than the one that steps down.
    let position = cluster.append(payload(0)).await;
    cluster.applied(position.index).await;
    cluster.node(stepped_down).step_down();
    [first, stepped_down, third]
}

#[tokio::test(start_paused = true)]
async fn stepped_down_server_refuses_transfers_and_does_not_campaign() {
    let mut cluster = Cluster::start(3, |_| {}).await;
    let [first, stepped_down, third] = with_one_stepped_down(&cluster).await;
    let moved = cluster
        .node(first)
        .transfer_leadership(Some(stepped_down))
        .await;
    assert_eq!(moved, Err(TransferError::NotElectable));
    // Without the old leader, a majority needs the stepped-down server's vote, and only the third server can win.
    cluster.kill(first);
    assert_eq!(cluster.leader().await, third);
    let position = cluster.append(payload(1)).await;
    cluster.applied(position.index).await;
    let metrics = cluster.node(third).metrics();
    assert!(metrics.log_syncs.count > 0 && metrics.applies.count > 0);
    let offset_ms = metrics.clock_offset_ms.unwrap();
    assert!(offset_ms.abs() < 1_000, "{offset_ms}");
}

#[tokio::test(start_paused = true)]
async fn stepped_down_server_replicates_entries_that_only_it_has() {
    let mut cluster = Cluster::start(3, |_| {}).await;
    let [first, stepped_down, third] = with_one_stepped_down(&cluster).await;
    cluster.hub.cut(&peer(third).name, true);
    cluster.append(payload(1)).await;
    cluster.kill(first);
    cluster.hub.cut(&peer(third).name, false);
    // Transfers leadership away, as the layer above does.
    let leads = eventually(async || {
        let _ = cluster.node(stepped_down).transfer_leadership(None).await;
        cluster.node(third).status().leads().then_some(third)
    });
    leads.await;
    let position = cluster.append(payload(2)).await;
    cluster.applied(position.index).await;
    for (id, probe) in &cluster.probes {
        let all = [0, 1, 2].map(payload);
        assert_eq!(probe.payloads(), all, "server {id}");
    }
}

/// Server 1 has the first time slot, so it would win if it campaigned.
#[tokio::test(start_paused = true)]
async fn server_started_stepped_down_never_wins_the_first_election() {
    let mut cluster = Cluster::start(3, |_| {}).await;
    cluster.leader().await;
    cluster.configure = |config| config.stepped_down = config.id == 1;
    for _ in 0..3 {
        (1..=3).for_each(|id| cluster.kill(id));
        for id in 1..=3 {
            cluster.run(id, None).await.unwrap();
        }
        let mut stepped_down = cluster.node(1).watch();
        tokio::select! {
            biased;
            _ = stepped_down.wait_for(raft::Status::leads) => panic!("the stepped-down server became the leader"),
            _ = cluster.leader() => {}
        }
    }
}
