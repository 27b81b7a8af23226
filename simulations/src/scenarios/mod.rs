//! Scripted scenarios, one per file, for cases that random faults would not produce or not isolate.

mod archive_cost;
mod can_lose;
mod clock_jumps;
mod commits;
mod convergence;
mod devices;
mod disk_full;
mod diverged;
mod early_ack;
mod failed_reads;
mod first_round;
mod forwarded;
mod generated_faults;
mod high_latency;
mod interrupted_snapshot;
mod isolated_follower;
mod log_versions;
mod membership_changes;
mod nodes_cut_off;
mod outage;
mod partial_partition;
mod pending_outcome;
mod regressions;
mod renewals;
mod repeated_proposal;
mod retention;
mod slow_disk;
mod slow_link;
mod starts;
mod superseded_session;
mod undo;
mod undo_twins;

use crate::agents::Agents;
use crate::cluster::SimCluster;
use crate::invariants::leaks::Incarnations;
use crate::invariants::panics;
use crate::run::runtime;
use crate::workload::{ANSWER_TIMEOUT, Answer, call};
use http::{Method, StatusCode};
use replica::Tamper;
use replica::config::HistoryRetention;
use replica::{Replica, Status};
use serde_json::{Value, json};
use std::ops::Range;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

const SEED: u64 = 1;
const CONFIG_MAPS: &str = "/api/v1/namespaces/default/configmaps";
const NODE_GRACE_S: u64 = 8;

/// A running cluster with its nodes, and a client that can reach every server.
struct Harness {
    cluster: SimCluster,
    agents: Agents,
}

/// Runs a scenario on its own runtime, and fails if any task panicked.
fn run_scenario<F: Future<Output = ()>>(scenario: F) {
    panics::start_recording();
    let runtime = runtime(SEED);
    runtime.block_on(scenario);
    runtime.shutdown_background();
    assert_eq!(panics::check(), Ok(()));
}

/// `RECKON_SEEDS=from..to` replaces a long test's seeds.
fn seeds(default: Range<u64>) -> Range<u64> {
    let Ok(given) = std::env::var("RECKON_SEEDS") else {
        return default;
    };
    let (from, to) = given.split_once("..").expect("RECKON_SEEDS is from..to");
    from.parse().unwrap()..to.parse().unwrap()
}

/// A cluster whose servers are not started yet.
fn cluster(servers: usize) -> SimCluster {
    SimCluster::new(SEED, servers, None, NODE_GRACE_S, Incarnations::default())
}

impl Harness {
    /// Starts three servers and waits until they accept writes. `tamper` alters the entries that the server with this index applies.
    async fn start(nodes: u32, tamper: Option<(usize, Tamper)>) -> Self {
        let mut cluster = cluster(3);
        if let Some((index, tamper)) = tamper {
            cluster.servers[index].tamper = Some(tamper);
        }
        Self::from_cluster(cluster, nodes).await
    }

    /// Starts three servers with limited history retention.
    async fn with_retention(retention: HistoryRetention) -> Self {
        let mut cluster = cluster(3);
        cluster.retention = retention;
        Self::from_cluster(cluster, 0).await
    }

    /// Starts the cluster's servers and `nodes` agents, and waits until the default namespace is ready.
    async fn from_cluster(mut cluster: SimCluster, nodes: u32) -> Self {
        let started = Instant::now();
        for index in 0..cluster.servers.len() {
            cluster.start(index).await.unwrap();
        }
        let agents = Agents::start(nodes, SEED, cluster.names(), &cluster, started);
        let harness = Self { cluster, agents };
        harness
            .until("a namespace to write to", 60, async || {
                harness.leader()?;
                let path = "/api/v1/namespaces/default/serviceaccounts/default";
                let answer = harness.call(0, Method::GET, path, None).await;
                matches!(answer, Answer::Done(_)).then_some(())
            })
            .await;
        harness
    }

    fn replica(&self, index: usize) -> &Replica {
        &self.cluster.servers[index].parts.as_ref().unwrap().replica
    }

    fn status(&self, index: usize) -> Status {
        self.replica(index).status()
    }

    fn leader(&self) -> Option<usize> {
        self.cluster.leader()
    }

    /// The servers that do not lead.
    fn followers(&self) -> Vec<usize> {
        let leader = self.leader();
        let all = 0..self.cluster.servers.len();
        all.filter(|index| Some(*index) != leader).collect()
    }

    fn name(&self, index: usize) -> String {
        self.cluster.servers[index].name.clone()
    }

    /// Partitions a server from the other two. Clients and agents can still reach it.
    fn cut_off(&self, index: usize) {
        let others = (0..3).filter(|other| *other != index);
        let others: Vec<_> = others.map(|other| self.name(other)).collect();
        self.cluster.net.cut(&[self.name(index)], &others);
    }

    async fn call(
        &self,
        server: usize,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> Answer {
        self.call_as("client-0", server, method, path, body).await
    }

    async fn call_as(
        &self,
        user: &str,
        server: usize,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> Answer {
        let (frontends, net) = (&self.cluster.frontends, &self.cluster.net);
        let name = self.name(server);
        let response = call(frontends, net, user, &name, method, path, body);
        timeout(ANSWER_TIMEOUT * 7, response)
            .await
            .unwrap_or(Answer::Unknown)
    }

    /// Creates a ConfigMap through a server.
    async fn create(&self, server: usize, name: &str) -> Answer {
        let map = json!({"metadata": {"name": name}, "data": {"a": "b"}});
        self.call(server, Method::POST, CONFIG_MAPS, Some(&map))
            .await
    }

    /// Repeats the request while the server reaches no majority, as it says of an election that takes over 5 s.
    async fn create_until_known(&self, server: usize, name: &str) {
        let created = async || match self.create(server, name).await {
            Answer::Done(_) | Answer::Refused(StatusCode::CONFLICT, _) => Some(()),
            Answer::Unknown | Answer::Refused(StatusCode::SERVICE_UNAVAILABLE, _) => None,
            refused @ Answer::Refused(..) => panic!("{refused}"),
        };
        self.until("a write", 60, created).await;
    }

    /// Kills the leader, and starts it again once a write through another server is done. Returns how long that write took.
    async fn fail_over(&mut self, name: &str) -> Duration {
        let (leader, other) = (self.leader().unwrap(), self.followers()[0]);
        self.cluster.crash(leader);
        let crashed_at = Instant::now();
        self.create_until_known(other, name).await;
        let took = crashed_at.elapsed();
        self.cluster.start(leader).await.unwrap();
        self.create_until_known(leader, &format!("{name}-back"))
            .await;
        took
    }

    /// Polls until `poll` returns a value. Panics with the servers' statuses after `limit_s` virtual seconds.
    async fn until<T>(
        &self,
        what: &str,
        limit_s: u64,
        mut poll: impl AsyncFnMut() -> Option<T>,
    ) -> T {
        let deadline = Instant::now() + Duration::from_secs(limit_s);
        loop {
            if let Some(found) = poll().await {
                return found;
            }
            let alive = self.cluster.alive();
            let statuses: Vec<_> = alive.map(|(_, _, parts)| parts.replica.status()).collect();
            assert!(
                Instant::now() < deadline,
                "timed out after {limit_s} s waiting for {what}; {statuses:#?}"
            );
            sleep(Duration::from_millis(100)).await;
        }
    }
}

/// The body of a successful response. Panics on any other.
#[track_caller]
fn done(answer: Answer) -> Value {
    match answer {
        Answer::Done(value) => value,
        other => panic!("{other}"),
    }
}

/// The status code and message of a rejection. Panics on any other response.
#[track_caller]
fn refused(answer: Answer) -> (StatusCode, String) {
    match answer {
        Answer::Refused(code, status) => {
            let message = status["message"].as_str().unwrap_or_default().to_owned();
            (code, message)
        }
        other => panic!("{other}"),
    }
}
