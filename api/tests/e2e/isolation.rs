//! One team with the role `edit` sends the costliest input that it can, and the rest of the cluster carries on.
//!
//! The team has the namespace `team`. Its neighbour works in `default`, behind a webhook whose pod runs on the same node.

mod host_ports;
mod set_aside;
mod team;

use std::process::Command;
use std::time::{Duration, Instant};

use http::Method;
use serde_json::json;

use crate::harness::cluster::{Cluster, Options, run, said_by};
use crate::harness::image;
use crate::security::webhooks;
use team::Team;

const MEMBERS: [&str; 4] = ["server-1", "server-2", "server-3", "agent-1"];

/// Returns the member's pid. It aborts if it needs more than 1.5 GB.
pub fn limit_memory(cluster: &Cluster, member: &str) -> i32 {
    let pid = cluster.pid(member).unwrap();
    let output = run(
        Command::new("prlimit").args(["--data=1500000000", &format!("--pid={pid}")]),
        "",
    );
    assert!(output.status.success(), "{}", said_by(&output));
    pid
}

fn kubectl(cluster: &Cluster, line: &str) -> String {
    cluster.kubectl(&Vec::from_iter(line.split(' ')))
}

struct Site {
    cluster: Cluster,
    pids: [i32; 4],
}

impl Site {
    fn start() -> Self {
        let mut cluster = Cluster::prepare(Options {
            agents: 1,
            simulated_nodes: 0,
            flags: &[],
        });
        image::provide(&cluster, "v1");
        cluster.up();
        let pids = MEMBERS.map(|member| limit_memory(&cluster, member));
        webhooks::install(&cluster);
        // A call that fails then lets the pod in.
        kubectl(
            &cluster,
            r#"patch mutatingwebhookconfiguration sidecars --type=json -p [{"op":"add","path":"/webhooks/0/failurePolicy","value":"Ignore"}]"#,
        );
        // With a policy, the neighbour's pods wait for the node's rules.
        cluster.apply(&team::policy(1).to_string());
        cluster.apply(&image::deployment(2, "v1", ""));
        kubectl(&cluster, "rollout status deployment/web --timeout=90s");
        Self { cluster, pids }
    }

    fn roll_out(&self) -> Duration {
        let started = Instant::now();
        kubectl(
            &self.cluster,
            &format!(
                "set env deployment/web RUN={}",
                self.cluster.api(1).get("/reckon/v1/revision").body["revision"]
            ),
        );
        kubectl(
            &self.cluster,
            "rollout status deployment/web --timeout=240s",
        );
        started.elapsed()
    }

    fn check_neighbour(&self) {
        for server in &MEMBERS[..3] {
            let denied = self
                .cluster
                .kubectl_with(&["--context", server, "run", "denied", "--image=a"], "");
            assert!(
                said_by(&denied).contains("denied the request"),
                "{}",
                said_by(&denied)
            );
        }
        assert_eq!(
            kubectl(&self.cluster, "exec deployment/web -c web -- echo here"),
            "here\n"
        );
        self.roll_out();
    }

    fn stop(mut self) {
        assert_eq!(
            MEMBERS.map(|member| self.cluster.pid(member)),
            self.pids.map(Some),
            "{}",
            self.cluster.said()
        );
        for (member, pid) in MEMBERS.iter().zip(self.pids) {
            let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
            let memory = status
                .lines()
                .filter(|line| line.starts_with("VmHWM") || line.starts_with("VmData"));
            println!("{member}: {}", Vec::from_iter(memory).join(", "));
        }
        self.cluster.stop();
    }

    /// Prints the neighbour's write latency and rollout time for as long as `load` runs.
    fn measure(&self, label: &str, load: impl FnOnce() + Send) {
        let (mut writes, mut rollouts) = (Vec::new(), Vec::new());
        let api = self.cluster.api(1);
        let is_over = std::sync::OnceLock::new();
        std::thread::scope(|scope| {
            let load = scope.spawn(load);
            scope.spawn(|| {
                while is_over.get().is_none() {
                    rollouts.push(self.roll_out());
                }
            });
            while !load.is_finished() {
                let (map, started) = (
                    json!({"metadata": {"generateName": "m-"}}).to_string(),
                    Instant::now(),
                );
                let answer = api.send(
                    Method::POST,
                    "/api/v1/namespaces/default/configmaps",
                    "application/json",
                    map.into_bytes(),
                    60,
                );
                writes.push((started.elapsed(), answer.map(|answer| answer.code)));
                std::thread::sleep(Duration::from_millis(20));
            }
            is_over.get_or_init(|| ());
        });
        assert_eq!(writes.iter().find(|(_, code)| *code != Ok(201)), None);
        writes.sort();
        rollouts.sort();
        let [p50, p99] = [50, 99].map(|percent| writes[writes.len() * percent / 100].0);
        println!(
            "{label}: {} writes, p50 {p50:.1?}, p99 {p99:.1?}; rollouts {rollouts:.1?}",
            writes.len()
        );
    }
}

#[test]
#[ignore = "long"]
fn full_one_team_hurts_neither_a_process_nor_its_neighbour() {
    let site = Site::start();
    let team = Team::new(&site.cluster);
    let forwards = team.do_everything();
    site.check_neighbour();
    drop(forwards);
    site.stop();
}

#[test]
#[ignore = "benchmark"]
fn full_bench_isolation() {
    let site = Site::start();
    let team = Team::new(&site.cluster);
    site.measure("quiet", || std::thread::sleep(Duration::from_secs(30)));
    for blocks in [200, 2_000, 20_000] {
        let started = Instant::now();
        team.set_policy(blocks);
        kubectl(
            &site.cluster,
            &format!(
                "run p{blocks} --image={} -- sleep 1000",
                image::reference("v1")
            ),
        );
        kubectl(
            &site.cluster,
            &format!("wait pod/p{blocks} --for=condition=Ready --timeout=240s"),
        );
        println!(
            "{blocks} blocks: {:.2?} from the policy's request to the neighbour's ready pod",
            started.elapsed()
        );
    }
    site.measure("under load", || drop(team.do_everything()));
    site.stop();
}
