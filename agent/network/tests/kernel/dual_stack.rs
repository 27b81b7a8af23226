//! IPv6 beside IPv4: routes between nodes, masquerading, the Service proxy and NetworkPolicies.
//!
//! | namespace | addresses |
//! |---|---|
//! | `outside` | 192.0.2.100 and 2001:db8::100, the nodes' gateway. It has no route to pods |
//! | `a`, `b` | 192.0.2.1N and 2001:db8::1N, with the pod CIDRs 10.244.N.0/24 and fd00:N::/64, for N = 1 and 2 |
//! | `a1`, `a2`, `b1` | pods with the host numbers 11, 12 and 11, which answer on port 8080 |

use agent_network::cluster::NODES;
use agent_network::pods::plan::plan;
use agent_network::pods::{Backend, PodRoutes, PodRoutesConfig};
use serde_json::json;

use crate::namespace::{Namespace, eventually};
use crate::policy::{Enforcer, ports};
use crate::testbed::{A, B, Network, Objects, Proxy, check, server, servers};

/// The nodes' primary addresses in a dual-stack cluster, and in one whose nodes talk IPv6.
const OVER_IPV4: [&str; 2] = [A, B];
const OVER_IPV6: [&str; 2] = ["2001:db8::11", "2001:db8::12"];

fn network(backend: Backend, primary: [&str; 2]) -> (Network, Objects) {
    let (outside, mut objects) = (Namespace::new(), Objects::new());
    outside.ip("link add lan type bridge
         address add 192.0.2.100/24 dev lan
         address add 2001:db8::100/64 dev lan nodad
         link set lan up");
    let [a, b] = [("a", 1), ("b", 2)].map(|(name, number)| {
        let node = Namespace::new();
        node.sysctl("ipv6/conf/default/accept_dad", "0");
        outside.ip(&format!(
            "link add to-{name} type veth peer name uplink netns {}
             link set to-{name} master lan up",
            node.path()
        ));
        node.ip(&format!(
            "address add 192.0.2.1{number}/24 dev uplink
             address add 2001:db8::1{number}/64 dev uplink nodad
             link set uplink up
             route add default via 192.0.2.100
             route add ::/0 via 2001:db8::100"
        ));
        for setting in [
            "ipv4/ip_forward",
            "ipv6/conf/all/forwarding",
            "bridge/bridge-nf-call-iptables",
            "bridge/bridge-nf-call-ip6tables",
        ] {
            node.sysctl(setting, "1");
        }
        let addresses = [format!("192.0.2.1{number}"), format!("2001:db8::1{number}")];
        let addresses = addresses.map(|address| json!({"type": "InternalIP", "address": address}));
        let cidrs = [
            format!("10.244.{number}.0/24"),
            format!("fd00:{number}::/64"),
        ];
        let object = json!({"spec": {"podCIDRs": cidrs}, "status": {"addresses": addresses}});
        objects.set(NODES, name, Some(object));
        node
    });
    route(&a, "a", primary[0], backend, &objects);
    route(&b, "b", primary[1], backend, &objects);
    let net = Network {
        a1: add_pod(&a, "a1", 1, 11),
        a2: add_pod(&a, "a2", 1, 12),
        b1: add_pod(&b, "b1", 2, 11),
        outside,
        a,
        b,
    };
    eventually("the nodes reach each other", || {
        ["[fd00:2::11]:1", "10.244.2.11:1"]
            .iter()
            .all(|pod| net.a1.tcp(pod) == "refused")
    });
    (net, objects)
}

/// Writes the node's bridge, routes and masquerading rules, twice as the agent would in time.
fn route(node: &Namespace, name: &str, node_ip: &str, backend: Backend, objects: &Objects) {
    let node_ip = node_ip.parse().unwrap();
    let plan = plan(&objects.cluster, name, node_ip, backend);
    let config = PodRoutesConfig {
        backend,
        node_ip,
        mtu: None,
        key: None,
        bridge: "pods".to_owned(),
        tunnel: "tunnel".to_owned(),
        table: "pods".to_owned(),
        route_metric: 1_000,
    };
    node.block_on(async {
        let routes = PodRoutes::open(config).await.unwrap();
        for _ in 0..2 {
            routes.set_local(&plan.own, Some(&plan)).await.unwrap();
            routes.set_remote(&plan.own, &plan).await.unwrap();
        }
    });
}

fn add_pod(node: &Namespace, name: &'static str, subnet: u8, host: u8) -> Namespace {
    let pod = Namespace::new();
    pod.sysctl("ipv6/conf/default/accept_dad", "0");
    node.ip(&format!(
        "link add to-{name} type veth peer name eth0 netns {}
         link set to-{name} master pods up
         link set to-{name} type bridge_slave hairpin on",
        pod.path()
    ));
    pod.ip(&format!(
        "address add 10.244.{subnet}.{host}/24 dev eth0
         address add fd00:{subnet}::{host}/64 dev eth0 nodad
         link set eth0 up
         route add default via 10.244.{subnet}.1
         route add ::/0 via fd00:{subnet}::1"
    ));
    pod.serve_at(name, "[::]:8080".parse().unwrap());
    let gateway = format!("[fd00:{subnet}::1]:1");
    eventually("the pod reaches its node", || {
        pod.tcp(&gateway) == "refused"
    });
    pod
}

#[test]
#[ignore = "system"]
fn both_families_are_routed_between_nodes_and_masqueraded_towards_others() {
    for (backend, primary, node_source) in [
        (Backend::Vxlan, OVER_IPV4, "b1 fd00:1::1"),
        (Backend::Vxlan, OVER_IPV6, "b1 fd00:1::1"),
        (Backend::Routes, OVER_IPV4, "b1 2001:db8::11"),
    ] {
        let (net, mut objects) = network(backend, primary);
        net.outside.serve_at("outside", "[::]:80".parse().unwrap());
        check(&[
            (&net.a1, "[fd00:1::12]:8080", "a2 fd00:1::11"),
            (&net.a1, "[fd00:2::11]:8080", "b1 fd00:1::11"),
            (&net.a1, "10.244.2.11:8080", "b1 10.244.1.11"),
            (&net.a, "[fd00:2::11]:8080", node_source),
            (&net.a1, "[2001:db8::100]:80", "outside 2001:db8::11"),
            (&net.a1, "192.0.2.100:80", "outside 192.0.2.11"),
        ]);
        let routes = || {
            net.a
                .try_run(&["ip", "-6", "route", "show", "proto", "114"], "")
        };
        assert!(routes().unwrap().contains("fd00:2::/64"));
        objects.set(NODES, "b", None);
        route(&net.a, "a", primary[0], backend, &objects);
        assert_eq!(routes().unwrap(), "");
    }
}

#[test]
#[ignore = "system"]
fn a_dual_stack_service_is_served_in_each_family() {
    let (net, mut objects) = network(Backend::Vxlan, OVER_IPV4);
    let (a, b) = (Proxy::start(&net.a, "a", A), Proxy::start(&net.b, "b", B));
    let (a1, a2, b1) = (
        ("fd00:1::11", "a"),
        ("fd00:1::12", "a"),
        ("fd00:2::11", "b"),
    );
    let spec =
        json!({"clusterIPs": ["10.96.0.1", "fd00:96::1"], "type": "NodePort", "nodePort": 30001});
    objects.service("dual", "10.96.0.1", spec, &[("10.244.1.12", "a"), b1]);
    objects.service("near", "fd00:96::2", json!({}), &[a2]);
    objects.service("all", "fd00:96::3", json!({}), &[a1, a2, b1]);
    objects.service(
        "sticky",
        "fd00:96::4",
        json!({"sessionAffinity": "ClientIP"}),
        &[a2, b1],
    );
    objects.service("empty", "fd00:96::5", json!({}), &[]);
    let spec = json!({"type": "LoadBalancer", "nodePort": 30002, "externalTrafficPolicy": "Local", "healthCheckNodePort": 30003});
    objects.service("local", "fd00:96::6", spec, &[a2]);
    objects.publish(&[&a, &b]);
    eventually("the IPv6 rules are written", || {
        [&net.a1, &net.b1]
            .iter()
            .all(|pod| server(&pod.tcp("[fd00:96::2]:80")) == "a2")
    });
    check(&[
        (&net.a1, "10.96.0.1:80", "a2 10.244.1.11"),
        (&net.a1, "[fd00:96::1]:80", "b1 fd00:1::11"),
        (&net.a1, "[fd00:96::2]:80", "a2 fd00:1::11"),
        (&net.a2, "[fd00:96::2]:80", "a2 fd00:1::1"),
        (&net.a, "[fd00:96::1]:80", "b1 fd00:1::1"),
        (&net.outside, "[2001:db8::11]:30001", "b1 fd00:1::1"),
        (&net.outside, "[2001:db8::11]:30002", "a2 2001:db8::100"),
        (&net.outside, "[2001:db8::12]:30002", "dropped"),
    ]);
    assert_eq!(net.a1.tcp("[fd00:96::5]:80"), "refused");
    assert_eq!(
        servers(|| net.b1.tcp("[fd00:96::3]:80")),
        ["a1", "a2", "b1"]
    );
    assert_eq!(servers(|| net.a1.tcp("[fd00:96::4]:80")).len(), 1);
    for (node, status) in [
        ("[2001:db8::11]:30003", "200"),
        ("[2001:db8::12]:30003", "503"),
    ] {
        let answer = net.outside.tcp_exchange(node, "GET / HTTP/1.0\r\n\r\n");
        assert_eq!(answer.split(' ').nth(1), Some(status), "{answer}");
    }

    let flow = net.a1.udp_flow("[fd00:96::2]:80");
    assert_eq!(server(&flow.ask()), "a2");
    objects.service("near", "fd00:96::2", json!({}), &[b1]);
    objects.publish(&[&a]);
    eventually("the flow moves", || server(&flow.ask()) == "b1");
}

#[test]
#[ignore = "system"]
fn a_policy_covers_both_addresses_of_a_pod() {
    let (net, _) = network(Backend::Vxlan, OVER_IPV4);
    let mut a = Enforcer::start(&net.a, Some("pods"));
    a.pod("shop/a1", "a", &["10.244.1.11", "fd00:1::11"]);
    a.pod("shop/a2", "a", &["10.244.1.12", "fd00:1::12"]);
    let from = json!([
        {"podSelector": {"matchLabels": {"app": "a2"}}},
        {"ipBlock": {"cidr": "fd00::/16", "except": ["fd00:2::11/128"]}},
    ]);
    a.policy(
        "a1",
        "ingress",
        json!([{"from": from, "ports": ports(json!({"port": "http"}))}]),
    );
    // Neighbour discovery must work under the policy too.
    for namespace in [&net.a, &net.a1, &net.a2] {
        namespace
            .try_run(&["ip", "-6", "neighbour", "flush", "all"], "")
            .unwrap();
    }
    check(&[
        (&net.a2, "[fd00:1::11]:8080", "a1 fd00:1::12"),
        (&net.a2, "10.244.1.11:8080", "a1 10.244.1.12"),
        (&net.b, "[fd00:1::11]:8080", "a1 fd00:2::1"),
        (&net.b1, "[fd00:1::11]:8080", "dropped"),
        (&net.b1, "10.244.1.11:8080", "dropped"),
        (&net.a1, "[fd00:2::11]:8080", "b1 fd00:1::11"),
    ]);
}

#[test]
#[ignore = "system"]
fn the_tunnel_fits_the_route_to_another_node() {
    let (net, objects) = network(Backend::Vxlan, OVER_IPV4);
    let tunnel = || net.a.ip("link show tunnel");
    assert!(tunnel().contains("mtu 1450"), "{}", tunnel());
    let peer = OVER_IPV4[1];
    net.a.ip(&format!("route add {peer} dev uplink mtu 1400"));
    route(&net.a, "a", OVER_IPV4[0], Backend::Vxlan, &objects);
    assert!(tunnel().contains("mtu 1350"), "{}", tunnel());
}
