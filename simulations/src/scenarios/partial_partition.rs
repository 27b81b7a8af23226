//! A partial partition: some pairs of servers cannot communicate, but the cluster is not split into two sides.

use super::{Stage, cluster, done, play};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The one follower that still hears it would vote for no other, and without that one the rest are no majority either.
#[test]
fn a_leader_that_reaches_only_a_minority_makes_way() {
    play(async {
        let mut stage = Stage::of(cluster(5), 0).await;
        let leader = stage.leader().unwrap();
        let [_loyal, one, other, dead] = stage.followers()[..] else {
            panic!("five servers")
        };
        stage.cluster.crash(dead);
        let beyond = [stage.name(one), stage.name(other)];
        stage.cluster.net.cut(&[stage.name(leader)], &beyond);
        let cut = Instant::now();
        done(stage.create(one, "meanwhile").await);
        let took = cut.elapsed();
        assert!(took <= Duration::from_secs(12), "{took:?}");
        assert_ne!(stage.leader(), Some(leader));
    });
}

#[test]
fn a_leader_that_reaches_a_majority_stays() {
    play(async {
        let stage = Stage::of(cluster(5), 0).await;
        let leader = stage.leader().unwrap();
        let term = stage.status(leader).term;
        let [near, _, one, other] = stage.followers()[..] else {
            panic!("five servers")
        };
        let beyond = [stage.name(one), stage.name(other)];
        stage.cluster.net.cut(&[stage.name(leader)], &beyond);
        sleep(Duration::from_secs(60)).await;
        done(stage.create(near, "meanwhile").await);
        assert_eq!(stage.leader(), Some(leader));
        assert_eq!(stage.status(leader).term, term);
    });
}
