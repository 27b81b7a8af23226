//! Servers whose round-trip time is longer than the heartbeat interval, as between regions or on a congested network.

use super::{MAPS, Stage, cluster, done, play};
use http::Method;
use serde_json::json;
use server::Config;
use std::time::Duration;
use tokio::time::{Instant, sleep};

#[test]
fn servers_far_apart_write_read_and_elect() {
    let (usual, longest) = Config::ELECTION_TIMEOUTS_MS.into_inner();
    for (round_trip_ms, election_timeout_ms) in [
        (40, usual),
        (100, usual),
        (usual / 3, usual),
        (longest / 3, longest),
    ] {
        play(async {
            let round_trip = Duration::from_millis(round_trip_ms);
            let mut cluster = cluster(3);
            cluster.election_timeout_ms = election_timeout_ms;
            cluster.net.set_round_trip(round_trip);
            let mut stage = Stage::of(cluster, 0).await;
            let term = stage.status(0).term;
            for number in 0..30 {
                // Nothing but heartbeats confirms the leader meanwhile.
                sleep(Duration::from_secs(3)).await;
                let (name, asked) = (format!("far-{number}"), Instant::now());
                done(stage.create(number % 3, &name).await);
                let path = format!("{MAPS}/{name}");
                done(stage.ask((number + 1) % 3, Method::GET, &path, None).await);
                let took = asked.elapsed();
                assert!(took <= round_trip * 8, "{round_trip:?}: {took:?}");
            }
            assert_eq!(stage.status(0).term, term, "{round_trip:?}");
            for number in 0..10 {
                let took = stage.fail_over(&format!("after-{number}")).await;
                println!("{round_trip:?} apart: a write took {took:?} when the leader died");
                let most = Duration::from_secs(1) + round_trip * 20;
                assert!(took <= most, "{round_trip:?}: {took:?}");
            }
        });
    }
}

#[test]
fn a_new_leader_calls_nobody_silent_whom_it_has_yet_to_hear() {
    play(async {
        let stage = Stage::set(0, None).await;
        stage.cluster.net.set_round_trip(Duration::from_millis(40));
        // Both votes are synced before a first entry is answered.
        for server in &stage.cluster.servers {
            server.runtime.set_disk_takes(Duration::from_millis(50));
        }
        for through in [0, 1, 2, 0, 1, 2] {
            let to = json!({ "to": stage.name(stage.followers()[0]) });
            let path = "/reckon/v1/members/transfer-leader";
            let listed = done(stage.ask(through, Method::POST, path, Some(&to)).await);
            let members = listed["members"].as_array().unwrap().iter();
            let well = members
                .filter(|member| member["answers"] == true && member["lag"].as_u64().unwrap() <= 2);
            assert_eq!(well.count(), 3, "{listed}");
        }
    });
}
