//! How long the Service proxy takes to program 5,000 Services, and to follow a change of one endpoint. Both times run from the moment
//! the proxy is given the objects until a pod's packet gets the answer that they call for.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, UdpSocket};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::namespace::Namespace;
use crate::testbed::{A, A2, B1, Network, Objects, Proxy, ready};

const SERVICES: u32 = 5_000;
const ENDPOINTS: u32 = 10;
const PODS_PER_NODE: u32 = 100;
const CHANGES: u32 = 300;

fn cluster_ip(service: u32) -> Ipv4Addr {
    Ipv4Addr::from(u32::from(Ipv4Addr::new(10, 96, 0, 1)) + service)
}

fn pod_ip(service: u32, endpoint: u32) -> Ipv4Addr {
    Ipv4Addr::from(u32::from(Ipv4Addr::new(10, 128, 0, 1)) + service * ENDPOINTS + endpoint)
}

fn endpoints(service: u32, count: u32) -> Vec<Value> {
    let endpoint = |index| {
        let node = match (service * ENDPOINTS + index) % (SERVICES * ENDPOINTS / PODS_PER_NODE) {
            0 => "a".to_owned(),
            other => format!("node-{other}"),
        };
        ready((&pod_ip(service, index).to_string(), &node))
    };
    (0..count).map(endpoint).collect()
}

/// Sends a datagram of a new flow each millisecond, until `server` answers one.
fn wait_for(client: &Namespace, server: &str) {
    client.enter(|| {
        let started = Instant::now();
        loop {
            assert!(
                started.elapsed() < Duration::from_secs(60),
                "{server} does not answer"
            );
            let socket = UdpSocket::bind("0.0.0.0:0").unwrap();
            socket.set_nonblocking(true).unwrap();
            socket.send_to(b"?", "10.96.200.1:80").unwrap();
            std::thread::sleep(Duration::from_millis(1));
            let mut answer = [0; 64];
            if socket.recv(&mut answer).is_ok() && answer.starts_with(server.as_bytes()) {
                return;
            }
        }
    });
}

fn resident_mb(field: &str) -> f64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status
        .lines()
        .find_map(|line| line.strip_prefix(field))
        .unwrap();
    line.trim_matches(|c: char| !c.is_ascii_digit())
        .parse::<f64>()
        .unwrap()
        / 1024.0
}

/// The table's elements that lead to the benchmark's Services or their endpoints.
fn listed_elements(host: &Namespace) -> BTreeSet<String> {
    let table = host.nft("list table ip services-a");
    let parts = table.split(['\n', ',', '{', '}']).map(str::trim);
    let elements = parts.filter(|part| part.starts_with("10.96.") && part.contains(" : "));
    let elements = elements.filter(|element| !element.starts_with("10.96.200."));
    elements.map(str::to_owned).collect()
}

#[test]
#[ignore = "benchmark"]
fn full_bench_services() {
    let (net, mut objects) = (Network::new(), Objects::new());
    let empty_mb = resident_mb("VmRSS:");
    let mut counts = vec![ENDPOINTS; SERVICES as usize];
    for service in 0..SERVICES {
        let (name, spec) = (
            format!("service-{service}"),
            json!({"ports": [{"name": "TCP", "port": 80}]}),
        );
        objects.service(&name, &cluster_ip(service).to_string(), spec, &[]);
        objects.endpoints(&name, endpoints(service, ENDPOINTS));
    }
    objects.service("probe", "10.96.200.1", json!({}), &[B1]);
    assert_eq!(net.a1.tcp("10.244.2.11:8080"), "b1 10.244.1.11");
    let objects_mb = resident_mb("VmRSS:");

    let proxy = Proxy::start(&net.a, "a", A);
    let started = Instant::now();
    proxy.cluster.send_replace(Some(objects.cluster.clone()));
    wait_for(&net.a1, "b1");
    let programmed = started.elapsed();

    // Each round moves the probe's endpoint. It also takes an endpoint from another Service, which is the dearer kind of change: the
    // kernel validates the whole table when a verdict changes.
    let mut times = Vec::new();
    for round in 0..CHANGES {
        let service = round * 13 % SERVICES;
        counts[service as usize] -= 1;
        objects.endpoints(
            &format!("service-{service}"),
            endpoints(service, counts[service as usize]),
        );
        let (server, pod) = [("a2", A2), ("b1", B1)][round as usize % 2];
        objects.endpoints("probe", vec![ready(pod)]);
        let started = Instant::now();
        proxy.cluster.send_replace(Some(objects.cluster.clone()));
        wait_for(&net.a1, server);
        times.push(started.elapsed());
    }
    times.sort();
    let peak_mb = resident_mb("VmHWM:");
    let load = std::fs::read_to_string("/proc/loadavg").unwrap();
    println!(
        "{SERVICES} Services of {ENDPOINTS} endpoints programmed in {programmed:.0?} (target 1 s)"
    );
    println!(
        "one endpoint's change: p50 {:.1?}, p99 {:.1?} (target 100 ms), of {CHANGES} back to back",
        times[times.len() / 2],
        times[times.len() * 99 / 100],
    );
    println!(
        "memory: {:.0} MB for the objects, at most {:.0} MB more for the proxy, without nft; load average {}",
        objects_mb - empty_mb,
        peak_mb - objects_mb,
        load.split(' ').next().unwrap(),
    );

    let mut expected = BTreeSet::new();
    for (service, count) in (0..).zip(counts) {
        let address = cluster_ip(service);
        expected.insert(format!("{address} . tcp . 80 : goto pick-tcp-{count}"));
        let slot = |index| {
            format!(
                "{address} . 80 . {index} : {} . 8080",
                pod_ip(service, index)
            )
        };
        expected.extend((0..count).map(slot));
    }
    let listed = listed_elements(&net.a);
    let wrong: Vec<_> = listed.symmetric_difference(&expected).take(10).collect();
    assert!(
        wrong.is_empty(),
        "missing or unexpected elements: {wrong:?}"
    );
}
