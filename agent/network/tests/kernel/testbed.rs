//! Two nodes with pods and a client outside, the proxies of the nodes, and the objects that these are given.
//!
//! | namespace | address | link |
//! |---|---|---|
//! | `outside` | 192.0.2.100 | the nodes' default gateway. Routes cluster IPs and 198.51.100.0/24 to `a`; has no route to pods |
//! | `a`, `b` | 192.0.2.11, 192.0.2.12 | bridges 10.244.1.1 and 10.244.2.1, with routes to each other |
//! | `a1`, `a2`, `b1` | 10.244.1.11, 10.244.1.12, 10.244.2.11 | pods that answer on port 8080 |

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::thread::JoinHandle;

use agent_network::cluster::{Cluster, ENDPOINT_SLICES, NODES, ObjectName, SERVICES};
use agent_network::proxy::{self, ProxyConfig};
use serde_json::{Value, json};
use tokio::sync::watch;

use crate::namespace::{Namespace, eventually};

pub const A: &str = "192.0.2.11";
pub const B: &str = "192.0.2.12";

/// A pod's address and node.
pub type Pod = (&'static str, &'static str);
pub const A1: Pod = ("10.244.1.11", "a");
pub const A2: Pod = ("10.244.1.12", "a");
pub const B1: Pod = ("10.244.2.11", "b");

pub struct Network {
    pub outside: Namespace,
    pub a: Namespace,
    pub b: Namespace,
    pub a1: Namespace,
    pub a2: Namespace,
    pub b1: Namespace,
}

impl Network {
    pub fn new() -> Self {
        let outside = Namespace::new();
        outside.ip(&format!(
            "link add lan type bridge
             address add 192.0.2.100/24 dev lan
             link set lan up
             route add 10.96.0.0/16 via {A}
             route add 198.51.100.0/24 via {A}"
        ));
        outside.sysctl("ipv4/ip_forward", "0");
        let node = |name: &str, address: &str, other: &str| {
            let node = Namespace::new();
            let path = node.path();
            outside.ip(&format!(
                "link add to-{name} type veth peer name uplink netns {path}
                 link set to-{name} master lan up"
            ));
            node.ip(&format!(
                "address add {address}/24 dev uplink
                 link set uplink up
                 route add default via 192.0.2.100
                 route add 10.244.0.0/16 via {other}"
            ));
            node.sysctl("ipv4/ip_forward", "1");
            // A refused UDP client must get its ICMP error, however many redirects it was sent before.
            node.sysctl("ipv4/icmp_ratemask", "0");
            node.sysctl("bridge/bridge-nf-call-iptables", "1");
            node
        };
        let (a, b) = (node("a", A, B), node("b", B, A));
        add_bridge(&a, 1);
        add_bridge(&b, 2);
        Self {
            a1: add_pod(&a, "a1", A1),
            a2: add_pod(&a, "a2", A2),
            b1: add_pod(&b, "b1", B1),
            outside,
            a,
            b,
        }
    }
}

/// For the pods of 10.244.`subnet`.0/24.
pub fn add_bridge(node: &Namespace, subnet: u8) {
    node.ip(&format!(
        "link add pods{subnet} address 02:00:00:00:00:{subnet:02x} type bridge
         address add 10.244.{subnet}.1/24 dev pods{subnet}
         link set pods{subnet} up"
    ));
}

pub fn add_pod(node: &Namespace, name: &'static str, (address, _): Pod) -> Namespace {
    let pod = Namespace::new();
    let subnet = address.parse::<Ipv4Addr>().unwrap().octets()[2];
    node.ip(&format!(
        "link add to-{name} type veth peer name eth0 netns {}
         link set to-{name} master pods{subnet} up
         link set to-{name} type bridge_slave hairpin on",
        pod.path()
    ));
    pod.ip(&format!(
        "address add {address}/24 dev eth0
         link set eth0 up
         route add default via 10.244.{subnet}.1"
    ));
    pod.serve(name, 8080);
    // The kernel may take a second to start a new link.
    let gateway = format!("10.244.{subnet}.1:1");
    eventually("the pod reaches its node", || {
        pod.tcp(&gateway) == "refused"
    });
    pod
}

/// A running proxy, whose table is named `services-NODE`.
pub struct Proxy<'a> {
    host: &'a Namespace,
    table: String,
    pub cluster: watch::Sender<Option<Cluster>>,
    thread: JoinHandle<()>,
}

impl<'a> Proxy<'a> {
    pub fn start(host: &'a Namespace, node_name: &str, node_ip: &str) -> Self {
        let table = format!("services-{node_name}");
        let checks = watch::Sender::new(());
        let config = ProxyConfig {
            checks: checks.subscribe(),
            dns: tokio::sync::watch::channel(None).1,
            health_port: None,
            ports_in_use: Default::default(),
            table: table.clone(),
            node_name: node_name.to_owned(),
            node_ip: node_ip.parse().unwrap(),
        };
        let _ = tracing_subscriber::fmt().with_test_writer().try_init();
        let (cluster, receiver) = watch::channel(None);
        let thread = host.spawn(move || {
            let mut runtime = tokio::runtime::Builder::new_current_thread();
            let runtime = runtime.enable_all().build().unwrap();
            runtime.spawn(request_checks(checks));
            runtime.block_on(proxy::run(config, receiver));
        });
        Self {
            host,
            table,
            cluster,
            thread,
        }
    }

    pub fn stop(self) {
        drop(self.cluster);
        self.thread.join().unwrap();
    }
}

pub struct Objects {
    pub cluster: Cluster,
    version: u8,
}

impl Objects {
    /// The nodes `a` and `b`.
    pub fn new() -> Self {
        let mut objects = Self {
            cluster: Cluster::default(),
            version: 0,
        };
        objects.node("a", A, "10.244.1.0/24");
        objects.node("b", B, "10.244.2.0/24");
        objects
    }

    pub fn set(&mut self, resource: &str, name: &str, object: Option<Value>) {
        let json = object.map(|object| object.to_string().into_bytes());
        let name = ObjectName::new("default", name);
        self.cluster.set(resource, name, json.as_deref()).unwrap();
    }

    pub fn node(&mut self, name: &str, address: &str, pod_cidr: &str) {
        let status = json!({"addresses": [{"type": "InternalIP", "address": address}]});
        let node = json!({"spec": {"podCIDR": pod_cidr}, "status": status});
        self.set(NODES, name, Some(node));
    }

    /// Port 80 over TCP and UDP, unless `spec` has ports. Two extra fields of `spec` are moved to their places: `nodePort`, and
    /// `ingress`, a list of load balancer addresses.
    pub fn service(&mut self, name: &str, cluster_ip: &str, mut spec: Value, pods: &[Pod]) {
        spec["clusterIP"] = json!(cluster_ip);
        if spec["ports"].is_null() {
            let port = |protocol| json!({"name": protocol, "protocol": protocol, "port": 80, "nodePort": spec["nodePort"]});
            spec["ports"] = json!(["TCP", "UDP"].map(port));
        }
        let ingress = spec["ingress"].as_array().into_iter().flatten();
        let ingress: Vec<_> = ingress.map(|ip| json!({"ip": ip})).collect();
        let service = json!({"spec": spec, "status": {"loadBalancer": {"ingress": ingress}}});
        self.set(SERVICES, name, Some(service));
        self.endpoints(name, pods.iter().map(|pod| ready(*pod)).collect());
    }

    /// Each listens on port 8080, under the name of the protocol.
    pub fn endpoints(&mut self, service: &str, endpoints: Vec<Value>) {
        let port = |protocol| json!({"name": protocol, "protocol": protocol, "port": 8080});
        let slice = json!({
            "metadata": {"labels": {"kubernetes.io/service-name": service}},
            "ports": (["TCP", "UDP", "SCTP"].map(port)),
            "endpoints": endpoints,
        });
        self.set(ENDPOINT_SLICES, service, Some(slice));
    }

    /// Sends the objects and waits until they are in force, which a Service with a new address shows.
    pub fn publish(&mut self, proxies: &[&Proxy]) {
        self.version += 1;
        let marker = format!("10.96.255.{}", self.version);
        self.service("marker", &marker, json!({}), &[]);
        for proxy in proxies {
            proxy.cluster.send_replace(Some(self.cluster.clone()));
        }
        for proxy in proxies {
            let get = format!("get element ip {} cluster-ips {{ {marker} }}", proxy.table);
            eventually("the rules are written", || {
                proxy.host.try_run(&["nft", &get], "").is_ok()
            });
        }
    }
}

pub fn ready((address, node): (&str, &str)) -> Value {
    json!({"addresses": [address], "nodeName": node})
}

/// The servers that answer 40 requests. One of three is missed with a probability of 3 in 10 million.
pub fn servers(request: impl Fn() -> String) -> Vec<String> {
    let names: BTreeSet<_> = (0..40).map(|_| server(&request())).collect();
    names.into_iter().collect()
}

pub fn server(answer: &str) -> String {
    answer.split(' ').next().unwrap().to_owned()
}

/// Each row is a client, the address that it connects to, and the outcome over both TCP and UDP.
#[track_caller]
pub fn check(rows: &[(&Namespace, &str, &str)]) {
    let mut wrong = Vec::new();
    for (row, (client, address, expected)) in rows.iter().enumerate() {
        let outcomes = [client.tcp(address), client.udp(address)];
        if outcomes != [*expected; 2] {
            wrong.push(format!(
                "row {row}, {address}: expected {expected:?}, got {outcomes:?}"
            ));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// As the agent does.
pub async fn request_checks(checks: watch::Sender<()>) {
    let mut monitor = agent_network::rule_monitor::RuleMonitor::open();
    loop {
        monitor.next().await;
        checks.send_replace(());
    }
}
