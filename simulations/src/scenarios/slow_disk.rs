//! One server's slow disk does not slow the other servers' clients. A slow follower stays a follower, and a slow leader transfers leadership.

use super::{CONFIG_MAPS, Harness, done, run_scenario};
use http::Method;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The latency of each log or state write.
const WRITE_LATENCY: Duration = Duration::from_secs(2);
const WRITES: usize = 50;

/// The highest latency of `WRITES` pairs of a write and a read through a server.
async fn max_latency(harness: &Harness, server: usize, round: &str) -> Duration {
    let mut max_latency = Duration::ZERO;
    for number in 0..WRITES {
        let name = format!("{round}-{server}-{number}");
        let sent_at = Instant::now();
        done(harness.create(server, &name).await);
        done(
            harness
                .call(server, Method::GET, &format!("{CONFIG_MAPS}/{name}"), None)
                .await,
        );
        max_latency = max_latency.max(sent_at.elapsed());
        sleep(Duration::from_millis(100)).await;
    }
    max_latency
}

#[test]
fn slow_follower_does_not_slow_other_servers() {
    run_scenario(async {
        let harness = Harness::start(0, None).await;
        let leader = harness.leader().unwrap();
        let [slow, other] = harness.followers()[..] else {
            panic!("expected two followers")
        };
        let term = harness.status(leader).term;
        let before = [
            max_latency(&harness, leader, "before").await,
            max_latency(&harness, other, "before").await,
        ];

        harness.cluster.servers[slow]
            .runtime
            .set_disk_latency(WRITE_LATENCY);
        let meanwhile = [
            max_latency(&harness, leader, "meanwhile").await,
            max_latency(&harness, other, "meanwhile").await,
        ];
        println!("the longest of {WRITES}: {before:?} before, {meanwhile:?} with a slow follower");
        for (before, meanwhile) in before.iter().zip(meanwhile) {
            assert!(
                meanwhile <= *before * 2,
                "latency rose from {before:?} to {meanwhile:?}"
            );
        }
        let (leader_status, slow_status) = (harness.status(leader), harness.status(slow));
        assert_eq!((leader_status.term, harness.leader()), (term, Some(leader)));
        assert!(
            slow_status.revision + 10 < leader_status.revision,
            "the slow follower did not lag: {slow_status:?}"
        );

        // The slow follower's own clients wait longer, but succeed.
        let sent_at = Instant::now();
        done(harness.create(slow, "through-the-slow-one").await);
        assert!(sent_at.elapsed() >= WRITE_LATENCY);

        // Once its disk is fast again, it catches up.
        harness.cluster.servers[slow]
            .runtime
            .set_disk_latency(Duration::ZERO);
        harness
            .until("the follower to catch up", 10, async || {
                let (leader_status, slow_status) = (harness.status(leader), harness.status(slow));
                (slow_status.revision == leader_status.revision
                    && slow_status.digest == leader_status.digest)
                    .then_some(())
            })
            .await;
    });
}

#[test]
fn slow_leader_transfers_leadership() {
    run_scenario(async {
        let harness = Harness::start(0, None).await;
        let slow = harness.leader().unwrap();
        let [one, other] = harness.followers()[..] else {
            panic!("expected two followers")
        };
        let before = max_latency(&harness, one, "before").await;
        harness.cluster.servers[slow]
            .runtime
            .set_disk_latency(WRITE_LATENCY);
        // A write before the transfer is slow, but succeeds.
        done(harness.create(one, "meanwhile").await);
        let leader = harness
            .until("another server to become leader", 10, async || {
                harness.leader().filter(|leader| *leader != slow)
            })
            .await;
        for server in [one, other] {
            let after = max_latency(&harness, server, "after").await;
            println!("the longest of {WRITES}: {before:?} before, {after:?} under another leader");
            assert!(
                after <= before * 2,
                "latency rose from {before:?} to {after:?}"
            );
        }
        assert_eq!(harness.leader(), Some(leader));
        done(
            harness
                .call(
                    other,
                    Method::GET,
                    &format!("{CONFIG_MAPS}/meanwhile"),
                    None,
                )
                .await,
        );
    });
}

/// No server would be a faster leader, so leadership moves at most once a minute.
#[test]
fn leadership_is_stable_when_all_disks_are_slow() {
    run_scenario(async {
        let harness = Harness::start(0, None).await;
        let changes = harness.replica(0).node().status().leader_changes;
        for server in &harness.cluster.servers {
            server.runtime.set_disk_latency(Duration::from_millis(600));
        }
        for number in 0..30 {
            done(
                harness
                    .create(number % 3, &format!("slowly-{number}"))
                    .await,
            );
        }
        let changed = harness.replica(0).node().status().leader_changes - changes;
        assert!(changed <= 2, "{changed} changes of leader");
    });
}

/// A vote is synced before it is granted, which here takes longer than the election timeout.
#[test]
fn a_leader_is_elected_on_slow_disks() {
    const ELECTIONS: u64 = 10;
    // The write latency of each server's disk.
    for latency_ms in [
        [250, 250, 250],
        [600, 600, 600],
        [2_000, 2_000, 2_000],
        [0, 600, 600],
        [150, 400, 900],
    ] {
        run_scenario(async {
            let mut harness = Harness::start(0, None).await;
            let latency = latency_ms.map(Duration::from_millis);
            for (server, latency) in harness.cluster.servers.iter().zip(latency) {
                server.runtime.set_disk_latency(latency);
            }
            let term = harness.status(0).term;
            let mut max_latency = Duration::ZERO;
            for number in 0..ELECTIONS {
                max_latency = max_latency.max(harness.fail_over(&format!("after-{number}")).await);
            }
            let terms = harness.status(0).term - term;
            println!("{latency_ms:?}: {terms} terms, the longest write {max_latency:?}");
            // Each of two servers syncs two votes, then the term's first entry and the write, and applies them; a vote may be split.
            let max = Duration::from_secs(2) + latency[2] * 14;
            assert!(max_latency <= max, "{latency_ms:?}: {max_latency:?}");
            assert!(terms <= 2 * ELECTIONS, "{latency_ms:?}: {terms} terms");
        });
    }
}
