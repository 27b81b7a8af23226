//! Queries a second against 5,000 Services of 10 endpoints, over UDP on loopback. The server has one thread and the client another.

use std::net::{SocketAddr, UdpSocket};
use std::time::{Duration, Instant};

use agent_network::cluster::Cluster;
use hickory_proto::op::Message;
use serde_json::json;

use crate::harness::{Dns, PATIENCE};
use crate::objects::{query, set_service, set_slice, summary};

const SERVICES: usize = 5000;
const ENDPOINTS: usize = 10;
const IN_FLIGHT: usize = 32;
const DURATION: Duration = Duration::from_secs(3);

/// A request, and the summary of its response.
type Case = (Vec<u8>, String);

/// Every tenth Service is headless. Each has an A query, an AAAA query with no data, a miss from the search list, and a PTR query.
fn workload() -> (Cluster, Vec<Case>) {
    let (mut cluster, mut cases) = (Cluster::default(), Vec::new());
    for i in 0..SERVICES {
        let (name, namespace) = (format!("service-{i}"), format!("team-{}", i % 50));
        let (key, domain) = (
            format!("{namespace}/{name}"),
            format!("{name}.{namespace}.svc.@"),
        );
        let subnet = format!("{}.{}", i / 250, i % 250);
        let endpoints: Vec<_> = (0..ENDPOINTS).map(|e| format!("10.{subnet}.{e}")).collect();
        let (cluster_ip, addresses) = match i % 10 {
            0 => ("None".to_owned(), endpoints.join(", A ")),
            _ => (format!("10.96.{subnet}"), format!("10.96.{subnet}")),
        };
        let ports = json!([{"name": "http", "port": 80}]);
        let spec = json!({"clusterIP": cluster_ip, "ports": ports});
        set_service(&mut cluster, &key, Some(spec));
        set_slice(&mut cluster, &key, ports, &endpoints.join(" "));
        let host = endpoints[3].replace('.', "-");
        #[rustfmt::skip]
        let questions = [
            (format!("A {domain}"), format!("NoError A {addresses}")),
            (format!("AAAA {domain}"), "NoError auth SOA".to_owned()),
            (format!("A {name}.{namespace}.default.svc.@"), "NXDomain auth SOA".to_owned()),
            (format!("PTR {}", endpoints[3]), format!("NoError PTR {host}.{domain}")),
        ];
        for (question, expected) in questions {
            let mut request = query(&question);
            request.metadata.id = u16::try_from(cases.len()).unwrap();
            cases.push((request.to_vec().unwrap(), expected));
        }
    }
    (cluster, cases)
}

/// Checks every response. One that equals an already checked response byte for byte is not decoded again.
fn queries_per_second(server: SocketAddr, cases: &[Case]) -> f64 {
    let socket = UdpSocket::bind((server.ip(), 0)).unwrap();
    socket.connect(server).unwrap();
    socket.set_read_timeout(Some(PATIENCE)).unwrap();
    let mut checked = vec![Vec::new(); cases.len()];
    let mut buffer = [0; 512];
    let (mut sent, mut received) = (0, 0);
    let start = Instant::now();
    while start.elapsed() < DURATION {
        while sent < received + IN_FLIGHT {
            socket.send(&cases[sent % cases.len()].0).unwrap();
            sent += 1;
        }
        let len = socket.recv(&mut buffer).expect("no response");
        let id = usize::from(u16::from_be_bytes([buffer[0], buffer[1]]));
        if checked[id] != buffer[..len] {
            let response = Message::from_vec(&buffer[..len]).unwrap();
            assert_eq!(summary(&response), cases[id].1);
            checked[id] = buffer[..len].to_vec();
        }
        received += 1;
    }
    received as f64 / start.elapsed().as_secs_f64()
}

fn resident_kib() -> i64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let (_, rest) = status.split_once("RssAnon:").unwrap();
    rest.split_whitespace().next().unwrap().parse().unwrap()
}

#[tokio::test]
#[ignore = "benchmark"]
async fn full_bench_dns() {
    let (cluster, cases) = workload();
    let (start, before) = (Instant::now(), resident_kib());
    let dns = Dns::start("127.2.0.1", "", Some(cluster)).await;
    let answer = dns.ask("A service-1.team-1.svc.@").await;
    assert_eq!(answer, "NoError A 10.96.0.1");
    let (ready, memory) = (start.elapsed(), resident_kib() - before);

    let client = tokio::task::spawn_blocking(move || queries_per_second(dns.address, &cases));
    let rate = client.await.unwrap();
    println!(
        "dns: {rate:.0} queries/s against {SERVICES} Services of {ENDPOINTS} endpoints; first answer after {} ms; {memory} KiB beyond \
         the cluster's objects",
        ready.as_millis()
    );
}
