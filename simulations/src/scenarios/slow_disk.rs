//! One server's slow disk does not slow the other servers' clients. A slow follower stays a follower, and a slow leader transfers leadership.

use super::{MAPS, Stage, done, play};
use http::Method;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Each write of log or state.
const A_WRITE_TAKES: Duration = Duration::from_secs(2);
const WRITES: usize = 50;

/// The longest of some writes and reads through a server.
async fn longest(stage: &Stage, server: usize, round: &str) -> Duration {
    let mut longest = Duration::ZERO;
    for number in 0..WRITES {
        let name = format!("{round}-{server}-{number}");
        let asked = Instant::now();
        done(stage.create(server, &name).await);
        done(
            stage
                .ask(server, Method::GET, &format!("{MAPS}/{name}"), None)
                .await,
        );
        longest = longest.max(asked.elapsed());
        sleep(Duration::from_millis(100)).await;
    }
    longest
}

#[test]
fn a_slow_followers_disk_slows_nobody_else() {
    play(async {
        let stage = Stage::set(0, None).await;
        let leader = stage.leader().unwrap();
        let [slow, other] = stage.followers()[..] else {
            panic!("three servers")
        };
        let term = stage.status(leader).term;
        let before = [
            longest(&stage, leader, "before").await,
            longest(&stage, other, "before").await,
        ];

        stage.cluster.servers[slow]
            .runtime
            .set_disk_takes(A_WRITE_TAKES);
        let meanwhile = [
            longest(&stage, leader, "meanwhile").await,
            longest(&stage, other, "meanwhile").await,
        ];
        println!("the longest of {WRITES}: {before:?} before, {meanwhile:?} beside a slow disk");
        for (before, meanwhile) in before.iter().zip(meanwhile) {
            assert!(
                meanwhile <= *before * 2,
                "{meanwhile:?} in place of {before:?}"
            );
        }
        let (there, here) = (stage.status(leader), stage.status(slow));
        assert_eq!((there.term, stage.leader()), (term, Some(leader)));
        assert!(
            here.revision + 10 < there.revision,
            "it was not slow: {here:?}"
        );

        // Its own clients wait for it, and get what they ask for.
        let asked = Instant::now();
        done(stage.create(slow, "through-the-slow-one").await);
        assert!(asked.elapsed() >= A_WRITE_TAKES);

        // Quick again, it has what the others have.
        stage.cluster.servers[slow]
            .runtime
            .set_disk_takes(Duration::ZERO);
        stage
            .until("it to catch up", 10, async || {
                let (there, here) = (stage.status(leader), stage.status(slow));
                (here.revision == there.revision && here.digest == there.digest).then_some(())
            })
            .await;
    });
}

#[test]
fn a_leader_with_a_slow_disk_leads_no_more() {
    play(async {
        let stage = Stage::set(0, None).await;
        let slow = stage.leader().unwrap();
        let [one, other] = stage.followers()[..] else {
            panic!("three servers")
        };
        let before = longest(&stage, one, "before").await;
        stage.cluster.servers[slow]
            .runtime
            .set_disk_takes(A_WRITE_TAKES);
        // Whoever asks meanwhile is answered late, and answered.
        done(stage.create(one, "meanwhile").await);
        let leader = stage
            .until("another to lead", 10, async || {
                stage.leader().filter(|leader| *leader != slow)
            })
            .await;
        for server in [one, other] {
            let after = longest(&stage, server, "after").await;
            println!("the longest of {WRITES}: {before:?} before, {after:?} under another leader");
            assert!(after <= before * 2, "{after:?} in place of {before:?}");
        }
        assert_eq!(stage.leader(), Some(leader));
        done(
            stage
                .ask(other, Method::GET, &format!("{MAPS}/meanwhile"), None)
                .await,
        );
    });
}

/// Nobody could do better: leadership goes round once a minute at most.
#[test]
fn where_all_disks_are_slow_somebody_leads() {
    play(async {
        let stage = Stage::set(0, None).await;
        let changes = stage.replica(0).node().status().leader_changes;
        for server in &stage.cluster.servers {
            server.runtime.set_disk_takes(Duration::from_millis(600));
        }
        for number in 0..30 {
            done(stage.create(number % 3, &format!("slowly-{number}")).await);
        }
        let changed = stage.replica(0).node().status().leader_changes - changes;
        assert!(changed <= 2, "{changed} changes of leader");
    });
}

/// A vote is synced before it is given, which here takes longer than a server waits before it stands again.
#[test]
fn a_leader_is_elected_on_slow_disks() {
    const ELECTIONS: u64 = 10;
    // ms that a write takes on each server's disk
    for takes_ms in [
        [250, 250, 250],
        [600, 600, 600],
        [2_000, 2_000, 2_000],
        [0, 600, 600],
        [150, 400, 900],
    ] {
        play(async {
            let mut stage = Stage::set(0, None).await;
            let takes = takes_ms.map(Duration::from_millis);
            for (server, takes) in stage.cluster.servers.iter().zip(takes) {
                server.runtime.set_disk_takes(takes);
            }
            let term = stage.status(0).term;
            let mut longest = Duration::ZERO;
            for number in 0..ELECTIONS {
                longest = longest.max(stage.fail_over(&format!("after-{number}")).await);
            }
            let terms = stage.status(0).term - term;
            println!("{takes_ms:?}: {terms} terms, the longest write {longest:?}");
            // Each of two servers syncs two votes, then the term's first entry and the write, and applies them; a vote may be split.
            let most = Duration::from_secs(2) + takes[2] * 14;
            assert!(longest <= most, "{takes_ms:?}: {longest:?}");
            assert!(terms <= 2 * ELECTIONS, "{takes_ms:?}: {terms} terms");
        });
    }
}
