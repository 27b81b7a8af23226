//! A follower that was down catches up from the log, as long as the leader retains it.

use raft::NodeConfig;

use crate::cluster::{Cluster, calm, eventually};
use crate::payload;
use crate::snapshot::{tapped, times};

/// Appends entries of 10,000 bytes, and waits until `server` has purged its log. Returns the last index.
async fn cut_off_behind(cluster: &Cluster, entries: u64, server: u64) -> u64 {
    let mut last = 0;
    for number in 0..entries {
        last = cluster.append(vec![number as u8; 10_000]).await.index;
    }
    is_cut_off(cluster, last, server).await;
    last
}

/// Waits for a purge close to `last`. Seven entries trigger a snapshot, and ten are kept before it.
async fn is_cut_off(cluster: &Cluster, last: u64, server: u64) {
    eventually(async || {
        let purged = cluster.node(server).status().purged?;
        (purged.index + 30 > last).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_was_away_is_sent_a_snapshot_only_where_it_lacks_much() {
    let configure = |config: &mut NodeConfig| {
        calm(config);
        config.snapshot_log_bytes = 64 << 10;
        config.keep_entries = 10;
        config.keep_away_bytes = 1 << 20;
    };
    let (sent, between) = tapped();
    let mut cluster = Cluster::start_between(3, configure, between).await;
    let leader = cluster.leader().await;
    let [away, other] = [1, 2].map(|next| 1 + (leader - 1 + next) % 3);
    let first = cluster.append(payload(0)).await;
    cluster.applied(first.index).await;

    cluster.kill(away);
    let last = cut_off_behind(&cluster, 50, other).await;
    // Without retention, the leader would purge after this snapshot too.
    eventually(async || {
        let snapshot = cluster.node(leader).status().snapshot?;
        (snapshot.index + 20 > last).then_some(())
    })
    .await;
    cluster.run(away, None).await.unwrap();
    cluster.applied(last).await;
    assert_eq!(times(&sent, "raft.snapshot-begin", 0), 0);
    // No follower needs the entries any more.
    is_cut_off(&cluster, last, leader).await;

    // A follower that may never return does not pin the log indefinitely.
    cluster.kill(away);
    let last = cut_off_behind(&cluster, 150, leader).await;
    cluster.run(away, None).await.unwrap();
    cluster.applied(last).await;
    assert!(times(&sent, "raft.snapshot-begin", 0) >= 1);
    assert_eq!(
        cluster.seen[&away].payloads(),
        cluster.seen[&leader].payloads()
    );
}
