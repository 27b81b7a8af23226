//! A follower crashes during a write to its slow disk, and still has every entry that it acknowledged. If it acknowledges before the
//! sync, the durability invariant reports it.

use super::{Harness, NODE_GRACE_S, SEED, done, run_scenario};
use crate::cluster::SimCluster;
use crate::injected_bugs::InjectedBug;
use crate::invariants::Violation;
use crate::invariants::leaks::Incarnations;
use std::time::Duration;
use tokio::time::sleep;

const WRITE_LATENCY: Duration = Duration::from_millis(20);
/// Each round crashes the follower one millisecond later in the write.
const ROUNDS: u64 = 20;

/// Runs the rounds and returns the first durability violation.
async fn first_violation(bug: Option<InjectedBug>) -> Option<Violation> {
    let cluster = SimCluster::new(SEED, 3, bug, NODE_GRACE_S, Incarnations::default());
    let mut harness = Harness::from_cluster(cluster, 0).await;
    for round in 0..ROUNDS {
        let (leader, victim) = (harness.leader().unwrap(), harness.followers()[0]);
        let runtime = harness.cluster.servers[victim].runtime.clone();
        runtime.set_disk_latency(WRITE_LATENCY);
        done(harness.create(leader, &format!("map-{round}")).await);
        sleep(Duration::from_millis(round)).await;
        harness.cluster.crash(victim);
        runtime.set_disk_latency(Duration::ZERO);
        if harness.cluster.durability_violation.is_some() {
            return harness.cluster.durability_violation.take();
        }
        harness.cluster.start(victim).await.unwrap();
        sleep(Duration::from_secs(1)).await;
    }
    None
}

#[test]
fn acknowledged_entries_survive_unless_acknowledged_before_the_sync() {
    run_scenario(async { assert_eq!(first_violation(None).await, None) });
    run_scenario(async {
        let first_violation = first_violation(Some(InjectedBug::ToldEarly)).await.unwrap();
        assert_eq!(
            first_violation.invariant, "acknowledged entries are durable",
            "{first_violation}"
        );
    });
}
