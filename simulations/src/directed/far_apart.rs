//! Servers in different regions, or on a network that is congested: a round trip takes longer than from one heartbeat to the next.

use super::{MAPS, Stage, cluster, done, play};
use http::Method;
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
