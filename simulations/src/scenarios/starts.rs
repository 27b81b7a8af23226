//! Servers that start together elect a leader quickly, and one that starts alone does not disturb the current leader.

use super::{CONFIG_MAPS, Harness, done, run_scenario};
use http::Method;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Less than the shortest election timeout.
const ELECTED_WITHIN: Duration = Duration::from_millis(150);
const ROUNDS: usize = 20;

#[test]
fn servers_that_start_together_elect_a_leader_quickly() {
    run_scenario(async {
        let mut harness = Harness::start(0, None).await;
        let mut longest = Duration::ZERO;
        for round in 0..ROUNDS {
            done(harness.create(0, &format!("before-{round}")).await);
            let term = harness.status(0).term;
            (0..3).for_each(|index| harness.cluster.crash(index));
            for index in 0..3 {
                harness.cluster.start(index).await.unwrap();
            }
            let started = Instant::now();
            while harness.leader().is_none() {
                sleep(Duration::from_millis(1)).await;
            }
            longest = longest.max(started.elapsed());
            assert_eq!(harness.status(0).term, term + 1, "one election is enough");
        }
        println!("the longest of {ROUNDS} times without a leader: {longest:?}");
        assert!(longest < ELECTED_WITHIN, "{longest:?}");
    });
}

#[test]
fn restarted_follower_does_not_disrupt_the_leader() {
    run_scenario(async {
        let mut harness = Harness::start(0, None).await;
        let leader = harness.leader().unwrap();
        let term = harness.status(leader).term;
        for index in harness.followers() {
            harness.cluster.crash(index);
            harness.cluster.start(index).await.unwrap();
            sleep(Duration::from_secs(1)).await;
            assert_eq!(
                (harness.leader(), harness.status(leader).term),
                (Some(leader), term)
            );
        }
    });
}

/// The entries after its last flush are in its log, and are applied again once it learns the commit index.
#[test]
fn stale_reads_do_not_go_back_after_a_restart() {
    run_scenario(async {
        let mut harness = Harness::start(0, None).await;
        let path = format!("{CONFIG_MAPS}/served-before?resourceVersion=0");
        done(harness.create(1, "served-before").await);
        done(harness.call(1, Method::GET, &path, None).await);
        (0..3).for_each(|index| harness.cluster.crash(index));
        for index in 0..3 {
            harness.cluster.start(index).await.unwrap();
        }
        done(harness.call(1, Method::GET, &path, None).await);

        // Without a quorum it cannot learn the commit index, and serves its local state.
        (0..3).for_each(|index| harness.cluster.crash(index));
        harness.cluster.start(1).await.unwrap();
        let sent_at = Instant::now();
        let list = format!("{CONFIG_MAPS}?resourceVersion=0");
        done(harness.call(1, Method::GET, &list, None).await);
        let first = sent_at.elapsed();
        assert!(first < Duration::from_secs(5), "{first:?}");
        let sent_at = Instant::now();
        done(harness.call(1, Method::GET, &list, None).await);
        assert!(
            sent_at.elapsed() < Duration::from_secs(1),
            "only the first read should wait"
        );
    });
}
