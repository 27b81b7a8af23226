//! Links between servers that have little bandwidth.

use super::{Harness, run_scenario};
use eventstore::{Actor, Cause, Intent, Key, Proposal};
use replica::membership::stored;
use replica::resilience::Obstacle;
use replica::{Draft, Replica, keys};
use serde_json::json;
use std::time::Duration;
use tokio::time::Instant;

const SUPPORTED_BITS_PER_S: u64 = 2_000_000;

/// Returns the write's revision.
async fn write(replica: &Replica, bytes: usize) -> u64 {
    let name = replica.name().into();
    let mut request = replica.request(Actor::Server { name }, Cause::default());
    let key = Key::new(keys::KEY_VALUES, "", "large");
    let change = stored::put(key, "Value", &json!({"padding": "x".repeat(bytes)}));
    let draft = Draft::objects(Intent::Update, Vec::new(), vec![change]);

    let deadline = Instant::now() + Duration::from_secs(120);
    replica
        .propose(&mut request, draft, deadline)
        .await
        .unwrap()
        .revision()
}

impl Harness {
    async fn wait_for_revision(&self, server: usize, revision: u64, limit_s: u64) {
        self.until("the server to catch up", limit_s, async || {
            (self.replica(server).view().revision >= revision).then_some(())
        })
        .await;
    }
}

#[test]
fn the_largest_entry_crosses_once_and_the_leader_stays() {
    run_scenario(async {
        let harness = Harness::start(0, None).await;
        let leader = harness.leader().unwrap();
        let node = harness.replica(leader).node();
        let term = node.status().term;
        harness
            .cluster
            .net
            .limit_bandwidth(&harness.name(leader), SUPPORTED_BITS_PER_S);

        let follower = harness.replica(harness.followers()[0]);
        let revision = write(follower, Proposal::MAX_BYTES - 4_096).await;
        // A second copy would take half a minute more.
        let started = Instant::now();
        write(follower, 0).await;
        assert!(started.elapsed() < Duration::from_secs(5));

        for server in 0..3 {
            harness.wait_for_revision(server, revision, 5).await;
        }
        assert_eq!(node.status().term, term);
    });
}

#[test]
fn a_server_that_was_down_catches_up() {
    run_scenario(async {
        let mut harness = Harness::start(0, None).await;
        let (leader, follower) = (harness.leader().unwrap(), harness.followers()[0]);
        harness.cluster.crash(follower);
        let mut revision = 0;
        for _ in 0..8 {
            revision = write(harness.replica(leader), 500_000).await;
        }

        harness
            .cluster
            .net
            .limit_bandwidth(&harness.name(follower), SUPPORTED_BITS_PER_S);
        harness.cluster.start(follower).await.unwrap();
        harness.wait_for_revision(follower, revision, 40).await;
        harness.wait_until_can_lose(&[0, 1, 2]).await;
    });
}

#[test]
fn a_follower_that_makes_no_progress_is_reported_and_does_not_count() {
    run_scenario(async {
        let harness = Harness::start(0, None).await;
        let (leader, follower) = (harness.leader().unwrap(), harness.followers()[0]);
        let name = harness.name(follower);
        harness
            .cluster
            .net
            .limit_bandwidth(&name, SUPPORTED_BITS_PER_S / 10);
        write(harness.replica(leader), 2_000_000).await;
        let is_reported = || {
            let warning = format!("replication to {name} makes no progress");
            harness
                .status(leader)
                .warnings
                .iter()
                .any(|it| it.starts_with(&warning))
        };

        harness
            .until("the warning", 70, async || is_reported().then_some(()))
            .await;
        let verdict = harness.replica(leader).resilience();
        assert_eq!(verdict.can_lose, [name.as_str()]);
        assert_eq!(verdict.not_counted[0].obstacle, Obstacle::Behind);

        harness.cluster.net.lift_bandwidth_limits();
        harness.wait_until_can_lose(&[0, 1, 2]).await;
        harness
            .until("the warning's end", 5, async || {
                (!is_reported()).then_some(())
            })
            .await;
    });
}

#[test]
fn the_copy_for_a_rebuild_crosses_a_share_of_the_slowest_link() {
    run_scenario(async {
        let harness = Harness::start(0, None).await;
        let leader = harness.replica(harness.leader().unwrap());
        let revision = write(leader, 2_500_000).await;
        let receiver = harness.followers()[0];
        harness.wait_for_revision(receiver, revision, 5).await;
        let net = &harness.cluster.net;
        net.limit_bandwidth(&harness.name(receiver), SUPPORTED_BITS_PER_S / 4);

        let receiver = harness.replica(receiver);
        let (_, donor) = receiver.node().term_and_leader().unwrap();
        let worker = receiver.seams().runtime.worker("rebuild").unwrap();
        let started = Instant::now();
        let copy = receiver.node().fetch_copy(&donor, &*worker, &|_, _| Ok(()));
        assert_eq!(copy.await.err().map(|error| error.to_string()), None);

        // Each full chunk has taken 17 s.
        assert!(started.elapsed() > Duration::from_secs(34));
    });
}
