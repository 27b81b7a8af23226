//! The drawn mistakes of `undo_workload`, each on a new cluster.

use super::{Harness, cluster, run_scenario};
use crate::fakes::SimRng;
use crate::{FaultCounts, undo_workload};

fn check(seeds: std::ops::Range<u64>) {
    let (mut counts, mut failures) = (FaultCounts::default(), Vec::new());
    for seed in seeds {
        run_scenario(async {
            let harness = Harness::from_cluster(cluster(1), 1).await;
            match undo_workload::check(&harness.cluster, SimRng::new(seed, 18)).await {
                Ok(own) => counts.add(&own),
                Err(violation) => failures.push(format!("seed {seed}: {violation}")),
            }
        });
    }
    assert!(
        failures.is_empty() && counts.cures > 0,
        "{}",
        failures.join("\n")
    );
}

#[test]
fn mistakes_under_an_operator_are_repaired() {
    check(0..12);
}

#[test]
#[ignore = "long"]
fn full_mistakes_under_an_operator_are_repaired() {
    check(12..112);
}
