//! Servers that start together elect a leader quickly, and one that starts alone does not disturb the current leader.

use super::{MAPS, Stage, done, play};
use http::Method;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Less than the shortest time after which a follower misses its leader.
const LED_WITHIN: Duration = Duration::from_millis(150);
const ROUNDS: usize = 20;

#[test]
fn all_that_start_are_led_in_a_moment() {
    play(async {
        let mut stage = Stage::set(0, None).await;
        let mut longest = Duration::ZERO;
        for round in 0..ROUNDS {
            done(stage.create(0, &format!("before-{round}")).await);
            let term = stage.status(0).term;
            (0..3).for_each(|index| stage.cluster.crash(index));
            for index in 0..3 {
                stage.cluster.start(index).await.unwrap();
            }
            let started = Instant::now();
            while stage.leader().is_none() {
                sleep(Duration::from_millis(1)).await;
            }
            longest = longest.max(started.elapsed());
            assert_eq!(stage.status(0).term, term + 1, "one election is enough");
        }
        println!("the longest of {ROUNDS} times without a leader: {longest:?}");
        assert!(longest < LED_WITHIN, "{longest:?}");
    });
}

#[test]
fn one_that_starts_disturbs_no_leader() {
    play(async {
        let mut stage = Stage::set(0, None).await;
        let leader = stage.leader().unwrap();
        let term = stage.status(leader).term;
        for index in stage.followers() {
            stage.cluster.crash(index);
            stage.cluster.start(index).await.unwrap();
            sleep(Duration::from_secs(1)).await;
            assert_eq!(
                (stage.leader(), stage.status(leader).term),
                (Some(leader), term)
            );
        }
    });
}

/// What lies behind its last flush is in its log, and applied again once somebody says how much of that counts.
#[test]
fn one_that_starts_reads_no_older_than_it_did() {
    play(async {
        let mut stage = Stage::set(0, None).await;
        let path = format!("{MAPS}/served-before?resourceVersion=0");
        done(stage.create(1, "served-before").await);
        done(stage.ask(1, Method::GET, &path, None).await);
        (0..3).for_each(|index| stage.cluster.crash(index));
        for index in 0..3 {
            stage.cluster.start(index).await.unwrap();
        }
        done(stage.ask(1, Method::GET, &path, None).await);

        // Alone it can't know, and answers with what it has.
        (0..3).for_each(|index| stage.cluster.crash(index));
        stage.cluster.start(1).await.unwrap();
        let asked = Instant::now();
        let list = format!("{MAPS}?resourceVersion=0");
        done(stage.ask(1, Method::GET, &list, None).await);
        let first = asked.elapsed();
        assert!(first < Duration::from_secs(5), "{first:?}");
        let asked = Instant::now();
        done(stage.ask(1, Method::GET, &list, None).await);
        assert!(asked.elapsed() < Duration::from_secs(1), "it waits once");
    });
}
