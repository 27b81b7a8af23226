//! Kubernetes' contract with an external cloud-controller-manager, for a real agent and a simulated node.

mod manager;

use nix::sys::signal::Signal;
use serde_json::{Value, json};
use std::process::Command;
use types::json::text;

use crate::harness::cluster::{Cluster, Options, reckon};
use crate::harness::process::Process;
use crate::harness::wait;
use manager::{
    CLEANUP, Cloud, Instance, Manager, PROVIDED_NODE_IP, UNINITIALIZED, condition, taint_keys,
};

const NETWORK_UNAVAILABLE: &str = "node.kubernetes.io/network-unavailable";

const POD: &str = r#"
apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  nodeSelector: {kubernetes.io/hostname: agent-1}
  containers: [{name: web, image: "reckon.test/absent:v1", imagePullPolicy: Never}]
"#;

const SERVICES: &str = r#"
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {type: LoadBalancer, ports: [{port: 80}]}
---
apiVersion: v1
kind: Service
metadata: {name: classy}
spec: {type: LoadBalancer, loadBalancerClass: example.com/own, ports: [{port: 81}]}
"#;

/// A node on another host, to whose pods an agent would otherwise add a route.
const REMOTE_NODE: &str = r#"
apiVersion: v1
kind: Node
metadata: {name: remote}
spec: {podCIDR: 10.47.200.0/24}
status: {addresses: [{type: InternalIP, address: 192.0.2.7}]}
"#;

#[test]
#[ignore = "system"]
fn an_external_cloud_provider_manages_nodes_routes_and_load_balancers() {
    let mut cluster = Cluster::start(Options {
        agents: 1,
        simulated_nodes: 1,
        flags: &[
            "--no-restart",
            "--servers=1",
            "--node-grace=3s",
            "--cloud-provider=external",
        ],
    });
    for name in ["agent-1", "simulated-1"] {
        let node = tainted(&cluster, name, &[UNINITIALIZED]);
        let hostname = json!([{"type": "Hostname", "address": name}]);
        assert_eq!(node["status"]["addresses"], hostname);
    }

    // `reckon up` has no flags for one agent, so this one registers anew by hand.
    cluster.signal(cluster.pid("agent-1").unwrap(), Signal::SIGTERM);
    wait::until("the agent to stop", 30, || {
        cluster.pid("agent-1").map_or(Ok(()), Err)
    });
    cluster.kubectl(&["delete", "node", "agent-1"]);
    let agent = start_agent(&cluster, "first");
    let node = tainted(&cluster, "agent-1", &[UNINITIALIZED, NETWORK_UNAVAILABLE]);
    assert_eq!(node["spec"]["providerID"], "mock://i-1");
    assert_eq!(
        node["metadata"]["annotations"][PROVIDED_NODE_IP],
        "192.0.2.1"
    );

    let mut manager = manager(&cluster);
    initializes_and_routes(&cluster, &mut manager);
    adds_no_route_itself(&cluster);
    balances(&cluster, &mut manager);

    // A new session repeats the registration and the status, and changes nothing of the provider's.
    let before = get(&cluster, "node/agent-1");
    drop(agent);
    let agent = start_agent(&cluster, "second");
    let after = wait::until("the agent to register again", 60, || {
        let node = get(&cluster, "node/agent-1");
        let again = node["metadata"]["labels"]["node.kubernetes.io/run"] == "second";
        if again && taint_keys(&node).is_empty() {
            Ok(node)
        } else {
            Err(node)
        }
    });
    for path in [
        "/spec/providerID",
        "/status/addresses",
        "/metadata/labels/topology.kubernetes.io~1zone",
    ] {
        assert_eq!(after.pointer(path), before.pointer(path), "{path}");
    }
    let network = condition(&after, "NetworkUnavailable");
    assert_eq!(network, condition(&before, "NetworkUnavailable"));

    // The provider deletes the Node of an instance that is gone, and then its route.
    manager.cloud.instances.remove("simulated-1");
    cluster.kill_9(&["simulated-nodes"]);
    wait::until("the Node to be deleted", 60, || {
        manager.sync_nodes();
        let answer = manager.api.get("/api/v1/nodes/simulated-1");
        (answer.code == 404).then_some(()).ok_or(answer)
    });
    manager.sync_routes();
    assert_eq!(Vec::from_iter(manager.cloud.routes.values()), ["agent-1"]);
    let last = get(&cluster, "node/agent-1");
    assert_eq!(last["status"]["addresses"], before["status"]["addresses"]);
    assert_eq!(condition(&last, "NetworkUnavailable"), network);
    drop(agent);
    cluster.stop();
}

fn manager(cluster: &Cluster) -> Manager {
    let mut cloud = Cloud::default();
    for (name, id, internal, external) in [
        ("agent-1", "mock://i-1", "192.0.2.1", "203.0.113.1"),
        ("simulated-1", "mock://i-2", "192.0.2.2", "203.0.113.2"),
    ] {
        let addresses = json!([{"type": "InternalIP", "address": internal}, {"type": "ExternalIP", "address": external}]);
        let instance = Instance {
            id,
            zone: "mock-a",
            addresses,
        };
        cloud.instances.insert(name.to_owned(), instance);
    }
    Manager {
        api: cluster.api(1),
        cloud,
    }
}

/// A pod is scheduled only after the node loop and the route loop have both done their part.
fn initializes_and_routes(cluster: &Cluster, manager: &mut Manager) {
    cluster.apply(POD);
    wait::until("the nodes to be initialized", 30, || {
        manager.sync_nodes();
        let nodes = ["node/agent-1", "node/simulated-1"].map(|name| get(cluster, name));
        let waiting = |node: &Value| taint_keys(node).contains(&UNINITIALIZED);
        (!nodes.iter().any(waiting))
            .then_some(())
            .ok_or_else(|| format!("{nodes:?}"))
    });
    for (name, instance) in &manager.cloud.instances {
        let node = get(cluster, &format!("node/{name}"));
        assert_eq!(node["spec"]["providerID"], instance.id);
        assert_eq!(node["status"]["addresses"], instance.addresses);
        let zone = &node["metadata"]["labels"]["topology.kubernetes.io/zone"];
        assert_eq!(zone, instance.zone);
    }
    tainted(cluster, "agent-1", &[NETWORK_UNAVAILABLE]);
    let pod = get(cluster, "pod/web");
    assert!(pod["spec"]["nodeName"].is_null(), "{pod}");
    wait::until("the pod to be scheduled", 30, || {
        manager.sync_routes();
        let pod = get(cluster, "pod/web");
        let bound = pod["spec"]["nodeName"] == "agent-1";
        bound.then_some(()).ok_or(pod)
    });
    let node = get(cluster, "node/agent-1");
    assert_eq!(
        manager.cloud.routes[text(&node["spec"]["podCIDR"])],
        "agent-1"
    );
}

fn adds_no_route_itself(cluster: &Cluster) {
    let output = |program: &str, arguments: &[&str]| {
        let output = Command::new(program).args(arguments).output();
        String::from_utf8(output.unwrap().stdout).unwrap()
    };
    cluster.apply(REMOTE_NODE);
    wait::until("the remote pods to be exempt from masquerading", 30, || {
        let rules = output("nft", &["list", "ruleset"]);
        rules.contains("10.47.200.0/24").then_some(()).ok_or(rules)
    });
    // The routes are written right after the rules.
    std::thread::sleep(std::time::Duration::from_millis(500));
    let routes = output("ip", &["route", "show"]);
    assert!(routes.contains("reckon"), "no bridge: {routes}");
    assert!(!routes.contains("10.47.200.0/24"), "{routes}");
    cluster.kubectl(&["delete", "node", "remote"]);
}

fn balances(cluster: &Cluster, manager: &mut Manager) {
    let ingress = |name: &str| get(cluster, name)["status"]["loadBalancer"]["ingress"].clone();
    cluster.apply(SERVICES);
    assert_eq!(ingress("service/web"), Value::Null);
    manager.sync_services();
    let service = get(cluster, "service/web");
    assert_eq!(service["metadata"]["finalizers"], json!([CLEANUP]));
    let (ports, nodes) = &manager.cloud.balancers["web"];
    assert_eq!(
        json!(ports),
        json!([service["spec"]["ports"][0]["nodePort"]])
    );
    assert_eq!(Vec::from_iter(nodes), ["agent-1", "simulated-1"]);
    assert_eq!(
        ingress("service/web"),
        json!([{"hostname": "web.lb.example"}])
    );
    assert_eq!(ingress("service/classy"), Value::Null);

    cluster.kubectl(&["delete", "service/web", "--wait=false"]);
    assert!(get(cluster, "service/web")["metadata"]["deletionTimestamp"].is_string());
    manager.sync_services();
    assert!(manager.cloud.balancers.is_empty());
    let answer = manager.api.get("/api/v1/namespaces/default/services/web");
    assert_eq!(answer.code, 404);
}

fn get(cluster: &Cluster, object: &str) -> Value {
    cluster.kubectl_json(&["get", object])
}

/// Waits until the node has exactly these taints.
fn tainted(cluster: &Cluster, name: &str, keys: &[&str]) -> Value {
    let api = cluster.api(1);
    wait::until(&format!("{name} to have the taints {keys:?}"), 60, || {
        let node = api.get(&format!("/api/v1/nodes/{name}")).body;
        if taint_keys(&node) == keys {
            Ok(node)
        } else {
            Err(node)
        }
    })
}

/// `run` becomes the value of a label.
fn start_agent(cluster: &Cluster, run: &str) -> Process {
    let flags = [
        "--node-ip=192.0.2.1",
        "--cloud-provider=external",
        "--provider-id=mock://i-1",
        "--pod-network=cloud",
        "--label=topology.kubernetes.io/zone=own",
        &format!("--label=node.kubernetes.io/run={run}"),
    ];
    Process::agent(reckon(), cluster, &flags)
}
