//! What an archive costs while one Lease is renewed: no more when it is old, in a versioned bucket, or without the right to delete.

mod bucket;

use std::sync::Arc;
use std::time::Duration;

use archive::new_base::{self, When};
use archive::{Archive, Policy, StoreSource, write};
use http::Method;
use serde_json::json;
use tokio::time::{Instant, sleep_until};

use super::{Harness, cluster, done, run_scenario};
use bucket::{Bucket, Counts};

const LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces/default/leases";
const HOUR_S: u64 = 3_600;
const FILE_EVERY_S: u64 = 5;

struct Scene {
    harness: Harness,
    bucket: Bucket,
    renewals: u64,
}

impl Scene {
    /// One server, whose archive has this many small files already, with the bases that were due.
    async fn start(old_files: u64, policy: Policy, refuses_deletion: bool) -> Self {
        let mut scene = Self {
            harness: Harness::from_cluster(cluster(1), 0).await,
            bucket: Bucket::default(),
            renewals: 0,
        };
        let archive = Archive::in_store("memory:///", Arc::new(scene.bucket.clone()));
        let lease = json!({"metadata": {"name": "operator"}, "spec": {"holderIdentity": "a"}});
        done(
            scene
                .harness
                .call(0, Method::POST, LEASES, Some(&lease))
                .await,
        );
        let source = StoreSource {
            store: scene.harness.replica(0).store().clone(),
            segment_bytes: 1,
        };
        let mut end = None;
        while scene.renewals < old_files {
            for _ in 0..old_files.div_ceil(100) {
                scene.renew().await;
            }
            let written = write(&archive, &source, end.as_ref(), |_| {})
                .await
                .unwrap();
            let when = When::Due(policy.base_bytes);
            new_base::write(&archive, &source, &written, None, when)
                .await
                .unwrap();
            end = Some(written);
        }
        drop(source);
        scene.bucket.state.lock().unwrap().refuses_deletion = refuses_deletion;
        let cluster = &mut scene.harness.cluster;
        cluster.crash(0);
        cluster.archive = Some(archive);
        cluster.archive_policy = policy;
        cluster.start(0).await.unwrap();
        scene
    }

    async fn renew(&mut self) {
        self.renewals += 1;
        let time = format!("2027-01-01T00:00:00.{:06}Z", self.renewals % 1_000_000);
        let patch = json!({"spec": {"renewTime": time}});
        let path = format!("{LEASES}/operator");
        done(
            self.harness
                .call(0, Method::PATCH, &path, Some(&patch))
                .await,
        );
    }

    /// The requests of the next seconds, at whose end the archive must be proved.
    async fn measure(&mut self, seconds: u64) -> Counts {
        self.bucket.state.lock().unwrap().counts = Counts::default();
        let started = Instant::now();
        let mut revisions = Vec::new();
        for turn in 1..=seconds / FILE_EVERY_S {
            sleep_until(started + Duration::from_secs(turn * FILE_EVERY_S)).await;
            self.renew().await;
            revisions.push(self.harness.replica(0).view().revision);
        }
        let parts = self.harness.cluster.servers[0].parts.as_ref().unwrap();
        let status = archive::status(&parts.replica, &parts.archiving).unwrap();
        assert!(status.proof().unwrap().revision >= revisions[revisions.len() - 4]);
        self.bucket.state.lock().unwrap().counts
    }
}

fn total(counts: Counts) -> u64 {
    counts.writes + counts.listings + counts.reads
}

#[test]
fn old_files_that_cannot_be_deleted_cost_no_requests() {
    run_scenario(async {
        let mut results = Vec::new();
        for (old_files, refuses_deletion) in [(0, false), (2_500, true)] {
            let mut scene = Scene::start(old_files, Policy::default(), refuses_deletion).await;
            scene.measure(420).await;
            let counts = scene.measure(600).await;
            let per_month = (counts.writes + counts.listings) * 30 * 24 * HOUR_S / 600;
            assert!(per_month < 1_000_000, "{old_files} old files: {counts:?}");
            results.push(total(counts));
        }
        assert!(results[1] < 2 * results[0], "{results:?}");
    });
}

/// With this policy the leader's hour takes 2 minutes, and its day 48.
#[test]
fn listings_pass_no_more_delete_markers_as_those_pile_up() {
    run_scenario(async {
        let policy = Policy {
            list_s: 10,
            ..Policy::default()
        };
        let mut scene = Scene::start(0, policy, false).await;
        scene.measure(120).await;
        let early = scene.measure(240).await;
        scene.measure(480).await;
        let late = scene.measure(240).await;
        assert!(
            0 < late.passed && late.passed < early.passed * 3 / 2,
            "{early:?}, then {late:?}"
        );
    });
}

/// The first day begins with the server's start, so it includes the reads of a new prover.
#[test]
#[ignore = "benchmark"]
fn full_bench_recovery_requests_a_day() {
    let month = 30 * 24 * HOUR_S / FILE_EVERY_S;
    for (what, old_files, refuses_deletion) in [
        ("a new archive", 0, false),
        ("a month of unmerged files", month, true),
    ] {
        run_scenario(async {
            let mut scene = Scene::start(old_files, Policy::default(), refuses_deletion).await;
            let counts = scene.measure(24 * HOUR_S).await;
            println!("{what}: {} requests a day; {counts:?}", total(counts));
        });
    }
}
