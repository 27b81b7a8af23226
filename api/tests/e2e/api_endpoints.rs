//! The EndpointSlices of `default/kubernetes` list the live servers.

use std::collections::BTreeSet;
use std::net::{IpAddr, TcpStream};
use std::time::Duration;

use nix::sys::signal::Signal;

use crate::harness::cluster::{Cluster, Options};
use crate::harness::wait;

const SLICES: &str = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices?labelSelector=kubernetes.io/service-name%3Dkubernetes";

/// Until exactly these servers are listed, as the first of them has it, each at an address that accepts connections.
fn wait_until_listed(cluster: &Cluster, servers: &[u16]) {
    let expected = BTreeSet::from_iter(servers.iter().map(|server| cluster.port + server - 1));
    let api = cluster.api(servers[0]);
    let endpoints = wait::until(&format!("servers {servers:?} to be listed"), 15, || {
        let slices = api.get(SLICES).body;
        let mut endpoints = Vec::new();
        for slice in slices["items"].as_array().into_iter().flatten() {
            let port = u16::try_from(slice["ports"][0]["port"].as_u64().unwrap()).unwrap();
            for endpoint in slice["endpoints"].as_array().into_iter().flatten() {
                let ip: IpAddr = endpoint["addresses"][0].as_str().unwrap().parse().unwrap();
                endpoints.push((ip, port));
            }
        }
        let ports: BTreeSet<u16> = endpoints.iter().map(|(_, port)| *port).collect();
        if ports == expected {
            Ok(endpoints)
        } else {
            Err(slices)
        }
    });
    for (ip, port) in endpoints {
        assert!(!ip.is_loopback(), "a pod cannot reach {ip}");
        TcpStream::connect((ip, port)).unwrap();
    }
}

#[test]
#[ignore = "system"]
fn the_api_service_lists_the_live_servers() {
    let mut cluster = Cluster::start(Options {
        agents: 0,
        simulated_nodes: 0,
        flags: &["--no-restart", "--listen", "0.0.0.0"],
    });
    wait_until_listed(&cluster, &[1, 2, 3]);
    cluster.lead("server-1");
    let stored = || cluster.api(2).get(SLICES).body["items"].clone();
    let before = stored();
    cluster.lead("server-2");
    std::thread::sleep(Duration::from_secs(3));
    assert_eq!(
        stored(),
        before,
        "neither time nor a new leader causes a write"
    );

    let third = cluster.pid("server-3").unwrap();
    cluster.signal(third, Signal::SIGSTOP);
    wait_until_listed(&cluster, &[1, 2]);
    cluster.signal(third, Signal::SIGCONT);
    wait_until_listed(&cluster, &[1, 2, 3]);

    cluster.kubectl(&["delete", "endpointslice/kubernetes", "--wait=false"]);
    wait_until_listed(&cluster, &[1, 2, 3]);

    cluster.lead("server-1");
    cluster.kill_9(&["server-1"]);
    wait_until_listed(&cluster, &[2, 3]);
    let main = cluster.api(2).get(SLICES).body["items"][0].clone();
    assert_eq!(main["metadata"]["name"], "kubernetes");
    assert_eq!(main["ports"][0]["port"], cluster.port + 1);
    cluster.stop();
}
