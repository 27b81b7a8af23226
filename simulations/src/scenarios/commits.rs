//! A follower learns the commit index at once, so its watches, reads and writes wait for no heartbeat.

use super::*;
use eventstore::{Actor, Cause, Command, Intent};
use replica::Draft;

const ROUNDS: u32 = 60;
/// The number of consecutive writes before each measurement.
const WRITES: u32 = 8;

/// Proposes directly to a replica, without a client's network delay.
async fn write(replica: &Replica) -> u64 {
    let draft = Draft {
        intent: Intent::Hold,
        expectations: Vec::new(),
        command: Command::Hold {
            name: "held".into(),
            revision: 1,
        },
    };
    let name = "test".into();
    let mut request = replica.request(Actor::Server { name }, Cause::default());
    let proposed = replica.propose(&mut request, draft, Instant::now() + ANSWER_TIMEOUT);
    proposed.await.unwrap().revision()
}

/// The minimum and maximum latency of `operation`, started at varying delays after a burst of writes on the leader.
async fn latencies(leader: &Replica, mut operation: impl AsyncFnMut()) -> (Duration, Duration) {
    let mut latencies = Vec::new();
    for round in 0..ROUNDS {
        for _ in 0..WRITES + round % 3 {
            write(leader).await;
        }
        sleep(Duration::from_millis(u64::from(round % 5))).await;
        let started = Instant::now();
        operation().await;
        latencies.push(started.elapsed());
    }
    (
        *latencies.iter().min().unwrap(),
        *latencies.iter().max().unwrap(),
    )
}

#[test]
fn a_follower_learns_of_commits_at_once() {
    run_scenario(async {
        let harness = Harness::start(0, None).await;
        let leader = harness.replica(harness.leader().unwrap()).clone();
        let follower = harness.replica(harness.followers()[0]).clone();
        let deadline = || Instant::now() + ANSWER_TIMEOUT;
        let lag = latencies(&leader, async || {
            let revision = leader.view().revision;
            assert!(follower.not_older_than(revision, deadline()).await.is_ok());
        });
        let lag = lag.await;
        let read = latencies(&leader, async || {
            assert!(follower.linearizable(deadline()).await.is_ok());
        });
        let read = read.await;
        let forwarded = latencies(&leader, async || {
            write(&follower).await;
        });
        let forwarded = forwarded.await;
        // A message between servers takes 1 ms. A write may have to wait for the response to a message that is already in flight to the follower.
        let ms = Duration::from_millis;
        assert!(lag.0 == ms(0) && lag.1 <= ms(1), "{lag:?}");
        assert!(read.0 == ms(2) && read.1 <= ms(3), "{read:?}");
        assert!(
            forwarded.0 == ms(4) && forwarded.1 <= ms(6),
            "{forwarded:?}"
        );
    });
}
