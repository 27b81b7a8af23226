//! A benchmark: the time until a pod runs, alone and among 100, and a node's CPU and memory. `make bench-node` runs it, for the agent
//! and then for the kubelet with kube-proxy.

mod kubelet;
mod usage;

use std::collections::BTreeMap;
use std::fs;
use std::io::{BufRead, BufReader};
use std::process::{Child, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::thread::sleep;
use std::time::{Duration, Instant};

use http::Method;
use serde_json::{Value, json};

use crate::harness::api::Api;
use crate::harness::cluster::reckon;
use crate::harness::image;
use crate::harness::networked::Networked;
use kubelet::Kubelet;
use usage::Usage;

const PODS: u32 = 100;
/// Pods that are applied one at a time, on an empty node.
const SINGLE_PODS: usize = 9;
const CREATE_INTERVAL: Duration = Duration::from_millis(100);
const START_TIMEOUT: Duration = Duration::from_secs(600);
/// Every probe and periodic task has run at least once by then.
const SETTLE: Duration = Duration::from_secs(30);
const WINDOW: Duration = Duration::from_secs(60);

#[test]
#[ignore = "benchmark"]
fn full_bench_node() {
    let cluster = Networked::new(&["server-1", "agent", "kubelet"]);
    let hosts = &cluster.hosts;
    cluster.start_server("server-1", reckon());
    cluster.start_agent("agent", reckon(), &[]);
    cluster.wait_for_node("agent");
    let agent = measure(&cluster, "agent", &cluster.agent_pids("agent"));

    let Some(kubelet) = prerequisites::program("kubelet") else {
        return;
    };
    hosts.host("agent").stop("reckon", "USR1");
    hosts.kubectl(&[
        "delete",
        "pods",
        "--namespace=agent",
        "--all",
        "--force",
        "--wait=false",
    ]);
    hosts.kubectl(&["delete", "node", "agent"]);
    match Kubelet::start(&cluster, kubelet.trim_end_matches("/kubelet")) {
        Err(why) => panic!("the kubelet does not run here; RECKON_SKIP=kubelet skips it: {why}"),
        Ok(running) => {
            let kubelet = measure(&cluster, "kubelet", &running.pids);
            let (cpu, memory) = (
                agent.cores / kubelet.cores,
                agent.resident_mib / kubelet.resident_mib,
            );
            println!(
                "agent / (kubelet + kube-proxy) with {PODS} pods: CPU {cpu:.2}, memory {memory:.2}"
            );
        }
    }
}

/// Runs the pods on `node`, in a namespace of that name, and returns the usage of the processes once all run.
fn measure(cluster: &Networked, node: &str, pids: &[u32]) -> Usage {
    let hosts = &cluster.hosts;
    let namespace = format!("--namespace={node}");
    hosts.kubectl(&["create", "namespace", node]);
    cluster.eventually(&["get", "serviceaccount", "default", &namespace]);
    hosts.kubectl(&[
        "create",
        "service",
        "clusterip",
        "web",
        "--tcp=80:8080",
        &namespace,
    ]);
    let kubeconfig = hosts.path("flat-kubeconfig");
    fs::write(
        &kubeconfig,
        hosts.kubectl(&["config", "view", "--raw", "--flatten"]),
    )
    .unwrap();
    // Each phase has its own client, because the server closes an idle connection.
    let connect = || {
        Api::new(
            &kubeconfig,
            &format!("https://{}", cluster.address("server-1")),
        )
    };
    let path = format!("/api/v1/namespaces/{node}/pods");
    let create = |api: &Api, name: &str| {
        let body = pod(name, node).to_string().into_bytes();
        let answer = api
            .send(Method::POST, &path, "application/json", body, 30)
            .unwrap();
        assert_eq!(answer.code, 201, "{}", answer.body);
    };

    // One pod shows that the image is unpacked, and that the network and the watch work.
    let watch = Watch::start(cluster, &path);
    create(&connect(), "warm-up");
    watch.until_running(1, "warm-up");
    hosts.kubectl(&["delete", "pod", "warm-up", &namespace]);
    time_single_pods(cluster, node, &watch);
    println!(
        "{node} without pods: {}",
        Usage::during(pids, || sleep(SETTLE))
    );

    let (mut created, mut running) = (BTreeMap::new(), BTreeMap::new());
    let starting = Usage::during(pids, || {
        let (api, begin) = (connect(), Instant::now());
        for number in 0..PODS {
            // Counted from when it is due, so that a slow answer hides no delay.
            let (name, due) = (format!("web-{number}"), begin + CREATE_INTERVAL * number);
            sleep(due.saturating_duration_since(Instant::now()));
            create(&api, &name);
            created.insert(name, due);
        }
        running = watch.until_running(created.len(), "web-");
    });
    drop(watch);
    let mut times = Vec::from_iter(created.iter().map(|(name, due)| running[name] - *due));
    times.sort();
    let [p50, p90, p99, most] =
        [50, 90, 99, 100].map(|rank| times[(times.len() * rank).div_ceil(100) - 1]);
    println!(
        "{node}, create to Running: p50 {p50:.2?}, p90 {p90:.2?}, p99 {p99:.2?}, max {most:.2?}"
    );
    println!("{node} while the pods start: {starting}");

    cluster.eventually(&[
        "wait",
        "--for=condition=Ready",
        "--timeout=60s",
        "pods",
        "--all",
        &namespace,
    ]);
    sleep(SETTLE);
    let steady = Usage::during(pids, || sleep(WINDOW));
    println!("{node} with {PODS} pods: {steady}");
    steady
}

/// Each time includes the start of kubectl, the scheduler's bind and the report of the node.
fn time_single_pods(cluster: &Networked, node: &str, watch: &Watch) {
    let hosts = &cluster.hosts;
    let namespace = format!("--namespace={node}");
    let manifest = hosts.path("single-pod.json");

    let mut times = Vec::new();
    for number in 0..SINGLE_PODS {
        let name = format!("single-{number}");
        fs::write(&manifest, pod(&name, node).to_string()).unwrap();

        let begin = Instant::now();
        hosts.kubectl(&["apply", "-f", manifest.to_str().unwrap(), &namespace]);
        times.push(watch.until_running(1, &name)[&name] - begin);
        hosts.kubectl(&["delete", "pod", &name, &namespace]);
    }

    times.sort();
    println!(
        "{node}, kubectl apply to Running: median {:.2?}, from {:.2?} to {:.2?}",
        times[SINGLE_PODS / 2],
        times[0],
        times[SINGLE_PODS - 1]
    );
}

fn pod(name: &str, node: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "labels": {"app": "web"}},
        "spec": {
            "nodeSelector": {"kubernetes.io/hostname": node}, "terminationGracePeriodSeconds": 1,
            "containers": [{
                "name": "web", "image": image::reference("1"), "imagePullPolicy": "Never",
                "command": ["/bin/sh", "-c", "exec httpd -f -p 8080 -h /www"],
                "readinessProbe": {"httpGet": {"path": "/version", "port": 8080}, "periodSeconds": 10},
            }],
        },
    })
}

/// Notes when a watch shows each pod as Running.
struct Watch {
    kubectl: Child,
    running: Receiver<(String, Instant)>,
}

impl Watch {
    fn start(cluster: &Networked, path: &str) -> Self {
        let mut command =
            cluster
                .hosts
                .kubectl_command(&["get", "--raw", &format!("{path}?watch=1")]);
        let mut kubectl = command.stdout(Stdio::piped()).spawn().unwrap();
        let lines = BufReader::new(kubectl.stdout.take().unwrap()).lines();
        let (seen, running) = channel();
        std::thread::spawn(move || {
            for line in lines.map_while(Result::ok) {
                let now = Instant::now();
                let event: Value = serde_json::from_str(&line).unwrap_or_default();
                if event["object"]["status"]["phase"] == "Running" {
                    let name = event["object"]["metadata"]["name"].as_str().unwrap();
                    let _ = seen.send((name.to_owned(), now));
                }
            }
        });
        Self { kubectl, running }
    }

    fn until_running(&self, count: usize, prefix: &str) -> BTreeMap<String, Instant> {
        let (deadline, mut first) = (Instant::now() + START_TIMEOUT, BTreeMap::new());
        while first.len() < count {
            let next = self
                .running
                .recv_timeout(deadline.saturating_duration_since(Instant::now()));
            let (name, time) =
                next.unwrap_or_else(|error| panic!("{} of {count} pods run: {error}", first.len()));
            if name.starts_with(prefix) {
                first.entry(name).or_insert(time);
            }
        }
        first
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        let _ = self.kubectl.kill();
        let _ = self.kubectl.wait();
    }
}
