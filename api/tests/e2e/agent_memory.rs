//! A benchmark: the agent's memory with 100 running pods. `make bench-network` runs it.

use std::fs;

use serde_json::json;

use crate::harness::cluster::reckon;
use crate::harness::networked::{Networked, pod};
use crate::harness::wait;

const PODS: usize = 100;

#[test]
#[ignore = "benchmark"]
fn full_bench_agent_memory() {
    let cluster = Networked::new(&["server-1", "node-1"]);
    cluster.start_server("server-1", reckon());
    cluster.start_agent("node-1", reckon(), &[]);
    cluster.wait_for_node("node-1");
    let pids = cluster.agent_pids("node-1");
    let of_process = |pid: u32| {
        let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
        let mib = |field: &str| {
            let line = status.lines().find_map(|line| line.strip_prefix(field));
            let kib = line.unwrap().trim().trim_end_matches(" kB");
            kib.parse::<f64>().unwrap() / 1024.0
        };
        let (resident, anonymous, peak) = (mib("VmRSS:"), mib("RssAnon:"), mib("VmHWM:"));
        format!("{resident:.1} MiB resident ({anonymous:.1} anonymous), {peak:.1} at the peak")
    };
    let memory = || pids.map(of_process).join("; its network daemon: ");
    println!("agent without pods: {}", memory());

    let mut template = pod("web", "node-1");
    template["spec"]["containers"][0]["readinessProbe"]["periodSeconds"] = json!(10);
    let deployment = json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"},
        "spec": {
            "replicas": PODS, "selector": {"matchLabels": {"app": "web"}},
            "template": {"metadata": {"labels": {"app": "web"}}, "spec": template["spec"]},
        },
    });
    cluster.hosts.apply(&deployment.to_string());
    wait::until("all pods to be ready", 600, || {
        let status = &cluster.hosts.kubectl_json(&["get", "deployment", "web"])["status"];
        (status["readyReplicas"] == PODS)
            .then_some(())
            .ok_or(status.clone())
    });
    // Every probe and periodic task has run at least once by then.
    std::thread::sleep(std::time::Duration::from_secs(30));
    println!("agent with {PODS} pods: {}", memory());
}
