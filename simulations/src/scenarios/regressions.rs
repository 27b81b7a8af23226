//! Bugs that seeds once found, each as a scripted scenario, because a seed's run changes whenever a kind of fault is added.
//!
//! These bugs have tests closer to their cause:
//!
//! | seed | bug | test |
//! |---|---|---|
//! | 1 | a newly opened session was treated as unreported, and stayed lost | `nodes::session_liveness` |
//! | 10 | a restore wrote an object that was terminating at the restored revision over a newer one of the same name | `restore::what_was_being_deleted_is_not_wanted_back` |
//! | 77 | a duplicate of a snapshot transfer's first message deleted the installed database | `raft::snapshot::duplicate_begin_does_not_restart_a_transfer` |
//! | 78 | a duplicated batch of forwarded proposals was processed twice | `replica::forward::a_message_that_comes_again_is_not_read` |
//! | 96 | a Raft failure that a request discovered was not published | `raft::node::publisher::raft_failure_during_a_request_is_published` |
//! | 96 | a failed log write with no waiter was not reported | `raft::log_store::failure_of_a_background_write_is_published` |
//! | 97 | a server that shut down before applying any entry treated its state as corrupt on restart | `eventstore_disk::start::store_stopped_before_its_first_entry_reopens` |
//! | – | a received snapshot was deleted when the last step of its installation failed, but the next start needed it | `raft::nodes::snapshot::late_installation_failure_keeps_the_received_database` |
//! | – | a stopped server was kept alive by its own RPC handler | `simulations::cluster::stopped_server_is_freed` |

use super::{CONFIG_MAPS, Harness, done, refused, run_scenario};
use crate::cluster::SimCluster;
use crate::fakes::{SimDisks, SimRng};
use crate::invariants::leaks::Incarnations;
use crate::workload::prepare;
use http::{Method, StatusCode};
use serde_json::json;
use server::config::Joined;
use std::time::Duration;
use tokio::time::sleep;

const MEMBERS: &str = "/reckon/v1/members";
const RESTORE: &str = "/reckon/v1/restore";
const ROLLOUT: &str = "deployment.kubernetes.io/revision";

/// Invites a server and sends its join request. Returns its member id and the cluster id.
pub(super) async fn invite_and_join(harness: &Harness, server: usize, name: &str) -> Joined {
    let body = json!({"name": name, "address": format!("{name}:6443"), "promote": true});
    done(
        harness
            .call(server, Method::POST, MEMBERS, Some(&body))
            .await,
    );
    let (path, empty) = ("/reckon/v1/join", json!({}));
    let join = harness.call_as(name, server, Method::POST, path, Some(&empty));
    let identity = done(join.await);
    Joined {
        id: identity["id"].as_u64().unwrap(),
        cluster: identity["cluster"].as_str().unwrap().to_owned(),
    }
}

/// Seed 46: a server that had missed a join answered a request to remove the new member with "not a member".
#[test]
fn seed_46_stale_server_does_not_deny_a_new_member() {
    run_scenario(async {
        let harness = Harness::start(0, None).await;
        let (leader, isolated) = (harness.leader().unwrap(), harness.followers()[0]);
        harness.cut_off(isolated);
        let body = json!({"name": "server-4", "address": "server-4:6443"});
        done(
            harness
                .call(leader, Method::POST, MEMBERS, Some(&body))
                .await,
        );
        let (path, empty) = (format!("{MEMBERS}/server-4/remove"), json!({}));
        let remove = async || {
            harness
                .call(isolated, Method::POST, &path, Some(&empty))
                .await
        };
        let (code, message) = refused(remove().await);
        assert_eq!(code, StatusCode::SERVICE_UNAVAILABLE, "{message}");
        harness.cluster.net.heal();
        done(remove().await);
    });
}

/// Seed 7: a restore of a live cluster never finished, because a controller kept incrementing the rollout counter that it restored.
#[test]
fn seed_7_restore_finishes_although_the_rollout_counter_changes() {
    run_scenario(async {
        let harness = Harness::start(2, None).await;
        let cluster = &harness.cluster;
        prepare(&cluster.frontends, &cluster.net, &cluster.names()).await;
        let path = "/apis/apps/v1/namespaces/default/deployments/web-0";
        let deployment = async || done(harness.call(0, Method::GET, path, None).await);
        let rolled_out = async |count: &str, image: &str| {
            let waited = harness.until("the rollout", 60, async || {
                let now = deployment().await;
                let complete = now["metadata"]["annotations"][ROLLOUT] == count
                    && now["spec"]["template"]["spec"]["containers"][0]["image"] == image
                    && now["status"]["availableReplicas"] == 2
                    && now["status"]["updatedReplicas"] == 2;
                complete.then_some(())
            });
            waited.await;
        };
        rolled_out("1", "web:1").await;
        let at = harness.replica(0).view().revision;
        let mut new = deployment().await;
        new["spec"]["template"]["spec"]["containers"][0]["image"] = "web:2".into();
        done(harness.call(0, Method::PUT, path, Some(&new)).await);
        rolled_out("2", "web:2").await;
        let body = json!({"at": at.to_string()});
        let response = done(harness.call(0, Method::POST, RESTORE, Some(&body)).await);
        let revisions = response["revisions"].as_array().map_or(0, Vec::len);
        assert_eq!(revisions, 1, "{response}");
        // Returning to the old template counts as another rollout.
        rolled_out("3", "web:1").await;
    });
}

/// Seed 43: a leader added a learner and was lost before committing the change. The next leader knew the learner's disk but not its
/// membership, and dropped it.
#[test]
fn seed_43_learner_added_by_a_lost_leader_is_added_again() {
    run_scenario(async {
        let mut harness = Harness::start(0, None).await;
        let (leader, followers) = (harness.leader().unwrap(), harness.followers());
        let name = "server-4";
        let identity = invite_and_join(&harness, leader, name).await;
        let id = identity.id;
        // Partition the leader before it adds the learner, and for longer than the election timeout. The learner can reach all servers long
        // before a new leader is elected.
        harness.cut_off(leader);
        let index = harness.cluster.add_joined(name.to_owned(), identity);
        harness.cluster.start(index).await.unwrap();
        sleep(Duration::from_secs(15)).await;
        let has_learner = |server: usize| {
            let members = harness.status(server).members;
            members.iter().any(|member| member.id == id)
        };
        assert!(
            has_learner(leader),
            "the partitioned leader did not add the learner"
        );
        assert!(harness.leader().is_some_and(|now| now != leader));
        harness.cluster.net.heal();
        harness
            .until("the learner to become a voter", 60, async || {
                let members = harness.status(followers[0]).members;
                let is_voter = members.iter().any(|member| member.id == id && member.voter);
                is_voter.then_some(())
            })
            .await;
    });
}

/// Seed 222: a disk that was rolled back to before its first entry named no peer to ask, so the rollback went unnoticed.
#[test]
fn seed_222_rollback_to_an_empty_log_is_noticed() {
    run_scenario(async {
        let mut harness = Harness::start(0, None).await;
        let identity = invite_and_join(&harness, harness.leader().unwrap(), "server-4").await;
        let (index, image) = (
            harness.cluster.add_joined("server-4".to_owned(), identity),
            SimDisks::new(SimRng::new(1, 1)),
        );
        harness.cluster.start(index).await.unwrap();
        image.copy_from(&harness.cluster.servers[index].disks);
        sleep(Duration::from_secs(15)).await;
        harness.cluster.crash(index);
        harness.cluster.servers[index].disks.copy_from(&image);
        harness.cluster.start(index).await.unwrap();
        let rollback = harness
            .until("the rollback to be noticed", 8, async || {
                harness.replica(index).node().rollback()
            })
            .await;
        assert_eq!(rollback.found.index, 0);
    });
}

/// Seed 281: every peer that the old disk named had been replaced, so the server had nobody to ask.
#[test]
fn seed_281_rollback_to_before_all_peers_is_noticed() {
    run_scenario(async {
        let mut harness = Harness::start(0, None).await;
        let (image, pause) = (SimDisks::new(SimRng::new(1, 1)), Duration::from_secs(15));
        sleep(pause).await;
        image.copy_from(&harness.cluster.servers[0].disks);
        for (old, new) in [(1, "server-4"), (2, "server-5")] {
            let identity = invite_and_join(&harness, 0, new).await;
            let index = harness.cluster.add_joined(new.to_owned(), identity);
            harness.cluster.start(index).await.unwrap();
            sleep(pause).await;
            let path = format!("{MEMBERS}/{}/remove", harness.name(old));
            done(harness.call(0, Method::POST, &path, Some(&json!({}))).await);
            sleep(pause).await;
            harness.cluster.crash(old);
        }
        harness.cluster.crash(0);
        sleep(pause).await;
        harness.cluster.servers[0].disks.copy_from(&image);
        harness.cluster.start(0).await.unwrap();
        let noticed = async || harness.replica(0).node().rollback();
        let rollback = harness
            .until("the rollback to be noticed", 8, noticed)
            .await;
        assert!(rollback.found < rollback.acknowledged);
    });
}

/// Seed 291: a disk from the time when the server was the only voter made it serve a history of its own, and refuse the other servers.
#[test]
fn seed_291_rollback_to_the_only_voter_is_fenced() {
    run_scenario(async {
        let cluster = SimCluster::new(1, 1, None, 8, Incarnations::default());
        let mut harness = Harness::from_cluster(cluster, 0).await;
        let image = SimDisks::new(SimRng::new(1, 1));
        let pause = Duration::from_secs(15);
        sleep(pause).await;
        image.copy_from(&harness.cluster.servers[0].disks);
        for name in ["server-2", "server-3"] {
            let identity = invite_and_join(&harness, 0, name).await;
            let index = harness.cluster.add_joined(name.to_owned(), identity);
            harness.cluster.start(index).await.unwrap();
            sleep(pause).await;
        }
        done(harness.create(0, "acknowledged").await);
        sleep(pause).await;

        // One other server is no majority, so neither side gives way.
        harness.cluster.crash(2);
        harness.cluster.crash(0);
        harness.cluster.servers[0].disks.copy_from(&image);
        harness.cluster.start(0).await.unwrap();
        sleep(pause).await;
        done(harness.create(0, "only-here").await);
        assert_eq!(harness.replica(0).fenced(), None);
        assert_eq!(harness.replica(1).fenced(), None);

        harness.cluster.start(2).await.unwrap();
        let fenced = async || harness.replica(0).fenced();
        let reason = harness.until("the fence", 15, fenced).await;
        for part in ["server-2 and server-3 committed", "Only it has revisions"] {
            assert!(reason.contains(part), "{part:?} is not in {reason:?}");
        }
        let (code, _) = refused(harness.create(0, "never").await);
        assert_eq!(code, StatusCode::SERVICE_UNAVAILABLE);
        let path = format!("{CONFIG_MAPS}/acknowledged");
        for server in [1, 2] {
            done(harness.call(server, Method::GET, &path, None).await);
            done(harness.create(server, &format!("after-{server}")).await);
        }
    });
}

/// Seed 27: a server stopped while it was first asking its peers about a rollback, and the leader's calls waited for that forever.
#[test]
fn seed_27_server_that_stops_during_its_start_is_freed() {
    run_scenario(async {
        let incarnations = Incarnations::default();
        let cluster = SimCluster::new(1, 3, None, 8, incarnations.clone());
        let mut harness = Harness::from_cluster(cluster, 0).await;
        let (restarted, silent) = (harness.followers()[0], harness.followers()[1]);
        harness.cut_off(silent);
        harness.cluster.crash(restarted);
        harness.cluster.start(restarted).await.unwrap();
        sleep(Duration::from_millis(400)).await;
        harness.cluster.crash(restarted);
        sleep(Duration::from_secs(61)).await;
        incarnations.check_crashed_freed().unwrap();
    });
}
