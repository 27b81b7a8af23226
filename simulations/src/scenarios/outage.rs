//! All servers lose power right after acknowledging writes, and the writes survive. With disks that skip syncs some are lost, and the
//! invariant for acknowledged writes reports it.

use super::{Harness, NODE_GRACE_S, done, run_scenario};
use crate::cluster::SimCluster;
use crate::fakes::DiskFaults;
use crate::history::HistoryChecker;
use crate::invariants::acknowledged::Write;
use crate::invariants::leaks::Incarnations;
use crate::invariants::{Violation, panics};
use crate::workload::ClientLog;
use eventstore::Key;

/// With each seed, the disks keep different prefixes of their unsynced writes.
const SEEDS: std::ops::Range<u64> = 1..6;
const WRITES: u64 = 50;

/// Crashes all servers after some writes, restarts them, and checks the history.
async fn after_an_outage(seed: u64, skips_sync: bool) -> Result<(), Violation> {
    let cluster = SimCluster::new(seed, 3, None, NODE_GRACE_S, Incarnations::default());
    let mut harness = Harness::from_cluster(cluster, 0).await;
    for server in &harness.cluster.servers {
        server.disks.set_faults(DiskFaults {
            skips_sync,
            ..DiskFaults::default()
        });
    }
    let client_log = ClientLog::default();
    for number in 0..WRITES {
        let name = format!("map-{number}");
        let created = done(harness.create(number as usize % 3, &name).await);
        let revision = created["metadata"]["resourceVersion"].as_str().unwrap();
        client_log.lock().acknowledged.writes.push(Write {
            key: Key::new("configmaps", "default", &*name),
            revision: revision.parse().unwrap(),
            marker: Some(name),
        });
    }
    (0..3).for_each(|server| harness.cluster.crash(server));
    for server in 0..3 {
        harness.cluster.start(server).await.unwrap();
    }
    let leader = harness
        .until("a leader", 60, async || harness.leader())
        .await;
    done(harness.create(leader, "after").await);
    let store = harness.replica(leader).store();
    HistoryChecker::new(eventstore::Retain::Forever).check(store, &store.view(), &client_log)
}

#[test]
fn outage_loses_writes_only_if_syncs_are_skipped() {
    let mut lost = 0;
    for seed in SEEDS {
        run_scenario(async {
            assert_eq!(after_an_outage(seed, false).await, Ok(()), "seed {seed}")
        });
        let mut result = Ok(());
        run_scenario(async {
            result = after_an_outage(seed, true).await;
            // Raft's own assertions may notice too that a committed entry is gone.
            if let Err(panic) = panics::check() {
                assert!(panic.detail.contains("<= self.committed()"), "{panic}");
                panics::start_recording();
            }
        });
        if let Err(violation) = result {
            assert_eq!(
                violation.invariant, "no acknowledged write lost",
                "{violation}"
            );
            lost += 1;
        }
    }
    println!("writes were lost in {lost} of {} outages", SEEDS.count());
    assert!(lost > 0);
}
