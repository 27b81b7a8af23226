//! A partial partition: some pairs of servers cannot communicate, but the cluster is not split into two sides.

use super::{Harness, cluster, done, run_scenario};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The leader must step down: the one follower that still hears it votes for no other candidate, and the rest have no majority without it.
#[test]
fn leader_that_reaches_only_a_minority_steps_down() {
    run_scenario(async {
        let mut harness = Harness::from_cluster(cluster(5), 0).await;
        let leader = harness.leader().unwrap();
        let [_reachable, one, other, dead] = harness.followers()[..] else {
            panic!("expected four followers")
        };
        harness.cluster.crash(dead);
        let unreachable = [harness.name(one), harness.name(other)];
        harness
            .cluster
            .net
            .cut(&[harness.name(leader)], &unreachable);
        let cut = Instant::now();
        done(harness.create(one, "meanwhile").await);
        let took = cut.elapsed();
        assert!(took <= Duration::from_secs(12), "{took:?}");
        assert_ne!(harness.leader(), Some(leader));
    });
}

/// Its heartbeats still arrive, so no follower would campaign.
#[test]
fn leader_that_receives_nothing_steps_down() {
    for servers in [3, 5] {
        run_scenario(async {
            let harness = Harness::from_cluster(cluster(servers), 0).await;
            let leader = harness.leader().unwrap();
            let followers = harness.followers();
            let names = Vec::from_iter(followers.iter().map(|it| harness.name(*it)));
            let net = harness.cluster.net.clone();
            net.cut_one_way(&names, &[harness.name(leader)]);
            sleep(Duration::from_secs(15)).await;
            done(harness.create(followers[0], "meanwhile").await);
            let successor = harness.leader().unwrap();
            assert_ne!(successor, leader);

            // Its return causes no election.
            let term = harness.status(successor).term;
            net.heal();
            sleep(Duration::from_secs(5)).await;
            done(harness.create(leader, "afterwards").await);
            assert_eq!(harness.status(leader).term, term);
        });
    }
}

#[test]
fn a_leader_that_reaches_a_majority_stays() {
    run_scenario(async {
        let harness = Harness::from_cluster(cluster(5), 0).await;
        let leader = harness.leader().unwrap();
        let term = harness.status(leader).term;
        let [reachable, _, one, other] = harness.followers()[..] else {
            panic!("expected four followers")
        };
        let unreachable = [harness.name(one), harness.name(other)];
        harness
            .cluster
            .net
            .cut(&[harness.name(leader)], &unreachable);
        sleep(Duration::from_secs(60)).await;
        done(harness.create(reachable, "meanwhile").await);
        assert_eq!(harness.leader(), Some(leader));
        assert_eq!(harness.status(leader).term, term);
    });
}

/// Raft itself would go on, but the followers could serve no request.
#[test]
fn a_leader_that_a_majority_cannot_call_hands_over() {
    // Rows: (servers, followers that cannot call the leader, whether it hands over)
    for (servers, blocked, hands_over) in [(3, 2, true), (3, 1, false), (5, 3, true), (5, 2, false)]
    {
        run_scenario(async {
            let harness = Harness::from_cluster(cluster(servers), 0).await;
            let (leader, followers) = (harness.leader().unwrap(), harness.followers());
            let names = Vec::from_iter(followers[..blocked].iter().map(|it| harness.name(*it)));
            harness
                .cluster
                .net
                .block_calls(&names, &[harness.name(leader)]);
            sleep(Duration::from_secs(30)).await;
            assert_eq!(
                harness.leader() != Some(leader),
                hands_over,
                "{blocked} of {servers}"
            );
            let served = if hands_over { 0 } else { blocked };
            for follower in &followers[served..] {
                done(
                    harness
                        .create(*follower, &format!("through-{follower}"))
                        .await,
                );
            }
        });
    }
}
