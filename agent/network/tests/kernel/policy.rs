//! Which connections NetworkPolicies let through, and when a pod is admitted.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::thread::JoinHandle;
use std::time::Duration;

use agent_network::cluster::ObjectName;
use agent_network::policy::{
    Guard, NAMESPACES, PODS, Policies, PolicyConfig, PolicyObjects, Sandbox,
};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Value, json};
use tokio::sync::oneshot;
use types::network_policy::RESOURCE;

use crate::namespace::{Namespace, eventually};
use crate::testbed::{A, A1, A2, B1, Network, Objects, Proxy, add_pod, check};

/// The running enforcer of node `a`, and the objects that it is given.
pub struct Enforcer<'a> {
    host: &'a Namespace,
    policies: Policies,
    objects: PolicyObjects,
    version: u32,
    stop: oneshot::Sender<()>,
    thread: JoinHandle<()>,
}

impl<'a> Enforcer<'a> {
    pub fn start(host: &'a Namespace, bridge: Option<&str>) -> Self {
        let checks = tokio::sync::watch::Sender::new(());
        let config = PolicyConfig {
            checks: checks.subscribe(),
            table: "reckon-policy".to_owned(),
            node_name: "a".to_owned(),
            bridge: bridge.map(str::to_owned),
        };
        let _ = tracing_subscriber::fmt().with_test_writer().try_init();
        let (policies, (stop, stopped)) = (Policies::default(), oneshot::channel());
        let running = policies.clone();
        let thread = host.spawn(move || {
            let mut runtime = tokio::runtime::Builder::new_current_thread();
            runtime.enable_all().build().unwrap().block_on(async {
                tokio::select! {
                    () = running.run(config) => {}
                    () = crate::testbed::request_checks(checks) => {}
                    _ = stopped => {}
                }
            });
        });
        Self {
            host,
            policies,
            objects: PolicyObjects::default(),
            version: 0,
            stop,
            thread,
        }
    }

    pub fn stop(self) {
        drop(self.stop);
        self.thread.join().unwrap();
    }

    /// `path` is `namespace/name`.
    fn set(&mut self, resource: &str, path: &str, object: Option<Value>) {
        let (namespace, name) = path.split_once('/').unwrap();
        let json = object.map(|object| object.to_string().into_bytes());
        let name = ObjectName::new(namespace, name);
        self.objects.set(resource, name, json.as_deref()).unwrap();
    }

    /// Its uid is its path, its label `app` is its name, and its port 8080 is named `http`.
    pub fn pod(&mut self, path: &str, node: &str, ips: &[&str]) {
        let (_, name) = path.split_once('/').unwrap();
        let port = |protocol| json!({"name": "http", "protocol": protocol, "containerPort": 8080});
        let ports = ["TCP", "UDP"].map(port);
        let pod =
            json!({"uid": path, "node": node, "labels": {"app": name}, "ips": ips, "ports": ports});
        self.set(PODS, path, Some(pod));
    }

    /// Puts the only policy in force. It selects the pod `shop/APP`, and `direction` is `ingress` or `egress`.
    pub fn policy(&mut self, app: &str, direction: &str, rules: Value) {
        let policy_type = direction[..1].to_uppercase() + &direction[1..];
        let selector = json!({"matchLabels": {"app": app}});
        let spec = json!({"podSelector": selector, "policyTypes": [policy_type], direction: rules});
        self.set(RESOURCE, "shop/policy", Some(json!({"spec": spec})));
        self.publish();
    }

    /// Sends the objects and waits until they are in force, which the admission of a new pod shows.
    pub fn publish(&mut self) {
        self.version += 1;
        let marker = format!("markers/{}", self.version);
        self.pod(&marker, "a", &[]);
        self.policies.set_objects(self.objects.clone());
        eventually("the rules are written", || self.admit(&marker, &[]).is_ok());
    }

    fn admit(&self, path: &str, addresses: &[&str]) -> Result<(), String> {
        let (namespace, name) = path.split_once('/').unwrap();
        let sandbox = Sandbox {
            uid: path.to_owned(),
            addresses: addresses.iter().map(|ip| ip.parse().unwrap()).collect(),
            is_static: false,
        };
        let name = ObjectName::new(namespace, name);
        self.host.block_on(self.policies.admit(name, sandbox))
    }
}

/// With the pods `shop/a1`, `shop/a2` and `tools/b1`.
pub fn enforcer(net: &Network) -> Enforcer<'_> {
    let mut enforcer = Enforcer::start(&net.a, Some("pods1"));
    for (path, (ip, node)) in [("shop/a1", A1), ("shop/a2", A2), ("tools/b1", B1)] {
        enforcer.pod(path, node, &[ip]);
    }
    for name in ["tools", "kube-system"] {
        let namespace = json!({"labels": {"name": name}});
        enforcer.set(NAMESPACES, &format!("/{name}"), Some(namespace));
    }
    enforcer
}

/// The same port over TCP and UDP.
pub fn ports(mut port: Value) -> Value {
    let tcp = port.clone();
    port["protocol"] = json!("UDP");
    json!([tcp, port])
}

#[test]
#[ignore = "system"]
fn ingress_is_filtered_on_the_bridge_between_nodes_and_behind_services() {
    let (net, mut objects) = (Network::new(), Objects::new());
    let (proxy, mut a) = (Proxy::start(&net.a, "a", A), enforcer(&net));
    let spec = json!({"type": "NodePort", "nodePort": 30001});
    objects.service("a1", "10.96.0.1", spec, &[A1]);
    objects.publish(&[&proxy]);
    net.a1.serve("a1", 9000);
    a.publish();
    assert!(!net.a.nft("list tables").contains("policy"));

    a.policy("a1", "ingress", json!([]));
    check(&[
        (&net.a2, "10.244.1.11:8080", "dropped"),
        (&net.a2, "10.96.0.1:80", "dropped"),
        // The node's probes, the pod itself, replies, and a pod that no policy selects.
        (&net.a, "10.244.1.11:8080", "a1 10.244.1.1"),
        (&net.a1, "10.96.0.1:80", "a1 10.244.1.1"),
        (&net.a1, "10.244.2.11:8080", "b1 10.244.1.11"),
        (&net.b1, "10.244.1.12:8080", "a2 10.244.2.11"),
    ]);

    let from = json!([{"podSelector": {"matchLabels": {"app": "a2"}}}]);
    a.policy(
        "a1",
        "ingress",
        json!([{"from": from, "ports": ports(json!({"port": "http"}))}]),
    );
    check(&[
        (&net.a2, "10.96.0.1:80", "a1 10.244.1.12"),
        (&net.a2, "10.244.1.11:9000", "dropped"),
        (&net.b1, "10.244.1.11:8080", "dropped"),
    ]);

    let from = json!([
        {"namespaceSelector": {"matchLabels": {"name": "tools"}}},
        {"ipBlock": {"cidr": "0.0.0.0/0", "except": ["10.244.0.0/16"]}},
    ]);
    let range = ports(json!({"port": 8000, "endPort": 8100}));
    a.policy("a1", "ingress", json!([{"from": from, "ports": range}]));
    check(&[
        (&net.b1, "10.244.1.11:8080", "a1 10.244.2.11"),
        (&net.b1, "10.244.1.11:9000", "dropped"),
        (&net.outside, "192.0.2.11:30001", "a1 10.244.1.1"),
        (&net.a2, "10.244.1.11:8080", "dropped"),
    ]);

    a.set(RESOURCE, "shop/policy", None);
    a.publish();
    check(&[(&net.a2, "10.244.1.11:9000", "a1 10.244.1.12")]);
}

#[test]
#[ignore = "system"]
fn egress_is_filtered_towards_pods_services_the_node_and_outside() {
    let (net, mut objects) = (Network::new(), Objects::new());
    let (proxy, mut a) = (Proxy::start(&net.a, "a", A), enforcer(&net));
    objects.service("b1", "10.96.0.1", json!({}), &[B1]);
    objects.publish(&[&proxy]);
    net.a.serve("dns", 53);
    net.a.serve("host-a", 22);
    net.b.serve("host-b", 22);
    a.policies.set_dns("10.244.1.1".parse().ok());

    a.policy("a1", "egress", json!([]));
    check(&[
        (&net.a1, "10.96.0.1:80", "dropped"),
        (&net.a1, "10.244.1.1:53", "dropped"),
        (&net.a2, "10.244.1.11:8080", "a1 10.244.1.12"),
        (&net.a, "10.244.1.11:8080", "a1 10.244.1.1"),
    ]);

    let namespace = |name: &str| json!([{"namespaceSelector": {"matchLabels": {"name": name}}}]);
    let rules = json!([
        {"to": namespace("tools"), "ports": ports(json!({"port": "http"}))},
        {"to": namespace("kube-system")},
        {"to": [{"ipBlock": {"cidr": "192.0.2.0/24", "except": ["192.0.2.11/32"]}}]},
    ]);
    a.policy("a1", "egress", rules);
    check(&[
        (&net.a1, "10.96.0.1:80", "b1 10.244.1.11"),
        (&net.a1, "10.244.1.1:53", "dns 10.244.1.11"),
        (&net.a1, "192.0.2.12:22", "host-b 10.244.1.11"),
        (&net.a1, "192.0.2.11:22", "dropped"),
        (&net.a1, "10.244.1.1:22", "dropped"),
        (&net.a1, "10.244.1.12:8080", "dropped"),
    ]);
}

#[test]
#[ignore = "system"]
fn a_new_pod_is_isolated_until_it_is_admitted() {
    let net = Network::new();
    let mut a = enforcer(&net);
    let new = add_pod(&net.a, "new", ("10.244.1.13", "a"));
    a.publish();
    let refusal = a.admit("shop/new", &[]).unwrap_err();
    assert!(refusal.contains("has not received"), "{refusal}");

    a.pod("shop/new", "a", &[]);
    let from = json!([{"podSelector": {"matchLabels": {"app": "a1"}}}]);
    a.policy("new", "ingress", json!([{"from": from}]));
    a.admit("shop/new", &[]).unwrap();
    check(&[
        (&net.a1, "10.244.1.13:8080", "dropped"),
        (&new, "10.244.1.11:8080", "dropped"),
    ]);
    a.admit("shop/new", &["10.244.1.13"]).unwrap();
    check(&[
        (&net.a1, "10.244.1.13:8080", "new 10.244.1.11"),
        (&net.a2, "10.244.1.13:8080", "dropped"),
        (&new, "10.244.1.11:8080", "a1 10.244.1.13"),
    ]);

    // A pod that was deleted by force may still run.
    a.set(PODS, "shop/new", None);
    a.set(RESOURCE, "shop/policy", None);
    a.publish();
    check(&[(&net.a2, "10.244.1.13:8080", "dropped")]);
}

#[test]
#[ignore = "system"]
fn link_local_addresses_are_filtered_and_open_connections_are_kept() {
    let net = Network::new();
    let mut a = enforcer(&net);
    net.a1.ip("address add fe80::11/64 dev eth0 nodad");
    net.a2.ip("address add fe80::12/64 dev eth0 nodad");
    net.a1.serve_at("a1", "[::]:9000".parse().unwrap());
    let index = net
        .a2
        .enter(|| nix::net::if_::if_nametoindex("eth0").unwrap());
    let link_local = format!("[fe80::11%{index}]:9000");
    assert!(net.a2.tcp(&link_local).starts_with("a1 fe80::"));
    a.policy("a1", "ingress", json!([{}]));
    let listener = net.a1.enter(|| TcpListener::bind("0.0.0.0:9001").unwrap());
    let mut client = net
        .a2
        .enter(|| TcpStream::connect("10.244.1.11:9001").unwrap());
    let (mut server, _) = listener.accept().unwrap();

    a.policy("a1", "ingress", json!([]));
    assert_eq!(net.a2.tcp(&link_local), "dropped");
    client.write_all(b"x").unwrap();
    server
        .set_read_timeout(Some(Duration::from_secs(10)))
        .unwrap();
    server.read_exact(&mut [0]).unwrap();
}

#[test]
#[ignore = "system"]
fn rules_outlive_the_enforcer_and_are_repaired() {
    let net = Network::new();
    let mut a = enforcer(&net);
    a.policy("a1", "ingress", json!([]));
    net.a.nft("flush ruleset");
    eventually("the rules are back", || {
        net.a2.tcp("10.244.1.11:8080") == "dropped"
    });
    a.stop();

    // Without a snapshot, nothing changes and no pod starts.
    let a = enforcer(&net);
    let refusal = a.admit("shop/a2", &[]).unwrap_err();
    assert!(refusal.contains("has not received"), "{refusal}");
    check(&[(&net.a2, "10.244.1.11:8080", "dropped")]);
}

#[test]
#[ignore = "system"]
fn the_guard_isolates_pods_while_their_rules_are_flushed() {
    let net = Network::new();
    let mut a = enforcer(&net);
    a.policy("a1", "ingress", json!([]));
    assert_eq!(*a.policies.needs_guard().borrow(), Some(true));
    a.stop();
    let guard = HeldGuard::start(&net.a);
    assert!(net.a1.tcp("10.244.1.12:8080").starts_with("a2"));
    net.a.nft("flush ruleset");
    check(&[(&net.a2, "10.244.1.11:8080", "dropped")]);
    guard.release();
    assert!(net.a2.tcp("10.244.1.11:8080").starts_with("a1"));
}

/// A guard of the bridge `pods1`, on a thread that runs it as the network daemon does.
struct HeldGuard {
    release: oneshot::Sender<()>,
    thread: JoinHandle<()>,
}

impl HeldGuard {
    fn start(host: &Namespace) -> Self {
        let (held, is_held) = std::sync::mpsc::channel();
        let (release, released) = oneshot::channel();
        let thread = host.spawn(move || {
            let mut runtime = tokio::runtime::Builder::new_current_thread();
            runtime.enable_all().build().unwrap().block_on(async {
                let guard = Guard::hold("pods1").await;
                held.send(()).unwrap();
                let _ = released.await;
                guard.release().await;
            });
        });
        is_held.recv().unwrap();
        Self { release, thread }
    }

    fn release(self) {
        drop(self.release);
        self.thread.join().unwrap();
    }
}

/// The child of this test that holds a guard in the host's namespace.
fn guard_holder(host: &Namespace) -> Option<i32> {
    let namespace = std::fs::read_link(host.path()).unwrap();
    let is_holder = |process: &procfs::process::Process| {
        let own = std::fs::read_link(format!("/proc/{}/ns/net", process.pid));
        own.is_ok_and(|own| own == namespace)
            && process
                .stat()
                .is_ok_and(|stat| stat.ppid == Pid::this().as_raw())
            && process
                .cmdline()
                .is_ok_and(|line| line == ["nft", "--interactive"])
    };
    let mut processes = procfs::process::all_processes().unwrap().flatten();
    processes.find(is_holder).map(|process| process.pid)
}

#[test]
#[ignore = "system"]
fn a_holder_of_the_guard_is_replaced_only_if_it_dies() {
    let net = Network::new();
    let guard = HeldGuard::start(&net.a);
    let first = guard_holder(&net.a).unwrap();
    check(&[(&net.a2, "10.244.1.11:8080", "dropped")]);
    assert_eq!(guard_holder(&net.a), Some(first));

    for _ in 0..2 {
        let holder = guard_holder(&net.a).unwrap();
        kill(Pid::from_raw(holder), Signal::SIGKILL).unwrap();
        eventually("another process holds the guard", || {
            guard_holder(&net.a).is_some_and(|now| now != holder)
                && net.a.nft("list tables").contains("pods1-guard-")
        });
        check(&[(&net.a2, "10.244.1.11:8080", "dropped")]);
    }

    guard.release();
    assert_eq!(guard_holder(&net.a), None);
    assert_eq!(net.a.nft("list tables"), "");
}

#[test]
#[ignore = "system"]
fn only_a_guard_without_an_owner_is_a_copy() {
    let host = Namespace::new();
    let guard = HeldGuard::start(&host);
    host.nft("add table inet pods1-guard-1; add table inet pods2-guard-1; add table inet pods1-guard-rail");

    let mut tables = host.block_on(agent_network::tables::list()).unwrap();
    assert_eq!(tables.len(), 4);
    tables.retain(|table| Guard::is_copy("pods1", table));
    let names = Vec::from_iter(tables.iter().map(ToString::to_string));
    assert_eq!(names, ["inet pods1-guard-1"]);
    guard.release();
}

#[test]
#[ignore = "system"]
fn an_enforcer_that_cannot_enforce_says_so() {
    let host = Namespace::new();
    // A chain of this name with another hook makes every write fail.
    host.nft("add table inet reckon-policy; add chain inet reckon-policy pod-forward { type filter hook output priority 0; }");
    let mut a = Enforcer::start(&host, Some("pods1"));
    a.pod("shop/a1", "a", &[]);
    a.policy("a1", "ingress", json!([]));
    let refusal = a.admit("shop/a1", &[]).unwrap_err();
    assert!(
        refusal.contains("cannot be enforced: nft rejected"),
        "{refusal}"
    );
    host.nft("delete table inet reckon-policy");
    eventually("the pod is admitted", || a.admit("shop/a1", &[]).is_ok());
    a.stop();

    let mut external = Enforcer::start(&host, None);
    external.pod("shop/a1", "a", &[]);
    external.policy("a1", "ingress", json!([]));
    external.admit("shop/a1", &[]).unwrap();
    let enforcement = external.policies.enforcement();
    eventually("the CNI plugin is named", || {
        let now = enforcement.borrow();
        now.selected.contains("shop/a1")
            && now.problem.as_ref().is_some_and(|why| why.contains("CNI"))
    });
    assert_eq!(host.nft("list tables"), "");
}

/// A rule that allows this many separate blocks, and `tools/b1`.
fn blocks(count: u32) -> Value {
    let cidrs =
        (0..count).map(|n| format!("{}/30", std::net::Ipv4Addr::from_bits((100 << 24) + 8 * n)));
    let from = Vec::from_iter(
        cidrs
            .chain([format!("{}/32", B1.0)])
            .map(|cidr| json!({"ipBlock": {"cidr": cidr}})),
    );
    json!([{"from": from, "ports": ports(json!({"port": 8080}))}])
}

#[test]
#[ignore = "system"]
fn many_blocks_are_one_set_which_other_namespaces_leave_alone() {
    let net = Network::new();
    // The second enforcer finds the sets of the first.
    for _ in 0..2 {
        let mut a = enforcer(&net);
        a.policy("a1", "ingress", blocks(2_000));
        let with_handles = || {
            let table = net
                .a
                .try_run(
                    &[
                        "nft",
                        "--handle",
                        "--terse",
                        "list table inet reckon-policy",
                    ],
                    "",
                )
                .unwrap();
            Vec::from_iter(
                table
                    .lines()
                    .filter(|line| line.contains("dport 8080"))
                    .map(str::to_owned),
            )
        };
        let before = with_handles();
        assert_eq!(before.len(), 2);
        a.pod("tools/new", "a", &["10.244.1.99"]);
        a.set(
            RESOURCE,
            "tools/all",
            Some(json!({"spec": {"podSelector": {}, "policyTypes": ["Ingress"], "ingress": [{}]}})),
        );
        a.publish();
        a.admit("tools/new", &["10.244.1.99"]).unwrap();
        assert_eq!(with_handles(), before);
        assert_eq!(net.a2.tcp("10.244.1.11:8080"), "dropped");
        assert!(net.b1.tcp("10.244.1.11:8080").contains(B1.0));
        a.stop();
    }
}
