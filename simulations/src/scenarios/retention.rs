//! Retention follows the log's clock: a jump of the leader's or a follower's wall clock neither shortens nor extends it.

use super::{CONFIG_MAPS, Harness, done, refused, run_scenario};
use crate::fakes::EPOCH_MS;
use http::{Method, StatusCode};
use replica::config::{HistoryRetention, Retain};
use std::time::Duration;
use tokio::time::{Instant, sleep};

const AGE_S: u64 = 600;
const HOUR_MS: i64 = 3_600_000;
/// The allowed difference between the log's clock and the true time.
const MAX_SKEW_S: u64 = 5;
/// The horizon advances by at least 100 revisions, which take 100 s here, and is checked every 10 s.
const MAX_COMPACTION_DELAY_S: u64 = 130;

/// A write's revision, and its time since the start.
type Written = (u64, Duration);

/// Checks that every server retains the recent writes and has compacted the expired ones. Returns the lowest horizon.
fn check_horizon(harness: &Harness, written: &[Written], began: Instant) -> u64 {
    let now = began.elapsed();
    let mut horizons = Vec::new();
    for server in 0..3 {
        let horizon = harness.replica(server).store().horizon();
        for (revision, at) in written {
            let age_s = (now - *at).as_secs();
            let young = age_s + MAX_SKEW_S < AGE_S;
            let old = age_s > AGE_S + MAX_COMPACTION_DELAY_S;
            assert!(
                !(young && *revision < horizon || old && *revision >= horizon),
                "server {server}'s horizon is {horizon}, and revision {revision} is {age_s} s old"
            );
        }
        horizons.push(horizon);
    }
    horizons.into_iter().min().unwrap()
}

/// Checks that every server refuses a read before the horizon, and names the horizon in the error.
async fn check_refused(harness: &Harness, first: u64) {
    for server in 0..3 {
        let path = format!("/at/{first}{CONFIG_MAPS}/first");
        let (code, message) = refused(harness.call(server, Method::GET, &path, None).await);
        let horizon = harness.replica(server).store().horizon();
        assert_eq!(code, StatusCode::GONE);
        assert!(
            message.contains(&format!("horizon {horizon}")),
            "expected horizon {horizon} in: {message}"
        );
    }
}

#[test]
fn retention_age_follows_the_log_clock() {
    run_scenario(async {
        let began = Instant::now();
        let harness = Harness::with_retention(HistoryRetention {
            all: Retain::AgeS(AGE_S),
            ..HistoryRetention::default()
        })
        .await;
        let created = done(harness.create(0, "first").await);
        let version = created["metadata"]["resourceVersion"].as_str().unwrap();
        let first: u64 = version.parse().unwrap();
        let mut written = vec![(first, began.elapsed())];
        let (mut jumped, mut horizons) = (Vec::new(), Vec::new());
        for second in 0..1_800_u64 {
            // (second, offset, on the leader): both before any history expires and while it is being compacted.
            let jumps = [
                (60, HOUR_MS, true),
                (180, HOUR_MS, false),
                (300, -HOUR_MS, true),
                (900, HOUR_MS, true),
                (1_100, -HOUR_MS, false),
            ];
            if let Some((_, offset_ms, on_leader)) =
                jumps.into_iter().find(|(at, ..)| *at == second)
            {
                let leader = harness.leader().unwrap();
                let index = if on_leader {
                    leader
                } else {
                    harness.followers()[0]
                };
                harness.cluster.servers[index].clock.set_offset(offset_ms);
                jumped.push(index);
            }
            // After 30 s, transfer leadership to the skewed server, or away from it if it is the leader.
            if jumps.iter().any(|(at, ..)| at + 30 == second) {
                let (leader, jumped) = (harness.leader().unwrap(), *jumped.last().unwrap());
                let next = if leader == jumped {
                    harness.followers()[0]
                } else {
                    jumped
                };
                let node = harness.replica(leader).node();
                let next = Some(harness.status(next).id);
                node.transfer_leadership(next).await.unwrap();
            }
            // After 60 s, correct the clock.
            if jumps.iter().any(|(at, ..)| at + 60 == second) {
                let jumped = &harness.cluster.servers[*jumped.last().unwrap()];
                jumped.clock.set_offset(0);
            }
            sleep(Duration::from_secs(1)).await;
            let at = began.elapsed();
            let created = done(harness.create(0, &format!("map-{second}")).await);
            let version = created["metadata"]["resourceVersion"].as_str().unwrap();
            written.push((version.parse().unwrap(), at));
            horizons.push(check_horizon(&harness, &written, began));
        }
        assert_eq!(jumped.len(), 5);
        let skew = harness.replica(0).now().ms() - EPOCH_MS - began.elapsed().as_millis() as i64;
        assert!(skew.abs() < MAX_SKEW_S as i64 * 1_000, "{skew} ms off");
        horizons.dedup();
        assert!(
            horizons.len() > 8,
            "the horizon advanced too rarely: {horizons:?}"
        );
        check_refused(&harness, first).await;
    });
}
