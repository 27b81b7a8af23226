//! The Service proxy over time: restarts, damage to its table, odd objects, and UDP flows that outlive their endpoints.

use std::collections::BTreeSet;
use std::io::{ErrorKind, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};
use std::time::Duration;

use agent_network::cluster::{NODES, SERVICES};
use serde_json::json;

use crate::namespace::{Namespace, eventually};
use crate::testbed::{A, A1, A2, B1, Network, Objects, Proxy, check, ready, server, servers};

const WEB: &str = "10.96.0.1:80";
const LIST: &str = "list table ip services-a";

#[test]
#[ignore = "system"]
fn rules_outlive_the_proxy_and_are_replaced_without_a_gap() {
    let (net, mut objects) = (Network::new(), Objects::new());
    let a = Proxy::start(&net.a, "a", A);
    std::thread::sleep(Duration::from_millis(300));
    assert_eq!(net.a.nft("list ruleset"), "");
    objects.service("web", "10.96.0.1", json!({}), &[B1]);
    let spec = json!({"type": "NodePort", "nodePort": 30001, "sessionAffinity": "ClientIP"});
    objects.service("old", "10.96.0.2", spec, &[A2]);
    objects.publish(&[&a]);
    a.stop();

    // A proxy that gets no snapshot, as when all servers are down, changes nothing.
    let written = net.a.nft(LIST);
    let a = Proxy::start(&net.a, "a", A);
    std::thread::sleep(Duration::from_millis(300));
    a.stop();
    assert_eq!(net.a.nft(LIST), written);

    objects.set(SERVICES, "old", None);
    std::thread::scope(|scope| {
        let restarts = scope.spawn(|| {
            for _ in 0..5 {
                let a = Proxy::start(&net.a, "a", A);
                objects.publish(&[&a]);
                a.stop();
            }
        });
        while !restarts.is_finished() {
            assert_eq!(net.a1.tcp(WEB), "b1 10.244.1.11");
            std::thread::sleep(Duration::from_millis(1));
        }
    });
    assert_eq!(net.outside.tcp("192.0.2.11:30001"), "refused");
    let a = Proxy::start(&net.a, "a", A);
    objects.publish(&[&a]);
    eventually("the deleted Service and the old maps are gone", || {
        let table = net.a.nft(LIST);
        !table.contains("/old/") && table.matches("map endpoints-tcp-").count() == 1
    });
}

/// A packet is in the rules for microseconds, so only a flood of connections meets the switch from old rules to new ones.
#[test]
#[ignore = "long"]
fn full_a_rewrite_refuses_no_connection_of_a_flood() {
    let net = Network::new();
    let mut objects = Objects::new();
    objects.service("web", "10.96.0.1", json!({}), &[B1]);
    let mut restart = || {
        let a = Proxy::start(&net.a, "a", A);
        objects.publish(&[&a]);
        a.stop();
    };
    restart();
    std::thread::scope(|scope| {
        let restarts = scope.spawn(|| (0..250).for_each(|_| restart()));
        let address = WEB.parse().unwrap();
        let connected = net.a1.enter(|| {
            let mut connected = 0;
            while !restarts.is_finished() {
                match TcpStream::connect_timeout(&address, Duration::from_millis(20)) {
                    Ok(_) => connected += 1,
                    // The server's backlog is full.
                    Err(error) => assert_eq!(error.kind(), ErrorKind::TimedOut),
                }
            }
            connected
        });
        assert!(connected > 1_000, "{connected}");
    });
}

#[test]
#[ignore = "system"]
fn damaged_table_is_rewritten() {
    let (net, mut objects) = (Network::new(), Objects::new());
    // A set of this name and another type prevents the reuse of the table.
    net.a
        .nft("add table ip services-a; add set ip services-a hairpin { type inet_service; }");
    let a = Proxy::start(&net.a, "a", A);
    objects.service("web", "10.96.0.1", json!({}), &[B1]);
    objects.publish(&[&a]);
    assert_eq!(net.a1.tcp(WEB), "b1 10.244.1.11");
    for damage in [
        "flush ruleset",
        "flush table ip services-a",
        "flush chain ip services-a services",
    ] {
        net.a.nft(damage);
        eventually(damage, || net.a1.tcp(WEB) == "b1 10.244.1.11");
    }

    // The next update fails, because an element that it deletes is missing.
    net.a.nft("flush map ip services-a addresses");
    objects.endpoints("web", vec![ready(A2), ready(B1)]);
    objects.publish(&[&a]);
    assert_eq!(servers(|| net.a1.tcp(WEB)), ["a2", "b1"]);
}

#[test]
#[ignore = "system"]
fn failed_write_is_retried() {
    let (net, mut objects) = (Network::new(), Objects::new());
    // No other process can change a table that has an owner, and the table goes when its owner exits.
    let history = tempfile::tempdir().unwrap();
    let mut owner = net.a.enter(|| {
        let mut nft = Command::new("nft");
        nft.arg("--interactive")
            .env("HOME", history.path())
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .spawn()
            .unwrap()
    });
    let mut input = owner.stdin.take().unwrap();
    writeln!(input, "add table ip services-a {{ flags owner; }}").unwrap();
    eventually("the table is owned", || {
        net.a.nft("list ruleset").contains("owner")
    });
    let a = Proxy::start(&net.a, "a", A);
    objects.service("web", "10.96.0.1", json!({}), &[B1]);
    a.cluster.send_replace(Some(objects.cluster.clone()));
    assert_eq!(net.a1.tcp(WEB), "dropped");
    drop(input);
    owner.wait().unwrap();
    eventually("the rules are written", || {
        net.a1.tcp(WEB) == "b1 10.244.1.11"
    });
}

/// The table's chains and sets, without the order of elements or the generation of the `endpoints` maps.
fn contents(host: &Namespace) -> BTreeSet<Vec<String>> {
    let table = host.nft(LIST);
    let table = ["tcp", "udp", "sctp"]
        .iter()
        .fold(table, |table, protocol| {
            table.replace(
                &format!("endpoints-{protocol}-1"),
                &format!("endpoints-{protocol}-0"),
            )
        });
    let block = |block: &str| {
        let parts = block.split(['\n', ',', '{', '}']).map(str::trim);
        let parts = parts.filter(|part| !part.is_empty() && !part.starts_with("table "));
        let mut parts: Vec<_> = parts.map(str::to_owned).collect();
        if !parts[0].starts_with("chain") {
            parts.sort();
        }
        parts
    };
    table.split("\n\n").map(block).collect()
}

#[test]
#[ignore = "system"]
fn updates_are_incremental_and_end_in_the_same_table_as_a_rewrite() {
    let (host, mut objects) = (Namespace::new(), Objects::new());
    let a = Proxy::start(&host, "a", A);
    objects.publish(&[&a]);
    // A rewrite would remove this chain.
    host.nft("add chain ip services-a witness");
    let specs = [
        json!({}),
        json!({"type": "NodePort", "nodePort": 30001, "sessionAffinity": "ClientIP"}),
        json!({"externalIPs": ["198.51.100.1"], "internalTrafficPolicy": "Local"}),
        json!({"type": "LoadBalancer", "nodePort": 30001, "ingress": ["198.51.100.1"], "externalTrafficPolicy": "Local",
               "loadBalancerSourceRanges": ["192.0.2.0/24"]}),
    ];
    let pods = [&[A1, A2, B1][..], &[B1], &[], &[A2, B1], &[A1]];
    for step in 0..24 {
        let (name, address) = (
            format!("web-{}", step % 3),
            format!("10.96.0.{}", step % 3 + 1),
        );
        if step % 7 == 6 {
            objects.set(SERVICES, &name, None);
        } else {
            objects.service(&name, &address, specs[step % 4].clone(), pods[step % 5]);
        }
        objects.publish(&[&a]);
    }
    host.nft("delete chain ip services-a witness");

    let other_host = Namespace::new();
    let fresh = Proxy::start(&other_host, "a", A);
    objects.publish(&[&a, &fresh]);
    eventually("the tables are equal", || {
        contents(&host) == contents(&other_host)
    });
}

#[test]
#[ignore = "system"]
fn odd_services_do_not_disturb_others() {
    let (net, mut objects) = (Network::new(), Objects::new());
    let a = Proxy::start(&net.a, "a", A);
    net.a.serve("host-a", 8080);
    let shared =
        json!({"externalIPs": ["198.51.100.1", "198.51.100.1", "2001:db8::1", "10.96.0.3"]});
    objects.service("first", "10.96.0.1", shared.clone(), &[A2]);
    objects.service("second", "10.96.0.2", shared, &[B1]);
    let odd = [
        ("127.0.0.1", "a"),
        ("not an address", "a"),
        ("2001:db8::2", "a"),
        B1,
        B1,
    ];
    objects.service("web", "10.96.0.3", json!({}), &odd);
    objects.service("loopback", "10.96.0.4", json!({}), &odd[..1]);
    let name = format!("x\" }}; flush ruleset\n#$@{}", "é-".repeat(300));
    let spec = json!({"sessionAffinity": "ClientIP", "sessionAffinityConfig": {"clientIP": {"timeoutSeconds": 0}}});
    objects.service(&name, "10.96.0.5", spec, &[B1]);
    objects.publish(&[&a]);
    check(&[
        (&net.outside, "198.51.100.1:80", "a2 10.244.1.1"),
        (&net.a1, "10.96.0.2:80", "b1 10.244.1.11"),
        (&net.a1, "10.96.0.3:80", "b1 10.244.1.11"),
        (&net.a, "10.96.0.4:80", "refused"),
        (&net.a1, "10.96.0.5:80", "b1 10.244.1.11"),
    ]);
    objects.set(SERVICES, "first", None);
    objects.publish(&[&a]);
    check(&[(&net.outside, "198.51.100.1:80", "b1 192.0.2.11")]);
}

#[test]
#[ignore = "system"]
fn udp_flows_leave_endpoints_that_are_gone() {
    let (net, mut objects) = (Network::new(), Objects::new());
    let a = Proxy::start(&net.a, "a", A);
    objects.service("steady", "10.96.0.2", json!({}), &[A1, A2, B1]);
    objects.publish(&[&a]);
    let steady: Vec<_> = (0..20).map(|_| net.a1.udp_flow("10.96.0.2:80")).collect();
    let steady_answers = || steady.iter().map(|flow| flow.ask()).collect::<Vec<_>>();
    let before = steady_answers();

    // These flows begin before their Service exists.
    let flows = [
        net.a1.udp_flow(WEB),
        net.outside.udp_flow("192.0.2.11:30001"),
    ];
    assert_eq!(
        flows.each_ref().map(|flow| flow.ask()),
        ["dropped", "refused"]
    );
    let all_reach = |name: &str| {
        eventually(name, || {
            flows.iter().all(|flow| server(&flow.ask()) == name)
        });
    };
    objects.service(
        "web",
        "10.96.0.1",
        json!({"type": "NodePort", "nodePort": 30001}),
        &[A2],
    );
    objects.publish(&[&a]);
    all_reach("a2");
    objects.endpoints("web", vec![ready(B1)]);
    objects.publish(&[&a]);
    all_reach("b1");

    a.stop();
    objects.endpoints("web", vec![ready(A2)]);
    let a = Proxy::start(&net.a, "a", A);
    objects.publish(&[&a]);
    all_reach("a2");

    objects.set(SERVICES, "web", None);
    objects.publish(&[&a]);
    eventually("the flows end", || {
        flows.each_ref().map(|flow| flow.ask()) == ["dropped", "refused"]
    });
    assert_eq!(steady_answers(), before);
}

#[test]
#[ignore = "system"]
fn a_reused_port_does_not_follow_an_unanswered_connection() {
    let net = Network::new();
    let mut objects = Objects::new();
    let a = Proxy::start(&net.a, "a", A);
    net.a1.sysctl("ipv4/ip_local_port_range", "40000 40000");
    net.a2.nft("add table ip off; add chain ip off input { type filter hook input priority 0; policy drop; }");
    objects.service("web", "10.96.0.1", json!({}), &[A2]);
    objects.publish(&[&a]);
    assert_eq!(net.a1.tcp(WEB), "dropped");
    objects.endpoints("web", vec![ready(B1)]);
    objects.publish(&[&a]);
    eventually("the new endpoint answers", || {
        server(&net.a1.tcp(WEB)) == "b1"
    });
}

/// The destinations of the TCP handshakes that conntrack has seen no answer to, sorted.
fn unanswered(host: &Namespace) -> Vec<String> {
    let read = || std::fs::read_to_string("/proc/thread-self/net/nf_conntrack").unwrap();
    let flows = host.enter(read);
    let destinations = flows
        .lines()
        .filter(|flow| flow.contains("SYN_SENT"))
        .filter_map(|flow| flow.split(' ').find_map(|word| word.strip_prefix("dst=")));
    let destinations = BTreeSet::from_iter(destinations.map(str::to_owned));
    destinations.into_iter().collect()
}

#[test]
#[ignore = "system"]
fn only_handshakes_to_a_removed_endpoint_are_swept_unless_the_rules_were_flushed() {
    const OUTSIDE: &str = "192.0.2.100";
    let (net, mut objects) = (Network::new(), Objects::new());
    for silent in [&net.a2, &net.b1, &net.outside] {
        silent.nft("add table ip off; add chain ip off input { type filter hook input priority 0; policy drop; }");
    }
    let a = Proxy::start(&net.a, "a", A);
    objects.service("slow", "10.96.0.1", json!({}), &[A2]);
    objects.service("changing", "10.96.0.2", json!({}), &[B1]);
    objects.publish(&[&a]);
    // The sweep after the first write takes all handshakes.
    std::thread::sleep(Duration::from_secs(2));
    let connect = |address: &str| assert_eq!(net.a1.tcp(&format!("{address}:80")), "dropped");
    connect("10.96.0.1");
    connect(OUTSIDE);

    // A new address of the node makes the proxy rewrite its table instead of updating it.
    for node_changes in [false, true] {
        objects.endpoints("changing", vec![ready(B1)]);
        objects.publish(&[&a]);
        connect("10.96.0.2");
        assert_eq!(unanswered(&net.a), ["10.96.0.1", "10.96.0.2", OUTSIDE]);

        if node_changes {
            let addresses = json!([{"type": "InternalIP", "address": A}, {"type": "ExternalIP", "address": "198.51.100.9"}]);
            let node =
                json!({"spec": {"podCIDR": "10.244.1.0/24"}, "status": {"addresses": addresses}});
            objects.set(NODES, "a", Some(node));
        }
        objects.endpoints("changing", vec![ready(A1)]);
        objects.publish(&[&a]);
        eventually("the removed endpoint's handshake is swept", || {
            !unanswered(&net.a).contains(&"10.96.0.2".to_owned())
        });
        assert_eq!(unanswered(&net.a), ["10.96.0.1", OUTSIDE]);
    }

    net.a.nft("flush ruleset");
    eventually("all handshakes are swept", || unanswered(&net.a).is_empty());
}
