//! All servers lose power right after acknowledging writes, and the writes survive. With disks that skip syncs some are lost, and the
//! invariant for acknowledged writes reports it.

use super::{NODE_GRACE_S, Stage, done, play};
use crate::cluster::SimCluster;
use crate::fakes::DiskFaults;
use crate::history::Historian;
use crate::invariants::Violation;
use crate::invariants::acknowledged::Write;
use crate::invariants::freed::Lives;
use crate::workload::Told;
use eventstore::Key;

/// Each disk keeps another part of what was not synced.
const SEEDS: std::ops::Range<u64> = 1..6;
const WRITES: u64 = 50;

/// What the checks of the history say once the servers are back.
async fn after_an_outage(seed: u64, skips_sync: bool) -> Result<(), Violation> {
    let cluster = SimCluster::new(seed, 3, None, NODE_GRACE_S, Lives::default());
    let mut stage = Stage::of(cluster, 0).await;
    for server in &stage.cluster.servers {
        server.disks.set_faults(DiskFaults {
            skips_sync,
            ..DiskFaults::default()
        });
    }
    let told = Told::default();
    for number in 0..WRITES {
        let name = format!("map-{number}");
        let made = done(stage.create(number as usize % 3, &name).await);
        let revision = made["metadata"]["resourceVersion"].as_str().unwrap();
        told.lock().acknowledged.writes.push(Write {
            key: Key::new("configmaps", "default", &*name),
            revision: revision.parse().unwrap(),
            marker: Some(name),
        });
    }
    (0..3).for_each(|server| stage.cluster.crash(server));
    for server in 0..3 {
        stage.cluster.start(server).await.unwrap();
    }
    let leader = stage.until("a leader", 60, async || stage.leader()).await;
    done(stage.create(leader, "after").await);
    let store = stage.replica(leader).store();
    Historian::default().check(store, &store.view(), &told)
}

#[test]
fn an_outage_loses_nothing_but_where_a_sync_is_skipped() {
    let mut lost = 0;
    for seed in SEEDS {
        play(async { assert_eq!(after_an_outage(seed, false).await, Ok(()), "seed {seed}") });
        let mut found = Ok(());
        play(async { found = after_an_outage(seed, true).await });
        if let Err(violation) = found {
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
