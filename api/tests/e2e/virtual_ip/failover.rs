//! Faults of the server that holds the virtual IP, and how long kubectl then fails.

use std::net::IpAddr;
use std::process::{Child, Stdio};
use std::time::{Duration, Instant, UNIX_EPOCH};

use crate::five_hosts::install::{PROCESS, SERVERS};
use crate::harness::hosts::{Host, Hosts, succeed};
use crate::harness::wait;

/// kubectl is started this often, without waiting for the one before, which may hang on the former holder.
const PROBE_EVERY: Duration = Duration::from_millis(250);
const PROBES_MAX: usize = 8;
const GAP_MAX: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug)]
pub enum Fault {
    Kill,
    Stop,
    /// From the other servers only, so that clients still reach the former holder.
    Partition,
}

pub const FAULTS: [Fault; 3] = [Fault::Kill, Fault::Stop, Fault::Partition];

/// The servers whose hosts have the address.
pub fn holders(hosts: &Hosts, address: IpAddr) -> Vec<&'static str> {
    let has_it = |name: &&str| {
        let assigned = hosts.host(name).run(&["ip", "-o", "address"]);
        assigned.contains(&format!(" {address}/"))
    };
    SERVERS.into_iter().filter(has_it).collect()
}

/// Waits until all three servers vote and are ready, and the leader alone has the address. Returns its name.
pub fn settled_holder(hosts: &Hosts, address: IpAddr) -> &'static str {
    wait::until("the leader alone to hold the address", 90, || {
        let listed = super::reckon_says(hosts, &["member", "list"])?;
        let role = |name: &str| {
            let mut rows = listed
                .lines()
                .map(|row| Vec::from_iter(row.split_whitespace()));
            rows.find(|row| row.get(1) == Some(&name)).map(|row| row[2])
        };
        let voters = SERVERS.iter().filter(|name| role(name) == Some("voter"));
        let status = super::reckon_says(hosts, &["status"])?;
        match holders(hosts, address)[..] {
            [holder]
                if role(holder) == Some("leader")
                    && voters.count() == 2
                    && status.matches(" follower ").count() == 2 =>
            {
                Ok(holder)
            }
            ref held => Err(format!("held by {held:?}:\n{listed}{status}")),
        }
    })
}

/// Causes the fault, and ends it once the address has left that host. Returns the time until a write through the kubeconfig succeeded.
pub fn survive(hosts: &Hosts, address: IpAddr, fault: Fault) -> Duration {
    let kubeconfig = std::fs::read(hosts.kubeconfig()).unwrap();
    let name = settled_holder(hosts, address);
    first_write(hosts);
    let host = hosts.host(name);
    match fault {
        Fault::Kill => host.stop(PROCESS, "KILL"),
        Fault::Stop => host.signal(PROCESS, "STOP"),
        Fault::Partition => cut_off(hosts, host),
    }
    let gap = first_write(hosts);
    wait::until("the address to leave the former holder", 10, || {
        let held = holders(hosts, address);
        (held.len() == 1 && held != [name])
            .then_some(())
            .ok_or(held)
    });
    match fault {
        Fault::Kill => host.start_again(PROCESS),
        Fault::Stop => host.signal(PROCESS, "CONT"),
        Fault::Partition => drop(host.run(&["nft", "delete table inet partition"])),
    }
    settled_holder(hosts, address);
    first_write(hosts);
    assert_eq!(std::fs::read(hosts.kubeconfig()).unwrap(), kubeconfig);
    gap
}

fn cut_off(hosts: &Hosts, host: &Host) {
    let others = SERVERS.iter().filter(|name| **name != host.name);
    let rules = others.map(|name| {
        let (ipv4, ipv6) = (hosts.host(name).address, hosts.host(name).ipv6());
        format!("ip PEER {ipv4} drop; ip6 PEER {ipv6} drop;")
    });
    let rules: String = rules.collect();
    let chain = |hook: &str, peer: &str| {
        let rules = rules.replace("PEER", peer);
        format!("chain {hook} {{ type filter hook {hook} priority 0; {rules} }}\n")
    };
    let chains = chain("input", "saddr") + &chain("output", "daddr");
    let table = format!("table inet partition {{\n{chains}}}\n");
    succeed(host.command("nft").args(["-f", "-"]), &table);
}

/// A loop of kubectl. Returns the time until one of them has written.
pub fn first_write(hosts: &Hosts) -> Duration {
    let started = Instant::now();
    let (mut probes, mut next) = (Vec::<Child>::new(), started);
    let mut has_written = false;
    while !has_written && started.elapsed() < GAP_MAX {
        if Instant::now() >= next && probes.len() < PROBES_MAX {
            next = Instant::now() + PROBE_EVERY;
            let value = format!("probe={}", UNIX_EPOCH.elapsed().unwrap().as_nanos());
            let arguments = ["annotate", "--overwrite", "namespace/default", &value];
            let mut kubectl = hosts.kubectl_command(&arguments);
            kubectl.arg("--request-timeout=2s");
            kubectl.stdout(Stdio::null()).stderr(Stdio::null());
            probes.push(kubectl.spawn().unwrap());
        }
        std::thread::sleep(Duration::from_millis(10));
        probes.retain_mut(|probe| {
            let ended = probe.try_wait().unwrap();
            has_written |= ended.is_some_and(|status| status.success());
            ended.is_none()
        });
    }
    let gap = started.elapsed();
    for mut probe in probes {
        let _ = probe.kill();
        probe.wait().unwrap();
    }
    assert!(has_written, "kubectl failed for {gap:?}");
    gap
}
