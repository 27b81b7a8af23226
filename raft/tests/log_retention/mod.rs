//! A follower that was down catches up from the log, as long as the leader retains it.

use raft::NodeConfig;

use crate::cluster::{Cluster, eventually, slow_elections};
use crate::payload;
use crate::snapshot::{count_calls, recorder};

/// Appends entries of 10,000 bytes, and waits until `server` has purged its log. Returns the last index.
async fn append_until_purged(cluster: &Cluster, entries: u64, server: u64) -> u64 {
    let mut last = 0;
    for number in 0..entries {
        last = cluster.append(vec![number as u8; 10_000]).await.index;
    }
    wait_for_purge(cluster, last, server).await;
    last
}

/// Waits for a purge close to `last`. Seven entries trigger a snapshot, and ten are kept before it.
async fn wait_for_purge(cluster: &Cluster, last: u64, server: u64) {
    eventually(async || {
        let purged = cluster.node(server).status().purged?;
        (purged.index + 30 > last).then_some(())
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn follower_needs_a_snapshot_only_beyond_the_retention_limit() {
    let configure = |config: &mut NodeConfig| {
        slow_elections(config);
        config.snapshot_log_bytes = 64 << 10;
        config.keep_entries = 10;
        config.keep_lagging_bytes = 1 << 20;
    };
    let (sent, wrap_network) = recorder();
    let mut cluster = Cluster::start_with_network(3, configure, wrap_network).await;
    let leader = cluster.leader().await;
    let [down, other] = [1, 2].map(|next| 1 + (leader - 1 + next) % 3);
    let first = cluster.append(payload(0)).await;
    cluster.applied(first.index).await;

    cluster.kill(down);
    let last = append_until_purged(&cluster, 50, other).await;
    // Without retention, the leader would purge after this snapshot too.
    eventually(async || {
        let snapshot = cluster.node(leader).status().snapshot?;
        (snapshot.index + 20 > last).then_some(())
    })
    .await;
    cluster.run(down, None).await.unwrap();
    cluster.applied(last).await;
    assert_eq!(count_calls(&sent, "raft.snapshot-begin", 0), 0);
    // No follower needs the entries any more.
    wait_for_purge(&cluster, last, leader).await;

    // A follower that may never return does not pin the log indefinitely.
    cluster.kill(down);
    let last = append_until_purged(&cluster, 150, leader).await;
    cluster.run(down, None).await.unwrap();
    cluster.applied(last).await;
    assert!(count_calls(&sent, "raft.snapshot-begin", 0) >= 1);
    assert_eq!(
        cluster.probes[&down].payloads(),
        cluster.probes[&leader].payloads()
    );
}
