//! Agents that join with a token, and pods of `reckon up` that reach the API.

use std::fs;
use std::process::Command;

use nix::sys::signal::Signal;
use serde_json::json;

use crate::harness::cluster::{Cluster, Options, run};
use crate::harness::site::{Site, admin_of, stdout};
use crate::harness::{image, wait};

#[test]
#[ignore = "system"]
fn an_agent_joins_through_one_server_and_follows_the_others() {
    let site = Site::new();
    let mut first = site.server(1, "--init");
    let token = site.read("server-1/agent-token");
    let join = |directory: &str| {
        let url = site.url(1);
        format!("agent --name worker --data-dir {directory} --server {url} --token {token}")
    };
    let mut agent = site.start("agent", &join("agent"));
    site.wait_for_kubectl(&format!("get nodes {}", admin_of(1)), " Ready ");
    site.refused(&join("impostor"), "the node worker already exists");
    assert!(!site.path("agent/pki/ca.key").exists());

    // Both come after the agent, which has to learn of them while it runs.
    let flags = format!("--join {} --token-file server-1/server-token", site.url(1));
    site.read("server-1/server-token");
    let _others = [site.server(2, &flags), site.server(3, &flags)];
    site.wait_for_voters(1, 3);
    agent.wait_for_line(&["list of servers changed", &site.url(2), &site.url(3)]);
    site.admin(1, &format!("token delete {token}"));
    first.stop(Signal::SIGKILL);
    site.wait_for_voters(2, 2);

    // A missing image shows in a pod's status only if the agent is connected.
    let reports = |pod: &str| {
        let admin = admin_of(2);
        let never = "--image reckon.test/none --image-pull-policy Never";
        stdout(site.kubectl(&format!("run {pod} {never} {admin}")));
        site.wait_for_kubectl(&format!("get pod {pod} {admin}"), "ErrImageNeverPull");
    };
    reports("before");
    agent.stop(Signal::SIGTERM);
    agent.start_again();
    reports("after");
    assert!(
        !agent.log().contains("certificate check failed"),
        "{}",
        agent.log()
    );

    agent.stop(Signal::SIGTERM);
    stdout(site.run("agent --remove --data-dir agent"));
    let mounts = fs::read_to_string("/proc/mounts").unwrap();
    assert!(
        !mounts.contains(site.path("agent").to_str().unwrap()),
        "{mounts}"
    );
}

#[test]
#[ignore = "system"]
fn pods_on_each_agent_of_up_reach_the_api() {
    let mut cluster = Cluster::prepare(Options {
        agents: 2,
        simulated_nodes: 0,
        flags: &["--cluster-cidr", "10.60.0.0/16", "--tls-san", "lb.test"],
    });
    image::provide(&cluster, "1");
    cluster.up();
    cluster.kubectl(&["get", "nodes", "--tls-server-name", "lb.test"]);
    // A server answers plain text with a TLS alert, whose record starts with these bytes.
    let script = "until echo 'GET / HTTP/1.0' | nc -w 2 $KUBERNETES_SERVICE_HOST 443 | od -An -tx1 | grep '15 03'; do sleep 1; done";
    let nodes = ["agent-1", "agent-2"];
    for node in nodes {
        let container = json!({ "name": "client", "image": image::reference("1"), "command": ["/bin/sh", "-c", script] });
        let spec = json!({ "nodeName": node, "restartPolicy": "Never", "containers": [container] });
        let pod = json!({ "apiVersion": "v1", "kind": "Pod", "metadata": { "name": node }, "spec": spec });
        cluster.apply(&pod.to_string());
    }
    for node in nodes {
        let status = wait::until("the pod to reach the API", 90, || {
            let status = cluster.kubectl_json(&["get", "pod", node])["status"].take();
            if status["phase"] == "Succeeded" {
                Ok(status)
            } else {
                Err(status)
            }
        });
        assert!(
            status["podIP"].as_str().unwrap().starts_with("10.60."),
            "{status}"
        );
    }
    cluster.stop();
}

#[test]
#[ignore = "system"]
fn a_second_cluster_of_up_gets_other_address_ranges() {
    let site = Site::new();
    let first = site.start("first", "up --servers 1 --data-dir first");
    first.wait_for_line(&["ready:"]);
    wait::until("a route to the first cluster's pods", 60, || {
        let routes = stdout(run(Command::new("ip").arg("route"), ""));
        routes.contains("10.44.0.0/24").then_some(()).ok_or(routes)
    });
    let second = site.start("second", "up --servers 1 --data-dir second --api-port 7443");
    second.wait_for_line(&["ready:"]);
    let nodes = "get nodes -o jsonpath={..podCIDR} --kubeconfig second/admin.kubeconfig";
    site.wait_for_kubectl(nodes, "10.48.0.0/24");
    assert!(site.read("second/cluster.json").contains("10.48.0.0/14"));
    let service =
        "get service kubernetes -o jsonpath={.spec.clusterIP} --kubeconfig second/admin.kubeconfig";
    site.wait_for_kubectl(service, "10.97.0.1");
}
