//! A follower crashes during a write to its slow disk, and still has every entry that it acknowledged. If it acknowledges before the
//! sync, the durability invariant reports it.

use super::{NODE_GRACE_S, SEED, Stage, done, play};
use crate::cluster::SimCluster;
use crate::injected_bugs::InjectedBug;
use crate::invariants::Violation;
use crate::invariants::freed::Lives;
use std::time::Duration;
use tokio::time::sleep;

const A_WRITE_TAKES: Duration = Duration::from_millis(20);
/// Each dies a millisecond later.
const ROUNDS: u64 = 20;

/// What was found missing first.
async fn forgotten(planted: Option<InjectedBug>) -> Option<Violation> {
    let cluster = SimCluster::new(SEED, 3, planted, NODE_GRACE_S, Lives::default());
    let mut stage = Stage::of(cluster, 0).await;
    for round in 0..ROUNDS {
        let (leader, dies) = (stage.leader().unwrap(), stage.followers()[0]);
        let runtime = stage.cluster.servers[dies].runtime.clone();
        runtime.set_disk_takes(A_WRITE_TAKES);
        done(stage.create(leader, &format!("map-{round}")).await);
        sleep(Duration::from_millis(round)).await;
        stage.cluster.crash(dies);
        runtime.set_disk_takes(Duration::ZERO);
        if stage.cluster.forgot.is_some() {
            return stage.cluster.forgot.take();
        }
        stage.cluster.start(dies).await.unwrap();
        sleep(Duration::from_secs(1)).await;
    }
    None
}

#[test]
fn what_was_told_is_there_but_where_it_was_told_early() {
    play(async { assert_eq!(forgotten(None).await, None) });
    play(async {
        let forgotten = forgotten(Some(InjectedBug::ToldEarly)).await.unwrap();
        assert_eq!(
            forgotten.invariant, "acknowledged entries are durable",
            "{forgotten}"
        );
    });
}
