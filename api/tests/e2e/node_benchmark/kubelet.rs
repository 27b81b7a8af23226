//! Runs the kubelet, kube-proxy and a containerd on the host `kubelet`, through the script `kubelet-node`.

use std::fs;
use std::time::{Duration, Instant};

use crate::harness::cluster::run;
use crate::harness::hosts::Host;
use crate::harness::networked::Networked;

const SCRIPT: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../../tests/ecosystem/kubelet-node"
);
const READY_TIMEOUT: Duration = Duration::from_secs(90);
const SHOWN_LINES: usize = 30;

pub struct Kubelet<'a> {
    host: &'a Host,
    /// Of the kubelet and kube-proxy.
    pub pids: Vec<u32>,
}

impl<'a> Kubelet<'a> {
    /// The host `agent` must have run an agent, whose containerd configuration and pause image are used. The error is the end of the log.
    pub fn start(cluster: &'a Networked, programs: &str) -> Result<Self, String> {
        let (hosts, host) = (&cluster.hosts, cluster.hosts.host("kubelet"));
        let path = |name: &str| hosts.path(name).display().to_string();
        let (data, agent_data) = (host.path("data"), hosts.host("agent").path("data"));
        let (kubeconfig, image) = (path("kubeconfig"), path("images/web.tar"));
        host.start(
            "node",
            &[
                SCRIPT,
                "run",
                &cgroup(),
                programs,
                &data,
                &agent_data,
                &kubeconfig,
                &image,
            ],
        );
        let mut kubelet = Self {
            host,
            pids: Vec::new(),
        };
        let deadline = Instant::now() + READY_TIMEOUT;
        while Instant::now() < deadline {
            let wait = [
                "wait",
                "--for=condition=Ready",
                "--timeout=2s",
                "node",
                "kubelet",
            ];
            let is_ready = run(&mut hosts.kubectl_command(&wait), "").status.success();
            kubelet.pids = kubelet.find_pids();
            if is_ready && kubelet.pids.len() == 2 {
                println!(
                    "{}",
                    host.run(&[&format!("{programs}/kubelet"), "--version"])
                        .trim()
                );
                return Ok(kubelet);
            }
            std::thread::sleep(Duration::from_secs(1));
        }
        let log = host.log("node");
        let lines = Vec::from_iter(log.lines());
        Err(lines[lines.len().saturating_sub(SHOWN_LINES)..].join("\n"))
    }

    /// They are children of the PID namespace's first process, which is the child of the started one.
    fn find_pids(&self) -> Vec<u32> {
        let read = |path: String| fs::read_to_string(path).unwrap_or_default();
        let children = |pid: u32| {
            let listed = read(format!("/proc/{pid}/task/{pid}/children"));
            Vec::from_iter(
                listed
                    .split_whitespace()
                    .map(|child| child.parse::<u32>().unwrap()),
            )
        };
        let started = read(self.host.path("node.pid")).trim().parse().unwrap();
        let all = children(started).into_iter().flat_map(&children);
        let is_measured = |pid: &u32| {
            matches!(
                read(format!("/proc/{pid}/comm")).trim(),
                "kubelet" | "kube-proxy"
            )
        };
        all.filter(is_measured).collect()
    }
}

impl Drop for Kubelet<'_> {
    /// May run while the test panics, so it must not panic itself.
    fn drop(&mut self) {
        self.host.kill("node");
        let _ = self
            .host
            .command(SCRIPT)
            .args(["clean", &cgroup()])
            .status();
    }
}

fn cgroup() -> String {
    format!("reckon-bench-{}", std::process::id())
}
