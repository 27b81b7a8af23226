//! A new leader decides by the log's clock, even in its first round after a stop of all servers, and not by its own wall clock.

use super::{Harness, done, run_scenario};
use http::Method;
use serde_json::json;
use std::time::Duration;
use tokio::time::sleep;

/// Short enough to pass for the length of the stop.
const AHEAD_MS: i64 = 300_000;

/// A slow disk widens the time between the leader's first applied entry and its first reading of the clock.
#[test]
fn a_leader_whose_wall_clock_is_ahead_starts_no_job_early() {
    run_scenario(async {
        let mut harness = Harness::start(0, None).await;
        let pod =
            json!({"restartPolicy": "Never", "containers": [{"name": "one", "image": "one:1"}]});
        let spec =
            json!({"schedule": "* * * * *", "jobTemplate": {"spec": {"template": {"spec": pod}}}});
        let cron_job = json!({"metadata": {"name": "report"}, "spec": spec});
        let path = "/apis/batch/v1/namespaces/default/cronjobs";
        done(harness.call(0, Method::POST, path, Some(&cron_job)).await);
        let mut led_while_ahead = 0;
        for latency_ms in [50, 100, 200, 300, 400, 500, 600, 700, 800, 900] {
            let ahead = harness.leader().unwrap();
            (0..3).for_each(|index| harness.cluster.crash(index));
            for (index, server) in harness.cluster.servers.iter().enumerate() {
                server
                    .clock
                    .set_offset(if index == ahead { AHEAD_MS } else { 0 });
            }
            for index in 0..3 {
                harness.cluster.start(index).await.unwrap();
            }
            for server in &harness.cluster.servers {
                server
                    .runtime
                    .set_disk_latency(Duration::from_millis(latency_ms));
            }
            sleep(Duration::from_secs(15)).await;
            led_while_ahead += u32::from(harness.leader() == Some(ahead));
            for server in &harness.cluster.servers {
                server.runtime.set_disk_latency(Duration::ZERO);
            }
            sleep(Duration::from_secs(5)).await;
        }
        assert!(led_while_ahead > 0);
        let events = harness
            .replica(0)
            .store()
            .recorded(1..=u64::MAX, usize::MAX);
        for envelope in events.unwrap().into_iter().map(|event| event.envelope) {
            if let Some((round, _)) = envelope.happened.round() {
                assert!(round.clock <= envelope.time, "{envelope:?}");
            }
        }
    });
}
