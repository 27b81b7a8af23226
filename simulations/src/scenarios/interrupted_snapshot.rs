//! A snapshot transfer interrupted by a broken connection or a crash of the receiver restarts cleanly while the other servers keep serving.

use super::{CONFIG_MAPS, Harness, done, run_scenario};
use http::Method;
use serde_json::json;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Large enough that the snapshot takes several 1 MiB chunks.
const LARGE_BYTES: usize = 600 << 10;
const LARGE_OBJECTS: usize = 12;

#[test]
fn interrupted_snapshot_restarts_and_leaves_no_files() {
    run_scenario(async {
        let mut harness = Harness::start(0, None).await;
        let leader = harness.leader().unwrap();
        let lagging = harness.followers()[0];
        let name = harness.name(lagging);
        let last_applied = harness.replica(lagging).node().status().applied;
        harness.cluster.crash(lagging);
        // The large objects trigger snapshots. The small ones outnumber the entries that the log retains before a snapshot.
        for number in 0..100 {
            done(harness.create(leader, &format!("small-{number}")).await);
        }
        for number in 0..LARGE_OBJECTS {
            let large = json!({
                "metadata": {"name": format!("large-{number}")},
                "data": {"text": format!("{number:03}").repeat(LARGE_BYTES / 3)},
            });
            let answer = harness
                .call(leader, Method::POST, CONFIG_MAPS, Some(&large))
                .await;
            done(answer);
        }
        harness
            .until("the log to be purged past the follower", 60, async || {
                (harness.replica(leader).node().status().purged > last_applied).then_some(())
            })
            .await;
        let before = harness.cluster.snapshots_installed();
        harness.cluster.start(lagging).await.unwrap();

        for fault in ["the wire is cut", "it dies"] {
            let source = harness.replica(leader).store().view();
            let disks = harness.cluster.servers[lagging].disks.clone();
            let started = Instant::now();
            while disks.received_bytes() == 0 {
                let revision = harness.replica(lagging).store().view().revision;
                assert!(
                    started.elapsed() < Duration::from_secs(60),
                    "{fault}: no snapshot data arrived; the follower is at revision {revision}, the leader at {}; {} snapshots installed, {before} before",
                    source.revision,
                    harness.cluster.snapshots_installed(),
                );
                sleep(Duration::from_micros(200)).await;
            }
            assert!(
                disks.received_bytes() < LARGE_BYTES * LARGE_OBJECTS,
                "{fault}: the snapshot arrived before it could be interrupted"
            );
            assert!(harness.replica(lagging).store().view().revision < source.revision);
            if fault == "it dies" {
                harness.cluster.crash(lagging);
            } else {
                harness.cut_off(lagging);
            }
            // The other servers do not wait for the follower.
            for round in 0..5 {
                let sent_at = Instant::now();
                let name = format!("meanwhile-{}-{round}", fault.replace(' ', "-"));
                done(harness.create(leader, &name).await);
                assert!(sent_at.elapsed() < Duration::from_secs(1), "{fault}");
            }
            sleep(Duration::from_secs(3)).await;
            assert!(
                harness.cluster.snapshots_installed() == before,
                "{fault}: a partial snapshot was installed"
            );
            if fault == "it dies" {
                harness.cluster.start(lagging).await.unwrap();
            } else {
                harness.cluster.net.heal();
            }
        }

        harness
            .until("the follower to catch up", 60, async || {
                let (follower, source) = (harness.replica(lagging), harness.replica(leader));
                let (follower, source) = (follower.store().view(), source.store().view());
                (follower.revision == source.revision && follower.digest == source.digest)
                    .then_some(())
            })
            .await;
        assert!(harness.cluster.snapshots_installed() > before);
        let store = harness.replica(lagging).store().clone();
        store.verify(1..=store.view().revision, |_| ()).unwrap();
        // The interrupted transfers leave no files.
        let disks = &harness.cluster.servers[lagging].disks;
        assert_eq!(disks.received_bytes(), 0);
        let received = disks.directory().list().unwrap();
        let received = received.iter().filter(|name| name.starts_with("received-"));
        assert_eq!(
            received.count(),
            1,
            "{name}: only the installed snapshot should remain"
        );
    });
}
