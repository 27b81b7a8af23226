//! A cluster with one server of the previous release. The format level stays at one that this server supports. If it is raised
//! anyway, the server stops before applying that entry, says what to do, and resumes from its own data once upgraded.

use super::regressions::invite_and_join;
use super::{CONFIG_MAPS, Harness, SEED, cluster, done, refused, run_scenario};
use crate::agents::Agents;
use crate::workload::ANSWER_TIMEOUT;
use eventstore::{Actor, Cause, Command, Intent, MAX_SUPPORTED_VERSION};
use http::Method;
use replica::Draft;
use serde_json::json;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const OLD_VERSION: u32 = MAX_SUPPORTED_VERSION - 1;
/// The leader checks every 5 s whether it can raise the version.
const SEVERAL_VERSION_CHECKS: Duration = Duration::from_secs(16);

/// A cluster with two upgraded servers, one of them the leader, and the index of the server that runs the previous release.
async fn mixed_cluster() -> (Harness, usize) {
    let mut servers = cluster(3);
    servers.use_previous_release();
    let mut harness = Harness::from_cluster(servers, 0).await;
    let old = harness.followers()[0];
    for index in (0..3).filter(|index| *index != old) {
        harness.cluster.crash(index);
        harness.cluster.upgrade(index);
        harness.cluster.start_with_retries(index).await;
        harness
            .until("a leader", 20, async || harness.leader())
            .await;
    }
    while harness.leader() == Some(old) {
        harness.cluster.crash(old);
        harness
            .until("another leader", 20, async || harness.leader())
            .await;
        harness.cluster.start_with_retries(old).await;
    }
    (harness, old)
}

fn check_version(harness: &Harness, version: u32, when: &str) {
    for (_, server, parts) in harness.cluster.alive() {
        let actual = parts.replica.view().level;
        assert_eq!(actual, version, "{} {when}", server.name);
    }
}

/// Raises the version without checking what the members support. Returns the event's revision.
async fn force_version_raise(harness: &Harness) -> u64 {
    let replica = harness.replica(harness.leader().unwrap());
    let draft = Draft {
        intent: Intent::Reconcile {
            what: "raise the level".into(),
        },
        expectations: Vec::new(),
        command: Command::RaiseVersion {
            level: MAX_SUPPORTED_VERSION,
        },
    };
    let name = "test".into();
    let mut request = replica.request(Actor::Server { name }, Cause::default());
    let proposed = replica.propose(&mut request, draft, Instant::now() + ANSWER_TIMEOUT);
    proposed.await.unwrap().revision()
}

/// Waits for a server's Raft node to fail, and returns the reason.
async fn wait_for_failure(harness: &Harness, index: usize) -> String {
    harness
        .until("the server to stop", 30, async || {
            harness.replica(index).node().status().failed.clone()
        })
        .await
}

async fn wait_for_catch_up(harness: &Harness, index: usize) {
    harness
        .until("the server to catch up", 60, async || {
            let leader = harness.replica(harness.leader()?).view();
            let follower = harness.replica(index).view();
            (follower.digest == leader.digest && follower.level == MAX_SUPPORTED_VERSION)
                .then_some(())
        })
        .await;
    let store = harness.replica(index).store().clone();
    store.verify(1..=store.view().revision, |_| ()).unwrap();
}

#[test]
fn version_is_raised_only_after_the_last_upgrade() {
    run_scenario(async {
        let (mut harness, old) = mixed_cluster().await;
        let leader = harness.leader().unwrap();
        sleep(SEVERAL_VERSION_CHECKS).await;
        check_version(&harness, OLD_VERSION, "while an old server answers");
        harness.cut_off(old);
        sleep(SEVERAL_VERSION_CHECKS).await;
        check_version(&harness, OLD_VERSION, "while the old server is partitioned");
        harness.cluster.net.heal();
        harness.cluster.crash(old);
        sleep(SEVERAL_VERSION_CHECKS).await;
        check_version(&harness, OLD_VERSION, "while the old server is down");
        assert_eq!(
            harness.leader(),
            Some(leader),
            "the leader changed during the test"
        );
        harness.cluster.upgrade(old);
        harness.cluster.start_with_retries(old).await;
        wait_for_version_raise(&harness).await;
    });
}

async fn wait_for_version_raise(harness: &Harness) {
    harness
        .until(
            "the format level to be raised",
            SEVERAL_VERSION_CHECKS.as_secs(),
            async || {
                let mut alive = harness.cluster.alive();
                alive
                    .all(|(_, _, parts)| parts.replica.view().level == MAX_SUPPORTED_VERSION)
                    .then_some(())
            },
        )
        .await;
}

#[test]
fn server_of_the_previous_release_joins_a_new_cluster_once_it_is_upgraded() {
    const LATE: usize = 2;
    run_scenario(async {
        let mut cluster = cluster(3);
        cluster.use_previous_release();
        for index in 0..LATE {
            cluster.upgrade(index);
            cluster.start(index).await.unwrap();
        }
        let agents = Agents::start(0, SEED, Vec::new(), &cluster, Instant::now());
        let mut harness = Harness { cluster, agents };
        wait_for_version_raise(&harness).await;

        harness.cluster.start(LATE).await.unwrap();
        check_upgrade_message(&wait_for_failure(&harness, LATE).await);

        harness.cluster.crash(LATE);
        harness.cluster.upgrade(LATE);
        harness.cluster.start_with_retries(LATE).await;
        wait_for_catch_up(&harness, LATE).await;
    });
}

fn check_upgrade_message(message: &str) {
    let upgrade = format!(
        "the format level is {MAX_SUPPORTED_VERSION}, but this binary supports levels up to {OLD_VERSION}: upgrade this server; its data is unchanged"
    );
    assert!(message.contains(&upgrade), "{message}");
}

#[test]
fn server_stops_before_applying_an_unsupported_version() {
    run_scenario(async {
        let (mut harness, old) = mixed_cluster().await;
        let raised = force_version_raise(&harness).await;
        check_upgrade_message(&wait_for_failure(&harness, old).await);
        let view = harness.replica(old).view();
        assert!(
            view.level == OLD_VERSION && view.revision < raised,
            "{} at {}",
            view.level,
            view.revision
        );
        // The other servers continue. After a restart, the old server stops with the same message.
        done(harness.create(harness.leader().unwrap(), "meanwhile").await);
        harness.cluster.crash(old);
        harness.cluster.start_with_retries(old).await;
        check_upgrade_message(&wait_for_failure(&harness, old).await);

        harness.cluster.crash(old);
        harness.cluster.upgrade(old);
        harness.cluster.start_with_retries(old).await;
        wait_for_catch_up(&harness, old).await;
    });
}

/// As a voter it would stop at the first entry, and the cluster of two would lose its quorum.
#[test]
fn learner_that_does_not_support_the_version_is_not_promoted() {
    run_scenario(async {
        let mut harness = Harness::from_cluster(cluster(1), 0).await;
        check_version(&harness, MAX_SUPPORTED_VERSION, "as the only server");
        let name = "server-2";
        let identity = invite_and_join(&harness, 0, name).await;
        let index = harness.cluster.add_joined(name.to_owned(), identity);
        // This affects only the new server, because the first is already running.
        harness.cluster.use_previous_release();
        harness.cluster.start(index).await.unwrap();
        let path = format!("/reckon/v1/members/{name}/promote");
        let expected = format!(
            "the format level is {MAX_SUPPORTED_VERSION}, but {name} supports levels up to {OLD_VERSION}: upgrade that server first"
        );
        harness
            .until(
                "the promotion to be refused because of the version",
                10,
                async || {
                    let answer = harness.call(0, Method::POST, &path, Some(&json!({}))).await;
                    refused(answer).1.contains(&expected).then_some(())
                },
            )
            .await;
        sleep(SEVERAL_VERSION_CHECKS).await;
        done(harness.create(0, "meanwhile").await);
        let is_voter = |harness: &Harness| {
            let members = harness.status(0).members;
            let mut newcomer = members.iter().filter(|member| member.name == name);
            newcomer.any(|member| member.voter)
        };
        assert!(!is_voter(&harness), "the outdated server was promoted");

        harness.cluster.crash(index);
        harness.cluster.upgrade(index);
        harness.cluster.start_with_retries(index).await;
        harness
            .until("the upgraded server to become a voter", 30, async || {
                is_voter(&harness).then_some(())
            })
            .await;
    });
}

/// The old server is down for longer than the log is retained, so it first meets the new version in a snapshot.
#[test]
fn snapshot_of_an_unsupported_version_is_not_installed() {
    run_scenario(async {
        let (mut harness, old) = mixed_cluster().await;
        let last_applied = harness.replica(old).node().status().applied;
        let before = harness.replica(old).view();
        harness.cluster.crash(old);
        force_version_raise(&harness).await;
        let leader = harness.leader().unwrap();
        for number in 0..100 {
            let map = json!({
                "metadata": {"name": format!("map-{number}")},
                "data": {"text": "4 KiB".repeat(820)},
            });
            done(
                harness
                    .call(leader, Method::POST, CONFIG_MAPS, Some(&map))
                    .await,
            );
        }
        harness
            .until("the log to be purged past the old server", 60, async || {
                (harness.replica(leader).node().status().purged > last_applied).then_some(())
            })
            .await;
        harness.cluster.start_with_retries(old).await;
        check_upgrade_message(&wait_for_failure(&harness, old).await);
        let view = harness.replica(old).view();
        assert_eq!(view.level, OLD_VERSION);
        assert!(view.revision >= before.revision);
        assert_eq!(harness.replica(old).snapshots_installed(), 0);
        done(harness.create(leader, "meanwhile").await);

        harness.cluster.crash(old);
        harness.cluster.upgrade(old);
        harness.cluster.start_with_retries(old).await;
        wait_for_catch_up(&harness, old).await;
        assert_eq!(harness.replica(old).snapshots_installed(), 1);
    });
}
