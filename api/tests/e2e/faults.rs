//! Sixteen kinds of fault on three real servers, one after another, while clients count up three objects by compare-and-swap.
//!
//! It covers what the simulation replaces: the write-ahead log, RocksDB, TCP and the kernel's clocks.

mod counters;
mod servers;

use std::thread::sleep;
use std::time::{Duration, Instant};

use http::Method;
use serde_json::json;

use crate::harness::wait;
use counters::Counters;
use servers::{ALL, Servers};

const DEPLOYMENT: &str = "/apis/apps/v1/namespaces/default/deployments/web";
/// The least time for which a fault lasts: several election timeouts.
const FAULT_DURATION: Duration = Duration::from_secs(8);
const HOUR_S: i64 = 3_600;
/// nftables matches for the packets to drop.
const EVERY_PACKET: &str = "";
const CONNECTIONS: &str = "tcp dport 6443";
const A_FIFTH: &str = "numgen random mod 5 0";

/// Whether the servers that can reach each other are a majority, and so must accept writes during the fault.
#[derive(PartialEq)]
enum Majority {
    Remains,
    Lost,
}

/// Injects a fault. The array has the leader and then the two followers.
type Inject = fn(&Servers, [usize; 3]);

const FAULTS: [(&str, Majority, Inject); 16] = [
    (
        "kill the leader",
        Majority::Remains,
        |servers, [leader, ..]| servers.kill(&[leader]),
    ),
    (
        "pause the leader",
        Majority::Remains,
        |servers, [leader, ..]| servers.pause(leader),
    ),
    (
        "isolate the leader",
        Majority::Remains,
        |servers, [leader, a, b]| {
            servers.drop_packets(&[leader], &[a, b], EVERY_PACKET);
            servers.drop_packets(&[a, b], &[leader], EVERY_PACKET);
        },
    ),
    (
        "cut the leader from one follower",
        Majority::Remains,
        |servers, [leader, a, _]| {
            servers.drop_packets(&[leader, a], &[leader, a], EVERY_PACKET);
        },
    ),
    (
        "the leader receives nothing",
        Majority::Remains,
        |servers, [leader, a, b]| {
            servers.drop_packets(&[a, b], &[leader], EVERY_PACKET);
        },
    ),
    (
        "no connections to the leader",
        Majority::Remains,
        |servers, [leader, a, b]| {
            servers.drop_packets(&[a, b], &[leader], CONNECTIONS);
        },
    ),
    (
        "no connections to a follower",
        Majority::Remains,
        |servers, [leader, a, b]| {
            servers.drop_packets(&[leader, b], &[a], CONNECTIONS);
        },
    ),
    ("kill all", Majority::Lost, |servers, all| {
        servers.kill(&all)
    }),
    (
        "the leader's clock jumps by a month",
        Majority::Remains,
        |servers, [leader, ..]| {
            servers.set_clock(leader, 30 * 24 * HOUR_S);
        },
    ),
    (
        "clocks jump apart, kill the leader",
        Majority::Remains,
        |servers, [leader, a, b]| {
            servers.set_clock(a, 2 * HOUR_S);
            servers.set_clock(b, -2 * HOUR_S);
            servers.kill(&[leader]);
        },
    ),
    (
        "pause a follower, kill the leader",
        Majority::Lost,
        |servers, [leader, a, _]| {
            servers.pause(a);
            sleep(Duration::from_secs(3));
            servers.kill(&[leader]);
        },
    ),
    (
        "lose a fifth of the packets",
        Majority::Remains,
        |servers, all| {
            servers.drop_packets(&all, &all, A_FIFTH);
        },
    ),
    (
        "replace the leader",
        Majority::Remains,
        |servers, [leader, ..]| servers.replace(leader),
    ),
    (
        "damage a follower's log",
        Majority::Remains,
        |servers, [_, a, _]| servers.damage(a, "segment"),
    ),
    (
        "damage a blob file of the leader",
        Majority::Remains,
        |servers, [leader, ..]| servers.damage(leader, "blob"),
    ),
    (
        "damage a follower's table",
        Majority::Remains,
        |servers, [.., b]| servers.damage(b, "sst"),
    ),
];

#[test]
#[ignore = "long"]
fn full_clients_see_one_history_under_every_fault() {
    let servers = &Servers::start();
    let create = ["create", "deployment", "web", "--image=example.com/web"];
    servers.hosts.kubectl(&create);
    let counters = Counters::start(servers);
    for (round, (name, majority, inject)) in FAULTS.into_iter().enumerate() {
        println!("{name}");
        let replicas = 1 + round % 5;
        scale(servers, replicas);
        let leader = servers.leader();
        inject(servers, [leader, (leader + 1) % 3, (leader + 2) % 3]);
        let injected = Instant::now();
        if majority == Majority::Remains {
            counters.wait_for_write_after(injected, name);
            println!("  a write after {:.1?}", injected.elapsed());
        }
        sleep(FAULT_DURATION.saturating_sub(injected.elapsed()));
        servers.heal();
        let healed = Instant::now();
        wait_for_pods(servers, replicas);
        counters.wait_for_write_after(healed, "the fault's end");
        println!("  whole after {:.1?}", healed.elapsed());
    }
    counters.check(servers);
    servers.wait_for_equal_digests();
    for command in [
        &["verify"][..],
        &["replay"],
        &["backup", "verify", "--from", &servers.archive()],
    ] {
        println!("{}", servers.reckon(command).unwrap());
    }
}

fn scale(servers: &Servers, replicas: usize) {
    let patch = json!({"spec": {"replicas": replicas}}).to_string();
    wait::until("the Deployment to be scaled", 90, || {
        let (api, kind) = (
            servers.api(servers.leader()),
            "application/merge-patch+json",
        );
        match api.send(Method::PATCH, DEPLOYMENT, kind, patch.clone().into(), 6) {
            Ok(answer) if answer.code == 200 => Ok(()),
            other => Err(other),
        }
    });
}

/// Waits until every server is ready and lists as many pods as the Deployment asks for.
fn wait_for_pods(servers: &Servers, replicas: usize) {
    for server in ALL {
        wait::until("every server to list the Deployment's pods", 120, || {
            servers.get(server, "/readyz")?;
            let pods = servers.get(server, "/api/v1/namespaces/default/pods")?;
            match pods["items"].as_array().map_or(0, Vec::len) {
                count if count == replicas => Ok(()),
                count => Err(format!("server {server} lists {count} of {replicas}")),
            }
        });
    }
}
