//! After a late round, a pause, a stale server or a deleted Node, the agents and the stored objects agree again.

use super::{CONFIG_MAPS, Harness, NODE_GRACE_S, cluster, done, run_scenario};
use crate::agents;
use crate::faults::agents::pause;
use crate::invariants::{converged, reported};
use crate::objects::{deployment, revision};
use crate::workload::{deliver, request};
use apiserver::response::Body;
use eventstore::{Key, View};
use http::{Method, Response, StatusCode, header};
use http_body_util::BodyExt;
use serde_json::json;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};
use uuid::Uuid;

const DEPLOYMENTS: &str = "/apis/apps/v1/namespaces/default/deployments";
const NODE: &str = "/api/v1/nodes/node-1";

async fn seconds(count: u64) {
    sleep(Duration::from_secs(count)).await;
}

impl Harness {
    /// A cluster with three ready pods for each node.
    async fn with_pods(servers: usize, nodes: u32) -> Self {
        let harness = Self::from_cluster(cluster(servers), nodes).await;
        seconds(5).await;

        let mut web = deployment("web");
        web["spec"]["replicas"] = json!(3 * nodes);
        done(harness.call(0, Method::POST, DEPLOYMENTS, Some(&web)).await);
        harness.converge(20).await;
        harness
    }

    fn view(&self) -> View {
        self.replica(self.leader().unwrap_or(0)).view()
    }

    fn difference(&self) -> Option<String> {
        let view = self.view();
        reported::difference(&view, self.agents.reports())
            .or_else(|| converged::unsettled(&[(String::new(), view)]))
    }

    async fn converge(&self, limit_s: u64) {
        seconds(limit_s).await;
        assert_eq!(self.difference(), None);
    }

    fn pods(&self) -> BTreeSet<Uuid> {
        self.view().list("pods", None).map(|it| it.uid()).collect()
    }

    fn lost_sessions(&self) -> usize {
        let view = self.view();
        view.sessions().filter(|(_, it)| it.lost.is_some()).count()
    }

    fn sessions_on(&self, server: usize) -> usize {
        let parts = self.cluster.servers[server].parts.as_ref();
        parts.unwrap().hub.len()
    }

    async fn open(&self, server: usize, path: &str) -> Response<Body> {
        let (frontends, net) = (&self.cluster.frontends, &self.cluster.net);
        let request = request(frontends, Method::GET, path, None).unwrap();
        let name = self.name(server);
        let delivered = deliver(frontends, net, "client-0", &name, request).await;
        delivered.ok().expect("the server answers").0
    }

    async fn watch(&self, server: usize, from: u64) -> Response<Body> {
        let path = format!("{CONFIG_MAPS}?watch=1&resourceVersion={from}");
        self.open(server, &path).await
    }
}

/// The rest of a stream, if it ends within `limit_s`.
async fn rest(response: Response<Body>, limit_s: u64) -> Option<String> {
    let body = timeout(Duration::from_secs(limit_s), response.into_body().collect());
    let bytes = body.await.ok()?.unwrap().to_bytes();
    Some(String::from_utf8(bytes.to_vec()).unwrap())
}

#[test]
fn a_round_that_commits_after_a_new_session_leaves_no_pod_unready() {
    run_scenario(async {
        let mut harness = Harness::with_pods(1, 1).await;
        let runtime = harness.cluster.servers[0].runtime.clone();
        runtime.set_round_delay(Duration::from_secs(7));
        harness.agents.stop(1);
        let is_lost = async || (harness.lost_sessions() == 1).then_some(());
        harness.until("the session to be lost", 30, is_lost).await;

        harness.agents.restart(1);
        let is_late = async || {
            reported::difference(&harness.view(), harness.agents.reports())
                .filter(|it| it.contains("NodeNotReady"))
        };
        harness.until("the late round", 30, is_late).await;
        runtime.set_round_delay(Duration::ZERO);

        harness.converge(20).await;
    });
}

#[test]
fn an_idle_cluster_writes_nothing() {
    run_scenario(async {
        let harness = Harness::with_pods(3, 3).await;
        let changes = || ["pods", "nodes"].map(|resource| harness.view().last_change(resource));
        let before = changes();

        harness.converge(600).await;

        assert_eq!(changes(), before);
    });
}

#[test]
fn a_paused_server_loses_no_node() {
    run_scenario(async {
        let harness = Harness::with_pods(1, 3).await;
        let before = harness.view().last_change("pods");

        let duration = Duration::from_secs(5 * NODE_GRACE_S);
        pause(&harness.cluster, &harness.agents, duration).await;

        for _ in 0..300 {
            assert_eq!(harness.lost_sessions(), 0);
            sleep(Duration::from_millis(100)).await;
        }
        assert_eq!(harness.view().last_change("pods"), before);
    });
}

#[test]
fn agents_that_restart_under_a_throttled_leader_lose_no_node_and_a_dead_one_is_lost() {
    run_scenario(async {
        let mut harness = Harness::with_pods(1, 4).await;
        let runtime = harness.cluster.servers[0].runtime.clone();
        let is_lost = |harness: &Harness, index| {
            let view = harness.view();
            view.session(&agents::name(index)).unwrap().lost.is_some()
        };

        (1..=4).for_each(|index| harness.agents.stop(index));
        let stopped = Instant::now();
        seconds(NODE_GRACE_S - 3).await;
        runtime.set_apply_delay(Duration::from_secs(3));
        runtime.set_disk_latency(Duration::from_secs(1));
        (1..=3).for_each(|index| harness.agents.restart(index));

        while stopped.elapsed() < Duration::from_secs(5 * NODE_GRACE_S) {
            assert!(!(1..=3).any(|index| is_lost(&harness, index)));
            sleep(Duration::from_millis(100)).await;
        }
        assert!(is_lost(&harness, 4));
    });
}

#[test]
fn a_server_that_is_cut_off_ends_its_watches_and_refuses_new_ones() {
    run_scenario(async {
        let harness = Harness::start(0, None).await;
        let (leader, follower) = (harness.leader().unwrap(), harness.followers()[0]);
        let from = revision(&done(harness.create(follower, "before").await));
        let follow = "/reckon/v1/changes?follow=true&user=nobody";
        let (watch, changes) = (
            harness.watch(follower, from).await,
            harness.open(follower, follow).await,
        );
        let healthy = harness.watch(leader, from).await;

        harness.cut_off(follower);
        let (watch, changes) = tokio::join!(rest(watch, 13), rest(changes, 13));
        assert_eq!(watch.as_deref(), Some(""));
        let changes = changes.unwrap();
        assert!(
            changes.contains("continue") && !changes.contains("Failure"),
            "{changes}"
        );

        for refused in [
            harness.watch(follower, from).await,
            harness.open(follower, follow).await,
        ] {
            assert_eq!(refused.status(), StatusCode::TOO_MANY_REQUESTS);
            assert_eq!(refused.headers()[header::RETRY_AFTER], "1");
        }
        let local = format!("{CONFIG_MAPS}/before?resourceVersion=0");
        done(harness.call(follower, Method::GET, &local, None).await);
        assert_eq!(rest(healthy, 60).await, None);

        harness.cluster.net.heal();
        seconds(3).await;
        assert_eq!(harness.watch(follower, from).await.status(), StatusCode::OK);
    });
}

#[test]
fn agents_and_watches_leave_a_follower_that_lags() {
    run_scenario(async {
        let harness = Harness::with_pods(3, 6).await;
        let leader = harness.leader().unwrap();
        let followers = harness.followers().into_iter();
        let lagging = followers.max_by_key(|it| harness.sessions_on(*it)).unwrap();
        assert!(harness.sessions_on(lagging) > 0);
        let watch = harness.watch(lagging, harness.view().revision).await;
        let pods = harness.pods();

        let runtime = &harness.cluster.servers[lagging].runtime;
        runtime.set_apply_delay(Duration::from_secs(120));
        let mut other = deployment("other");
        other["spec"]["replicas"] = json!(6);
        done(
            harness
                .call(leader, Method::POST, DEPLOYMENTS, Some(&other))
                .await,
        );

        assert_eq!(rest(watch, 14).await.as_deref(), Some(""));
        harness.converge(15).await;
        assert_eq!(harness.sessions_on(lagging), 0);
        assert!(harness.pods().is_superset(&pods));
    });
}

#[test]
fn a_slow_leader_or_lone_server_keeps_its_watches() {
    for servers in [1, 3] {
        run_scenario(async {
            let harness = Harness::from_cluster(cluster(servers), 0).await;
            let leader = harness.leader().unwrap();
            let watch = harness.watch(leader, harness.view().revision).await;

            let runtime = &harness.cluster.servers[leader].runtime;
            runtime.set_apply_delay(Duration::from_secs(14));
            let (_, ended) = tokio::join!(harness.create(leader, "slow"), rest(watch, 14));

            assert_eq!(ended, None, "{servers} servers");
        });
    }
}

#[test]
fn agents_keep_their_pods_while_no_server_has_a_majority() {
    run_scenario(async {
        let harness = Harness::with_pods(3, 3).await;
        let (pods, before) = (harness.pods(), harness.view().last_change("pods"));

        (0..3).for_each(|index| harness.cut_off(index));
        seconds(60).await;
        let kept = harness.agents.reports().map(|it| it.pods.len());
        assert_eq!(kept.sum::<usize>(), pods.len());

        harness.cluster.net.heal();
        harness.converge(30).await;
        assert_eq!(harness.view().last_change("pods"), before);
    });
}

#[test]
fn a_deleted_node_with_a_workload_returns_as_it_was() {
    run_scenario(async {
        let harness = Harness::with_pods(3, 2).await;
        let marks = json!({
            "metadata": {"labels": {"pool": "db"}, "annotations": {"owner": "team-a"}},
            "spec": {"taints": [{"key": "pool", "effect": "NoSchedule"}]},
        });
        let before = done(harness.call(0, Method::PATCH, NODE, Some(&marks)).await);
        let pods = harness.pods();

        done(harness.call(0, Method::DELETE, NODE, None).await);
        harness.converge(120).await;

        let after = done(harness.call(0, Method::GET, NODE, None).await);
        for path in ["/metadata/labels", "/metadata/annotations", "/spec"] {
            assert_eq!(after.pointer(path), before.pointer(path), "{path}");
        }
        assert_eq!(harness.pods(), pods);
        let path = "/api/v1/events?fieldSelector=reason=NodeReturned";
        let events = done(harness.call(0, Method::GET, path, None).await);
        let message = events["items"][0]["message"].as_str().unwrap();
        assert!(message.contains("kubectl drain node-1"), "{message}");
    });
}

#[test]
fn a_deleted_node_that_was_cordoned_stays_away_until_its_agent_restarts() {
    run_scenario(async {
        let mut harness = Harness::with_pods(3, 2).await;
        let cordon = json!({"spec": {"unschedulable": true}});
        done(harness.call(0, Method::PATCH, NODE, Some(&cordon)).await);
        let is_absent =
            |harness: &Harness| harness.view().get(&Key::node_object("node-1")).is_none();

        done(harness.call(0, Method::DELETE, NODE, None).await);
        seconds(30).await;
        harness.fail_over("meanwhile").await;
        harness.cluster.net.break_connections("node-1");
        seconds(60).await;

        assert!(is_absent(&harness));
        let pods = Vec::from_iter(harness.agents.reports().map(|it| it.pods.len()));
        assert_eq!((pods, harness.pods().len()), (vec![0, 6], 6));

        harness.agents.restart(1);
        harness.converge(10).await;
        let node = done(harness.call(0, Method::GET, NODE, None).await);
        assert!(node["spec"]["unschedulable"].is_null());
    });
}
