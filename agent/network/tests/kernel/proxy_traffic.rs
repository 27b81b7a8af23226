//! Where the Service proxy sends connections, and which source address their endpoints see.

use std::net::{Ipv4Addr, UdpSocket};
use std::time::Duration;

use nix::sys::socket::{AddressFamily, SockFlag, SockProtocol, SockType, socket};
use serde_json::{Value, json};

use crate::namespace::{Namespace, eventually};
use crate::testbed::{
    A, A1, A2, B, B1, Network, Objects, Proxy, add_bridge, add_pod, check, ready, server, servers,
};

fn proxies(net: &Network) -> (Proxy<'_>, Proxy<'_>) {
    (Proxy::start(&net.a, "a", A), Proxy::start(&net.b, "b", B))
}

#[test]
#[ignore = "system"]
fn cluster_ip_is_reached_from_pods_the_host_and_outside() {
    let (net, mut objects) = (Network::new(), Objects::new());
    let (a, b) = proxies(&net);
    net.a.serve("host-a", 8080);
    net.b.serve("host-b", 8080);
    objects.service("near", "10.96.0.1", json!({}), &[A2]);
    objects.service("far", "10.96.0.2", json!({}), &[B1]);
    objects.service("all", "10.96.0.3", json!({}), &[A1, A2, B1]);
    objects.service("empty", "10.96.0.4", json!({}), &[]);
    objects.service("this-host", "10.96.0.5", json!({}), &[]);
    objects.endpoints("this-host", vec![json!({"addresses": [A]})]);
    objects.service("other-host", "10.96.0.6", json!({}), &[]);
    objects.endpoints("other-host", vec![json!({"addresses": [B]})]);
    objects.publish(&[&a, &b]);
    check(&[
        (&net.a1, "10.96.0.1:80", "a2 10.244.1.11"),
        (&net.a1, "10.96.0.2:80", "b1 10.244.1.11"),
        (&net.b1, "10.96.0.1:80", "a2 10.244.2.11"),
        (&net.a, "10.96.0.1:80", "a2 10.244.1.1"),
        (&net.a, "10.96.0.2:80", "b1 192.0.2.11"),
        (&net.outside, "10.96.0.2:80", "b1 192.0.2.11"),
        // Hairpin.
        (&net.a2, "10.96.0.1:80", "a2 10.244.1.1"),
        // No endpoints, and no such port.
        (&net.a1, "10.96.0.4:80", "refused"),
        (&net.a, "10.96.0.4:80", "refused"),
        (&net.a1, "10.96.0.1:81", "refused"),
        // Endpoints on hosts, as those of default/kubernetes are.
        (&net.a, "10.96.0.5:80", "host-a 192.0.2.11"),
        (&net.a, "10.96.0.6:80", "host-b 192.0.2.11"),
        (&net.b1, "10.96.0.5:80", "host-a 10.244.2.11"),
    ]);
    assert_eq!(net.a1.tcp("10.96.0.5:80"), "host-a 10.244.1.11");
    assert_eq!(servers(|| net.a1.tcp("10.96.0.3:80")), ["a1", "a2", "b1"]);
    assert_eq!(servers(|| net.a1.udp("10.96.0.3:80")), ["a1", "a2", "b1"]);

    // An external CNI assigns addresses outside the node's pod CIDR.
    objects.node("a", A, "10.200.0.0/24");
    objects.publish(&[&a]);
    check(&[
        (&net.a1, "10.96.0.2:80", "b1 10.244.1.11"),
        (&net.a2, "10.96.0.1:80", "a2 10.244.1.1"),
        (&net.outside, "10.96.0.2:80", "b1 192.0.2.11"),
    ]);
}

#[test]
#[ignore = "system"]
fn node_ports_load_balancers_and_external_ips_capture_only_their_ports() {
    let (net, mut objects) = (Network::new(), Objects::new());
    let (a, b) = proxies(&net);
    net.a.serve("host-a", 22);
    net.a.serve("host-a", 30002);
    let spec = json!({"type": "NodePort", "nodePort": 30001, "externalIPs": ["198.51.100.1"]});
    objects.service("port", "10.96.0.1", spec, &[B1]);
    let spec = json!({"type": "NodePort", "nodePort": 30002, "externalIPs": ["198.51.100.2"]});
    objects.service("empty", "10.96.0.2", spec, &[]);
    let mut spec = json!({"type": "LoadBalancer", "nodePort": 30003, "ingress": [A, B]});
    objects.service("balancer", "10.96.0.3", spec.clone(), &[A2]);
    objects.publish(&[&a, &b]);
    check(&[
        (&net.outside, "192.0.2.11:30001", "b1 192.0.2.11"),
        (&net.outside, "192.0.2.12:30001", "b1 10.244.2.1"),
        (&net.a, "192.0.2.11:30001", "b1 192.0.2.11"),
        (&net.a1, "10.244.1.1:30001", "b1 192.0.2.11"),
        (&net.a, "127.0.0.1:30001", "refused"),
        (&net.a1, "10.244.2.11:30001", "refused"),
        (&net.outside, "198.51.100.1:80", "b1 192.0.2.11"),
        (&net.a1, "198.51.100.1:80", "b1 192.0.2.11"),
        (&net.outside, "192.0.2.11:30002", "refused"),
        (&net.a1, "198.51.100.2:80", "refused"),
        (&net.outside, "192.0.2.11:80", "a2 10.244.1.1"),
        (&net.outside, "192.0.2.12:80", "a2 192.0.2.12"),
        (&net.outside, "192.0.2.11:22", "host-a 192.0.2.100"),
    ]);

    spec["loadBalancerSourceRanges"] = json!(["192.0.2.101/30", "2001:db8::/32"]);
    objects.service("balancer", "10.96.0.3", spec.clone(), &[A2]);
    objects.publish(&[&a]);
    check(&[
        (&net.outside, "192.0.2.11:80", "a2 10.244.1.1"),
        (&net.a1, "192.0.2.11:80", "dropped"),
    ]);

    spec["loadBalancerSourceRanges"] = json!(["10.244.1.0/24"]);
    objects.service("balancer", "10.96.0.3", spec, &[A2]);
    objects.publish(&[&a]);
    check(&[
        (&net.a1, "192.0.2.11:80", "a2 10.244.1.1"),
        (&net.outside, "192.0.2.11:80", "dropped"),
        (&net.outside, "192.0.2.11:30003", "a2 10.244.1.1"),
        (&net.outside, "192.0.2.11:22", "host-a 192.0.2.100"),
    ]);

    objects.endpoints("balancer", vec![]);
    objects.publish(&[&a]);
    check(&[
        (&net.a1, "192.0.2.11:80", "refused"),
        (&net.outside, "192.0.2.11:80", "dropped"),
        (&net.outside, "192.0.2.11:22", "host-a 192.0.2.100"),
    ]);
}

/// The status code and the number of local endpoints, or the reason why there is no response.
fn health(client: &Namespace, address: &str) -> String {
    let response = client.tcp_exchange(address, "GET /healthz HTTP/1.1\r\nHost: node\r\n\r\n");
    let Some((head, body)) = response.split_once("\r\n\r\n") else {
        return response;
    };
    let body: Value = serde_json::from_str(body).unwrap();
    assert_eq!(
        body["service"],
        json!({"namespace": "default", "name": "local"})
    );
    format!(
        "{} {}",
        head.split(' ').nth(1).unwrap(),
        body["localEndpoints"]
    )
}

fn local_policies() -> Value {
    json!({
        "type": "LoadBalancer", "nodePort": 30001, "ingress": [A, B], "healthCheckNodePort": 30999,
        "externalTrafficPolicy": "Local", "internalTrafficPolicy": "Local",
    })
}

fn terminating(pod: (&str, &str), serving: bool) -> Value {
    let mut endpoint = ready(pod);
    endpoint["conditions"] = json!({"ready": false, "serving": serving, "terminating": true});
    endpoint
}

#[test]
#[ignore = "system"]
fn local_traffic_policies_keep_the_source_and_report_health() {
    let (net, mut objects) = (Network::new(), Objects::new());
    let (a, b) = proxies(&net);
    let health_is = |address: &str, expected: &str| {
        let what = format!("{address} answers {expected}");
        eventually(&what, || health(&net.outside, address) == expected);
    };
    objects.service("local", "10.96.0.1", local_policies(), &[A2]);
    objects.publish(&[&a, &b]);
    check(&[
        (&net.outside, "192.0.2.11:30001", "a2 192.0.2.100"),
        (&net.outside, "192.0.2.11:80", "a2 192.0.2.100"),
        (&net.outside, "192.0.2.12:30001", "dropped"),
        // The external policy does not apply to a node's own pods, or to the node.
        (&net.b1, "192.0.2.12:80", "a2 10.244.2.11"),
        (&net.b, "192.0.2.12:30001", "a2 192.0.2.12"),
        (&net.a2, "192.0.2.11:80", "a2 10.244.1.1"),
        (&net.a1, "10.96.0.1:80", "a2 10.244.1.11"),
        (&net.b1, "10.96.0.1:80", "dropped"),
    ]);
    health_is("192.0.2.11:30999", "200 1");
    health_is("192.0.2.12:30999", "503 0");

    // A terminating endpoint serves what still arrives, while the health check turns the load balancer away.
    objects.endpoints("local", vec![terminating(A2, true), ready(B1)]);
    objects.publish(&[&a, &b]);
    assert_eq!(servers(|| net.outside.tcp("192.0.2.11:80")), ["a2"]);
    assert_eq!(servers(|| net.outside.tcp("192.0.2.12:80")), ["b1"]);
    assert_eq!(servers(|| net.a1.tcp("10.96.0.1:80")), ["a2"]);
    health_is("192.0.2.11:30999", "503 0");
    health_is("192.0.2.12:30999", "200 1");

    objects.service("local", "10.96.0.1", json!({}), &[A2]);
    objects.publish(&[&a]);
    health_is("192.0.2.11:30999", "refused");
}

#[test]
#[ignore = "system"]
fn terminating_endpoints_serve_only_when_none_is_ready() {
    let (net, mut objects) = (Network::new(), Objects::new());
    let a = Proxy::start(&net.a, "a", A);
    objects.service("web", "10.96.0.1", json!({}), &[]);
    for (endpoints, expected) in [
        (vec![terminating(A2, true), ready(B1)], "b1"),
        (vec![terminating(A2, true), terminating(B1, false)], "a2"),
        (vec![terminating(A2, false)], "refused"),
    ] {
        objects.endpoints("web", endpoints);
        objects.publish(&[&a]);
        assert_eq!(servers(|| net.a1.tcp("10.96.0.1:80")), [expected]);
    }
}

#[test]
#[ignore = "system"]
fn client_ip_affinity_lasts_until_its_timeout_or_its_endpoint_goes() {
    let (net, mut objects) = (Network::new(), Objects::new());
    let a = Proxy::start(&net.a, "a", A);
    let spec = json!({"type": "NodePort", "nodePort": 30001, "sessionAffinity": "ClientIP"});
    objects.service("sticky", "10.96.0.1", spec, &[A1, A2, B1]);
    // Thirty Services show in a single wait what happens after the timeout.
    let brief = json!({"sessionAffinity": "ClientIP", "sessionAffinityConfig": {"clientIP": {"timeoutSeconds": 2}}});
    for n in 0..30 {
        objects.service(
            &format!("brief-{n}"),
            &format!("10.96.1.{n}"),
            brief.clone(),
            &[A2, B1],
        );
    }
    objects.publish(&[&a]);
    let choices = || -> Vec<_> {
        let choice = |n| {
            let address = format!("10.96.1.{n}:80");
            let first = net.a1.tcp(&address);
            assert_eq!(net.a1.tcp(&address), first);
            first
        };
        (0..30).map(choice).collect()
    };
    let before = choices();
    std::thread::sleep(Duration::from_millis(2_200));
    assert_ne!(choices(), before);

    let chosen = server(&net.a1.tcp("10.96.0.1:80"));
    assert_eq!(servers(|| net.a1.tcp("10.96.0.1:80")), [&*chosen]);
    assert_eq!(servers(|| net.a1.tcp("192.0.2.11:30001")), [&*chosen]);
    assert_eq!(servers(|| net.a1.udp("10.96.0.1:80")).len(), 1);

    let pods = [("a1", A1), ("a2", A2), ("b1", B1)];
    let others = pods.iter().filter(|(name, _)| *name != chosen);
    objects.endpoints("sticky", others.map(|(_, pod)| ready(*pod)).collect());
    objects.publish(&[&a]);
    let moved = servers(|| net.a1.tcp("10.96.0.1:80"));
    assert!(moved.len() == 1 && moved[0] != chosen, "{moved:?}");

    // The client stays when its first endpoint returns, and when the agent restarts.
    objects.endpoints("sticky", pods.map(|(_, pod)| ready(pod)).to_vec());
    objects.publish(&[&a]);
    assert_eq!(servers(|| net.a1.tcp("10.96.0.1:80")), moved);
    a.stop();
    let a = Proxy::start(&net.a, "a", A);
    objects.publish(&[&a]);
    let table = net.a.nft("list table ip services-a");
    let sets = table
        .split("\n\n")
        .filter(|set| set.contains("set affinity-default/sticky/tcp"));
    let remembered = sets.filter(|set| set.contains("expires")).count();
    assert_eq!(remembered, 1);
    assert_eq!(servers(|| net.a1.tcp("10.96.0.1:80")), moved);
}

#[test]
#[ignore = "system"]
fn agents_that_share_a_host_each_serve_their_own_pods() {
    let (net, mut objects) = (Network::new(), Objects::new());
    let c1_pod = ("10.244.3.11", "c");
    add_bridge(&net.a, 3);
    let c1 = add_pod(&net.a, "c1", c1_pod);
    let (a, c) = (Proxy::start(&net.a, "a", A), Proxy::start(&net.a, "c", A));
    objects.node("c", A, "10.244.3.0/24");
    objects.service("web", "10.96.0.2", json!({}), &[c1_pod]);
    objects.service("local", "10.96.0.1", local_policies(), &[]);
    for (pod, name, own_client, other_client) in
        [(c1_pod, "c1", &c1, &net.a1), (A2, "a2", &net.a1, &c1)]
    {
        objects.endpoints("local", vec![ready(pod), ready(B1)]);
        objects.publish(&[&a, &c]);
        assert_eq!(servers(|| own_client.tcp("10.96.0.1:80")), [name]);
        assert_eq!(servers(|| net.a.tcp("10.96.0.1:80")), [name]);
        check(&[
            (other_client, "10.96.0.1:80", "dropped"),
            (
                &net.outside,
                "192.0.2.11:30001",
                &format!("{name} 192.0.2.100"),
            ),
            (&net.a1, "10.96.0.2:80", "c1 10.244.1.11"),
            (&c1, "10.96.0.2:80", "c1 10.244.3.1"),
        ]);
        eventually("the host is healthy", || {
            health(&net.outside, "192.0.2.11:30999") == "200 1"
        });
    }
    a.stop();
    eventually("the other agent answers", || {
        health(&net.outside, "192.0.2.11:30999") == "200 1"
    });
}

/// A raw socket, because the kernel may lack SCTP sockets. `UdpSocket` is only its wrapper for `send_to` and `recv`.
fn raw(namespace: &Namespace, protocol: SockProtocol) -> UdpSocket {
    let open = || {
        socket(
            AddressFamily::Inet,
            SockType::Raw,
            SockFlag::SOCK_CLOEXEC,
            protocol,
        )
    };
    let socket = UdpSocket::from(namespace.enter(open).unwrap());
    socket
        .set_read_timeout(Some(Duration::from_secs(10)))
        .unwrap();
    socket
}

#[test]
#[ignore = "system"]
fn sctp_init_is_translated_to_an_endpoint() {
    let (net, mut objects) = (Network::new(), Objects::new());
    let a = Proxy::start(&net.a, "a", A);
    let ports = json!([{"name": "SCTP", "protocol": "SCTP", "port": 80, "nodePort": 30001}]);
    objects.service(
        "sctp",
        "10.96.0.1",
        json!({"type": "NodePort", "ports": ports}),
        &[B1],
    );
    objects.publish(&[&a]);
    // The packet below has no checksum.
    net.a.sysctl("netfilter/nf_conntrack_checksum", "0");
    let endpoint = raw(&net.b1, SockProtocol::Sctp);
    for (client, address, port, source) in [
        (&net.a1, "10.96.0.1", 80u16, A1.0),
        (&net.outside, A, 30001, A),
    ] {
        let header = [&5000u16.to_be_bytes()[..], &port.to_be_bytes(), &[0; 8]].concat();
        let init_chunk = [1, 0, 0, 20, 0, 0, 0, 7, 0, 1, 0, 0, 0, 1, 0, 1, 0, 0, 0, 1];
        raw(client, SockProtocol::Sctp)
            .send_to(&[&header[..], &init_chunk].concat(), (address, 0))
            .unwrap();
        let mut packet = [0; 64];
        endpoint.recv(&mut packet).unwrap();
        assert_eq!(packet[12..16], source.parse::<Ipv4Addr>().unwrap().octets());
        assert_eq!(packet[22..24], 8080u16.to_be_bytes());
    }
}

#[test]
#[ignore = "system"]
fn an_invalid_segment_does_not_reach_a_pod() {
    const SYN: u8 = 2;
    const FIN: u8 = 1;
    let net = Network::new();
    let a = Proxy::start(&net.a, "a", A);
    Objects::new().publish(&[&a]);
    net.a.sysctl("netfilter/nf_conntrack_checksum", "0");
    let [sender, receiver] = [&net.b1, &net.a1].map(|it| raw(it, SockProtocol::Tcp));
    for flags in [SYN | FIN, SYN] {
        sender
            .send_to(
                &[
                    9, 9, 0, 80, 0, 0, 0, 1, 0, 0, 0, 0, 0x50, flags, 1, 0, 0, 0, 0, 0,
                ],
                (A1.0, 0),
            )
            .unwrap();
    }
    let mut packet = [0; 64];
    receiver.recv(&mut packet).unwrap();
    assert_eq!(packet[33], SYN);
}
