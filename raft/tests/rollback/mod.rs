//! A member whose disk went back in time.

use raft::NodeConfig;
use std::process::Command;
use std::time::Duration;

use tokio::time::sleep;

use crate::cluster::{Cluster, eventually, peer};

#[tokio::test(start_paused = true)]
async fn the_mark_survives_a_restart_and_only_a_candidate_with_the_entries_wins() {
    let mut cluster = Cluster::start(3, |_| {}).await;
    cluster
        .nodes
        .values()
        .for_each(raft::Node::store_acknowledgements);
    cluster.applied(cluster.append("early").await.index).await;
    sleep(Duration::from_secs(3)).await;
    let leader = cluster.leader().await;
    let (absent, victim) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    let image = tempfile::tempdir().unwrap();
    let mut copy = Command::new("cp");
    copy.arg("-aT")
        .args([cluster.folders[&victim].path(), image.path()]);
    // The copy fails if the log renames its spare segment meanwhile.
    eventually(async || copy.status().unwrap().success().then_some(())).await;
    cluster.kill(absent);
    let acknowledged = cluster.append("late").await;
    sleep(Duration::from_secs(1)).await;

    // The witness answers, but does not lead.
    cluster.kill(victim);
    cluster.kill(leader);
    cluster.configure = |config| config.holds_elections = true;
    cluster.run(leader, None).await.unwrap();
    cluster.configure = |_| {};
    cluster.folders.insert(victim, image.into());
    cluster.run(victim, None).await.unwrap();
    assert_eq!(
        eventually(async || cluster.node(victim).rollback())
            .await
            .acknowledged,
        acknowledged
    );
    sleep(Duration::from_secs(1)).await;

    cluster.kill(leader);
    cluster.kill(victim);
    for id in [victim, absent] {
        cluster.run(id, None).await.unwrap();
    }
    sleep(Duration::from_secs(10)).await;
    assert!(cluster.nodes.values().all(|it| !it.status().leads()));
    assert!(cluster.node(victim).has_stale_files());

    cluster.kill(absent);
    cluster.run(leader, None).await.unwrap();
    cluster.applied(acknowledged.index).await;
    assert_eq!(
        cluster.node(victim).term_and_leader().map(|it| it.1),
        Some(peer(leader))
    );
}

fn purge_at_once(config: &mut NodeConfig) {
    config.snapshot_log_bytes = 1;
    config.keep_entries = 0;
    config.keep_lagging_bytes = 0;
}

/// Server 3 is down while the others have `elections` leaders and purge their logs. Returns whether it catches up afterwards.
async fn catches_up_after(elections: usize, configure: fn(&mut NodeConfig)) -> bool {
    let mut cluster = Cluster::start(3, configure).await;
    cluster.applied(cluster.append("early").await.index).await;
    sleep(Duration::from_secs(1)).await;
    cluster.kill(3);
    for election in 0..elections {
        let leader = cluster.node(cluster.leader().await);
        leader
            .transfer_leadership(Some(3 - leader.id()))
            .await
            .unwrap();
        cluster.applied(cluster.append("late").await.index).await;
        // A purge needs this time.
        if election + 6 >= elections {
            sleep(Duration::from_secs(3)).await;
        }
    }
    // The lineage of the purged entries must come from the disk.
    for id in [1, 2] {
        assert!(cluster.node(id).status().purged.is_some());
        cluster.kill(id);
        cluster.run(id, None).await.unwrap();
    }
    cluster.run(3, None).await.unwrap();
    let last = cluster.append("last").await;
    sleep(Duration::from_secs(15)).await;
    let has_caught_up = cluster.node(3).status().applied >= Some(last);
    let peers = cluster.node(3).peers();
    assert!(
        peers.iter().all(|it| it.lacks_proof != has_caught_up),
        "{peers:?}"
    );

    if has_caught_up {
        cluster.kill(2);
    }
    cluster.append("a majority goes on").await;
    has_caught_up
}

#[tokio::test(start_paused = true)]
async fn a_server_that_has_missed_hundreds_of_leaders_catches_up() {
    assert!(catches_up_after(530, purge_at_once).await);
}

#[tokio::test(start_paused = true)]
async fn only_a_server_whose_term_is_forgotten_is_held_back() {
    let forget = |config: &mut NodeConfig| {
        purge_at_once(config);
        config.keep_terms = 3;
    };
    assert!(catches_up_after(1, forget).await);
    assert!(!catches_up_after(6, forget).await);
}
