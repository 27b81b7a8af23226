//! A follower that clients can reach but its peers cannot refuses linearizable reads, and serves those that allow stale data.

use super::{CONFIG_MAPS, Harness, done, refused, run_scenario};
use http::{Method, StatusCode};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Raft's total timeout for a read is 5 s.
const REFUSED_WITHIN: Duration = Duration::from_secs(6);

#[test]
fn isolated_follower_refuses_linearizable_reads_and_serves_stale_ones() {
    run_scenario(async {
        let harness = Harness::start(0, None).await;
        let isolated = harness.followers()[0];
        let other = harness.leader().unwrap();
        done(harness.create(isolated, "before").await);
        let path = format!("{CONFIG_MAPS}/before");
        harness.cut_off(isolated);
        let mut longest = Duration::ZERO;
        for round in 0..10 {
            // The majority keeps writing, so the follower falls further behind in each round.
            done(harness.create(other, &format!("meanwhile-{round}")).await);
            done(
                harness
                    .call(
                        other,
                        Method::PATCH,
                        &path,
                        Some(&serde_json::json!({"data": {"round": round.to_string()}})),
                    )
                    .await,
            );
            // Linearizable reads: an object, a list, and an object that the follower lacks.
            for path in [
                path.clone(),
                CONFIG_MAPS.to_owned(),
                format!("{CONFIG_MAPS}/meanwhile-{round}"),
            ] {
                let sent_at = Instant::now();
                let (code, message) =
                    refused(harness.call(isolated, Method::GET, &path, None).await);
                assert_eq!(code, StatusCode::SERVICE_UNAVAILABLE, "{path}: {message}");
                longest = longest.max(sent_at.elapsed());
            }
            // Reads that allow stale data are served at once from local state.
            let sent_at = Instant::now();
            for old in [
                format!("{path}?resourceVersion=0"),
                format!("{CONFIG_MAPS}?resourceVersion=0"),
            ] {
                let answer = done(harness.call(isolated, Method::GET, &old, None).await);
                let text = answer.to_string();
                assert!(text.contains("before") && !text.contains("round"), "{text}");
            }
            assert!(sent_at.elapsed() < Duration::from_millis(100));
            sleep(Duration::from_secs(1)).await;
        }
        println!("the longest refusal took {:.2} s", longest.as_secs_f32());
        assert!(longest < REFUSED_WITHIN, "{longest:?}");
        // A write fails too, within its timeout.
        let map = serde_json::json!({"metadata": {"name": "never"}});
        let sent_at = Instant::now();
        let answer = harness
            .call(
                isolated,
                Method::POST,
                &format!("{CONFIG_MAPS}?timeout=3s"),
                Some(&map),
            )
            .await;
        assert!(
            !matches!(answer, crate::workload::Answer::Done(_)),
            "{answer}"
        );
        assert!(sent_at.elapsed() < Duration::from_secs(4));

        // After the partition heals, the follower serves the latest version.
        harness.cluster.net.heal();
        let latest = harness
            .until(
                "the follower to serve reads again",
                10,
                async || match harness.call(isolated, Method::GET, &path, None).await {
                    crate::workload::Answer::Done(object) => Some(object),
                    _ => None,
                },
            )
            .await;
        assert_eq!(latest["data"]["round"], "9");
    });
}
