//! When the driver gives a control loop a pass.

use crate::harness::{MAPS, Server, cluster, lead, map, server};
use apiserver::control_loop::{self, ControlLoop, RESYNC_INTERVAL, RunsOn, Schedule, Trigger};
use async_trait::async_trait;
use eventstore::{Key, View};
use serde_json::json;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::time::sleep;

const SECOND: Duration = Duration::from_secs(1);

/// Counts its passes, each of which takes a second.
#[derive(Clone)]
struct Counter {
    runs_on: RunsOn,
    wait: Duration,
    passes: Arc<AtomicUsize>,
}

#[async_trait]
impl ControlLoop for Counter {
    fn schedule(&self) -> Schedule {
        let watched = Key::new("configmaps", "default", "watched");
        Schedule {
            name: "counter",
            runs_on: self.runs_on,
            triggers: vec![Trigger::Resource("secrets"), Trigger::Object(watched)],
            min_interval: SECOND / 10,
        }
    }

    async fn pass(&mut self, _: View, _: bool) -> Duration {
        self.passes.fetch_add(1, Ordering::Relaxed);
        sleep(SECOND).await;
        self.wait
    }
}

impl Counter {
    fn start(server: &Server, runs_on: RunsOn, wait: Duration) -> Self {
        let counter = Self {
            runs_on,
            wait,
            passes: Arc::default(),
        };
        control_loop::spawn(server.replica(), counter.clone());
        counter
    }

    /// Waits, and returns the number of passes since the last call.
    async fn passes_after(&self, wait: Duration) -> usize {
        sleep(wait).await;
        self.passes.swap(0, Ordering::Relaxed)
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_change_of_a_trigger_brings_a_pass() {
    let server = server().await;
    let counter = Counter::start(&server, RunsOn::Leader, RESYNC_INTERVAL);
    assert_eq!(counter.passes_after(3 * SECOND).await, 1);
    let watched = format!("{MAPS}/watched");
    for (method, path, body, passes) in [
        ("POST", MAPS, map("other", ""), 0),
        ("POST", MAPS, map("watched", ""), 1),
        ("DELETE", &watched, json!({}), 1),
        (
            "POST",
            "/api/v1/namespaces/default/secrets",
            json!({"metadata": {"name": "s"}}),
            1,
        ),
    ] {
        assert!(server.json(method, path, body).await.0 < 300);
        assert_eq!(
            counter.passes_after(SECOND / 5).await,
            passes,
            "{method} {path}"
        );
        assert_eq!(counter.passes_after(3 * SECOND).await, 0, "{method} {path}");
    }
}

#[tokio::test(start_paused = true)]
async fn changes_during_a_pass_bring_one_more() {
    let server = server().await;
    let counter = Counter::start(&server, RunsOn::Leader, RESYNC_INTERVAL);
    assert_eq!(counter.passes_after(SECOND / 10).await, 1);
    assert_eq!(server.json("POST", MAPS, map("watched", "1")).await.0, 201);
    assert_eq!(
        server
            .json("PUT", &format!("{MAPS}/watched"), map("watched", "2"))
            .await
            .0,
        200
    );
    assert_eq!(counter.passes_after(10 * SECOND).await, 1);
}

#[tokio::test(start_paused = true)]
async fn a_loop_runs_again_after_its_own_wait_unless_the_server_is_fenced() {
    let server = server().await;
    let [soon, never] =
        [9 * SECOND, Duration::MAX].map(|wait| Counter::start(&server, RunsOn::EveryServer, wait));
    assert_eq!(soon.passes_after(65 * SECOND).await, 7);
    assert_eq!(never.passes_after(Duration::ZERO).await, 2);
    server.replica().raise_fence("by the test".into());
    assert_eq!(soon.passes_after(20 * SECOND).await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_leaders_loop_follows_the_leadership() {
    let servers = cluster(3).await;
    lead(&servers, 0).await;
    sleep(SECOND).await;
    let of_leader = Counter::start(&servers[1], RunsOn::Leader, RESYNC_INTERVAL);
    let of_all = Counter::start(&servers[1], RunsOn::EveryServer, RESYNC_INTERVAL);
    assert_eq!(of_all.passes_after(SECOND).await, 1);
    for (leader, passes) in [(0, 0), (1, 1), (2, 0), (1, 1)] {
        lead(&servers, leader).await;
        assert_eq!(
            of_leader.passes_after(3 * SECOND).await,
            passes,
            "{leader} leads"
        );
    }
}
