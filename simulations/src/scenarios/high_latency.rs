//! Servers whose round-trip time is longer than the heartbeat interval, as between regions or on a congested network.

use super::{CONFIG_MAPS, Harness, cluster, done, run_scenario};
use http::Method;
use serde_json::json;
use std::time::Duration;
use tokio::time::{Instant, sleep};

#[test]
fn writes_reads_and_elections_work_with_high_latency() {
    let (usual, longest) = raft::Timings::ELECTION_TIMEOUTS_MS.into_inner();
    for (round_trip_ms, election_timeout_ms) in [
        (40, usual),
        (100, usual),
        (usual / 3, usual),
        (longest / 3, longest),
    ] {
        run_scenario(async {
            let round_trip = Duration::from_millis(round_trip_ms);
            let mut cluster = cluster(3);
            cluster.election_timeout_ms = election_timeout_ms;
            cluster.net.set_round_trip(round_trip);
            let mut harness = Harness::from_cluster(cluster, 0).await;
            let term = harness.status(0).term;
            for number in 0..30 {
                // During this pause only heartbeats maintain the leadership.
                sleep(Duration::from_secs(3)).await;
                let (name, sent_at) = (format!("far-{number}"), Instant::now());
                done(harness.create(number % 3, &name).await);
                let path = format!("{CONFIG_MAPS}/{name}");
                done(
                    harness
                        .call((number + 1) % 3, Method::GET, &path, None)
                        .await,
                );
                let took = sent_at.elapsed();
                assert!(took <= round_trip * 8, "{round_trip:?}: {took:?}");
            }
            assert_eq!(harness.status(0).term, term, "{round_trip:?}");
            for number in 0..10 {
                let took = harness.fail_over(&format!("after-{number}")).await;
                println!("round trip {round_trip:?}: a write took {took:?} during failover");
                let max = Duration::from_secs(1) + round_trip * 20;
                assert!(took <= max, "{round_trip:?}: {took:?}");
            }
        });
    }
}

#[test]
fn new_leader_does_not_report_members_unresponsive_before_their_first_reply() {
    run_scenario(async {
        let harness = Harness::start(0, None).await;
        harness
            .cluster
            .net
            .set_round_trip(Duration::from_millis(40));
        // Both votes must be synced before the first entry is acknowledged.
        for server in &harness.cluster.servers {
            server.runtime.set_disk_latency(Duration::from_millis(50));
        }
        for through in [0, 1, 2, 0, 1, 2] {
            let to = json!({ "to": harness.name(harness.followers()[0]) });
            let path = "/reckon/v1/members/transfer-leader";
            let listed = done(harness.call(through, Method::POST, path, Some(&to)).await);
            let members = listed["members"].as_array().unwrap().iter();
            let healthy = members
                .filter(|member| member["answers"] == true && member["lag"].as_u64().unwrap() <= 2);
            assert_eq!(healthy.count(), 3, "{listed}");
        }
    });
}
