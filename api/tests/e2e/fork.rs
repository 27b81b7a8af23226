//! `reckon fork` of a live cluster and of a backup: the fork has the past, takes changes, and leaves its source alone.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use nix::sys::signal::Signal;
use serde_json::{Value, json};

use crate::harness::cluster::{Cluster, Options, reckon, said_by};
use crate::harness::process::Process;
use crate::harness::wait;

pub struct Fork<'a> {
    source: &'a Cluster,
    process: Process,
    /// What it printed once it was ready.
    ready: Value,
}

impl<'a> Fork<'a> {
    pub fn start(source: &'a Cluster, arguments: &[&str]) -> Self {
        let (out, err) = (source.path("fork.out"), source.path("fork-stderr.log"));
        fs::create_dir_all(source.path("tmp")).unwrap();
        // Its standard output alone must be JSON.
        fs::write(&out, "").unwrap();
        let mut command = Command::new("sh");
        command
            .args(["-c", r#"exec "$@" >"$0""#])
            .arg(&out)
            .args([reckon(), "fork", "-o", "json"])
            .args(arguments)
            .env("KUBECONFIG", source.kubeconfig())
            .env("TMPDIR", source.path("tmp"));
        let mut process = Process::spawn(command, err);
        let ready = wait::until("the fork to be ready", 90, || {
            assert!(process.is_running());
            serde_json::from_slice(&fs::read(&out).unwrap())
        });
        Self {
            source,
            process,
            ready,
        }
    }

    pub fn kubectl(&self, arguments: &[&str]) -> String {
        let kubeconfig = ["--kubeconfig", self.ready["kubeconfig"].as_str().unwrap()];
        self.source.kubectl(&[&kubeconfig, arguments].concat())
    }

    fn list(&self, resource: &str) -> Vec<Value> {
        items(&self.kubectl(&["get", resource, "-o", "json"]))
    }

    /// Scales the Deployment, and returns its pods once all are ready.
    fn scale(&self, replicas: usize) -> Vec<Value> {
        self.kubectl(&["scale", "deployment/web", &format!("--replicas={replicas}")]);
        self.kubectl(&["rollout", "status", "deployment/web", "--timeout=60s"]);
        let pods = self.list("pods");
        assert_eq!(pods.len(), replicas);
        pods
    }

    pub fn stop(mut self, signal: Signal) {
        assert!(self.process.stop(signal).success());
    }
}

fn items(list: &str) -> Vec<Value> {
    let mut list: Value = serde_json::from_str(list).unwrap();
    serde_json::from_value(list["items"].take()).unwrap()
}

fn contents(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = fs::read_dir(folder)
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let files = paths.flat_map(|path| {
        if path.is_dir() {
            contents(&path)
        } else {
            BTreeMap::from([(path.clone(), fs::read(path).unwrap())])
        }
    });
    files.collect()
}

/// A Ready node that is not simulated, with a taint that the Deployment does not tolerate; and a node that is down.
fn add_nodes(cluster: &Cluster) {
    for (name, ready) in [("gpu", "True"), ("down", "False")] {
        let resources = json!({"cpu": "3", "memory": "7Gi", "pods": "9"});
        let node = json!({
            "apiVersion": "v1", "kind": "Node", "metadata": {"name": name, "labels": {"rack": "7"}},
            "spec": {"taints": [{"key": "dedicated", "effect": "NoSchedule"}]},
            "status": {"capacity": resources, "allocatable": resources, "conditions": [{"type": "Ready", "status": ready}]},
        });
        cluster.apply(&node.to_string());
    }
}

#[test]
#[ignore = "system"]
fn a_fork_has_the_past_and_leaves_its_source_alone() {
    let cluster = Cluster::start(Options {
        agents: 0,
        simulated_nodes: 2,
        flags: &["--servers", "1"],
    });
    add_nodes(&cluster);
    cluster.kubectl(&["create", "deployment", "web", "--image=web", "--replicas=3"]);
    cluster.kubectl(&["rollout", "status", "deployment/web", "--timeout=60s"]);
    let list = |resource: &str| items(&cluster.kubectl(&["get", resource, "-o", "json"]));
    let (pods, nodes) = (list("pods"), list("nodes"));
    let at = cluster.status()["members"][0]["revision"].to_string();
    cluster.kubectl(&["delete", "deployment/web", "--cascade=foreground"]);
    let url = format!("file://{}", cluster.path("backup").display());
    let end = cluster.reckon_json(&["backup", "create", "--to", &url]);
    let archived = contents(&cluster.path("backup"));
    let kept = cluster.path("kept").display().to_string();

    let live = ["--at", &at];
    let backup = ["--at", &at, "--backup", &url, "--data-dir", &kept];
    for (arguments, signal) in [(&live[..], Signal::SIGHUP), (&backup, Signal::SIGINT)] {
        let fork = Fork::start(&cluster, arguments);
        assert_eq!(fork.ready["at"].to_string(), at);
        assert_eq!(fork.ready["sourceCluster"], end["cluster"]);
        assert_ne!(fork.ready["cluster"], end["cluster"]);
        assert_eq!(fork.ready["simulatedNodes"], 3);

        let scaled = fork.scale(6);
        assert!(pods.iter().all(|pod| scaled.contains(pod)), "{scaled:?}");
        let mut addresses = BTreeMap::new();
        for pod in &scaled {
            let node = pod["spec"]["nodeName"].as_str().unwrap();
            assert!(node.starts_with("simulated-"), "{node}");
            assert_eq!(
                addresses.insert(pod["status"]["podIP"].as_str().unwrap(), node),
                None
            );
        }
        let tolerant = r#"--overrides={"spec":{"nodeSelector":{"rack":"7"},"tolerations":[{"key":"dedicated","operator":"Exists"}]}}"#;
        fork.kubectl(&["run", "job", "--image=job", tolerant]);
        fork.kubectl(&["wait", "pod/job", "--for=condition=Ready", "--timeout=60s"]);
        let node = fork.kubectl(&["get", "pod/job", "-o=jsonpath={.spec.nodeName}"]);
        assert_eq!(node, "gpu");
        fork.kubectl(&["delete", "pod/job", "--timeout=60s"]);
        let forked_nodes = fork.list("nodes");
        assert_eq!(forked_nodes[1..], nodes[1..]);
        // Only the time of its NoExecute taint has changed.
        let down = &forked_nodes[0];
        assert_eq!(
            (&down["metadata"]["name"], &down["status"]),
            (&json!("down"), &nodes[0]["status"])
        );

        // The source's credentials mean nothing to it.
        let server = fork.ready["server"].as_str().unwrap();
        assert!(server.starts_with("https://127.0.0.1:"), "{server}");
        let output = cluster.kubectl_with(&["--server", server, "get", "nodes"], "");
        assert!(
            said_by(&output).contains("certificate"),
            "{}",
            said_by(&output)
        );
        fork.stop(signal);
        assert_eq!(fs::read_dir(cluster.path("tmp")).unwrap().count(), 0);
    }

    let fork = Fork::start(&cluster, &["--data-dir", &kept]);
    assert_eq!(fork.list("pods").len(), 6);
    fork.scale(7);
    fork.stop(Signal::SIGTERM);
    refusals(&cluster, &kept, &url);

    assert_eq!(contents(&cluster.path("backup")), archived);
    assert_eq!((list("pods"), list("deployments")), (vec![], vec![]));
    assert_eq!(list("nodes"), nodes);
}

fn refusals(cluster: &Cluster, kept: &str, url: &str) {
    let path = |name: &str| cluster.path(name).display().to_string();
    let (used, new) = (path("pki"), path("new"));
    for (arguments, expected) in [
        (
            &["--data-dir", kept, "--at", "5"][..],
            "already holds a fork",
        ),
        (&["--data-dir", &used], "is not empty"),
        (&["--data-dir", &new, "--at", "900000"], "is in the future"),
        (
            &["--data-dir", &new, "--at", "900000", "--backup", url],
            "the archive ends at",
        ),
    ] {
        let output = cluster.reckon(&[&["fork"], arguments].concat());
        let said = said_by(&output);
        assert!(
            !output.status.success() && said.contains(expected),
            "{said}"
        );
    }

    // Outbound calls stay disabled however the kept data is started.
    let pki = |name: &str| format!("{kept}/pki/{name}");
    let address = format!("127.0.0.1:{}", crate::harness::cluster::free_ports());
    let output = cluster.reckon(&[
        "server",
        "--name=fork",
        &format!("--listen={address}"),
        &format!("--initial-cluster=fork={address}"),
        &format!("--data-dir={kept}/server"),
        &format!("--ca={}", pki("ca.crt")),
        &format!("--cert={}", pki("server.crt")),
        &format!("--key={}", pki("server.key")),
        &format!("--archive={url}"),
    ]);
    assert!(
        said_by(&output).contains("makes no outbound calls"),
        "{}",
        said_by(&output)
    );
}
