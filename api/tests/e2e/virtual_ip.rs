//! One address for three servers on three hosts: the virtual IP, and the HAProxy example. `five_hosts` has the faults over IPv4.

pub mod failover;

use std::fs;
use std::net::IpAddr;
use std::process::{Command, Stdio};

use serde_json::Value;

use crate::five_hosts::install::{PROCESS, SERVERS, VIRTUAL_IP, data_file};
use crate::harness::cluster::{reckon, run, said_by};
use crate::harness::hosts::Hosts;
use crate::harness::wait;
use failover::{FAULTS, Fault, first_write, holders, settled_holder, survive};

const HAPROXY: &str = include_str!("../../../examples/haproxy/haproxy.cfg");

/// What `reckon` prints on the workstation.
fn reckon_says(hosts: &Hosts, arguments: &[&str]) -> Result<String, String> {
    let mut command = Command::new(reckon());
    command.env("KUBECONFIG", hosts.kubeconfig());
    let output = run(command.args(arguments), "");
    if output.status.success() {
        Ok(String::from_utf8(output.stdout).unwrap())
    } else {
        Err(said_by(&output))
    }
}

fn start(hosts: &Hosts, name: &str, flags: &[&str]) {
    let host = hosts.host(name);
    let server = [reckon(), "server", "--data-dir", &host.path("data")];
    host.start(PROCESS, &[&server, flags].concat());
}

/// Starts the first server, and gives the workstation its kubeconfig. Returns the server token as a flag.
fn init(hosts: &Hosts, flags: &[&str]) -> String {
    start(hosts, "server-1", &[&["--init"], flags].concat());
    let first = hosts.host("server-1");
    let token = data_file(first, "server-token");
    fs::write(hosts.kubeconfig(), data_file(first, "admin.kubeconfig")).unwrap();
    format!("--token={}", token.trim())
}

fn three_servers(hosts: &Hosts, address: IpAddr, flags: &[&str]) {
    let flag = format!("--virtual-ip={address}");
    let token = init(hosts, &[&[&*flag], flags].concat());
    for name in &SERVERS[1..] {
        start(hosts, name, &["--join", &url(address), &token]);
    }
}

fn url(address: IpAddr) -> String {
    format!("https://{}", std::net::SocketAddr::new(address, 6443))
}

#[test]
#[ignore = "system"]
fn the_address_follows_the_leader_and_goes_with_the_majority() {
    let (hosts, address) = (&Hosts::new(&SERVERS), IpAddr::V4(VIRTUAL_IP));
    let token = init(hosts, &[&format!("--virtual-ip={address}")]);
    start(hosts, "server-2", &["--join", &url(address), &token]);
    // An invited server has no CA key, so the cluster must put the address into its certificate.
    let third = format!("{}:6443", hosts.host("server-3").address);
    let add = ["member", "add", "server-3", &third, "--promote", "-ojson"];
    let added = wait::until("the invitation", 60, || reckon_says(hosts, &add));
    let added: Value = serde_json::from_str(&added).unwrap();
    let token = format!("--token={}", added["token"].as_str().unwrap());
    start(hosts, "server-3", &["--join", &url(address), &token]);
    settled_holder(hosts, address);

    let user = ["kubeconfig", "--user=ann", "--group=system:masters"];
    fs::write(hosts.kubeconfig(), reckon_says(hosts, &user).unwrap()).unwrap();
    let current = hosts.kubectl_json(&["config", "view", "--minify"]);
    assert_eq!(current["clusters"][0]["cluster"]["server"], url(address));

    // A client that only reads learns at once that the address has moved. Its own pings would tell it after 30 s.
    let watched = hosts.path("watched");
    let mut watch = hosts.kubectl_command(&["get", "--raw=/api/v1/namespaces?watch=1"]);
    let watch = watch.stdout(fs::File::create(&watched).unwrap());
    let mut watch = watch.stderr(Stdio::null()).spawn().unwrap();
    wait::until("the watch to begin", 30, || {
        let seen = fs::read_to_string(&watched).unwrap();
        seen.contains("ADDED").then_some(()).ok_or(seen)
    });
    let moved = match settled_holder(hosts, address) {
        "server-3" => "server-2",
        _ => "server-3",
    };
    reckon_says(hosts, &["member", "transfer-leader", moved]).unwrap();
    wait::until("the watch to end", 10, || {
        watch.try_wait().unwrap().ok_or(())
    });
    let holder = settled_holder(hosts, address);
    first_write(hosts);

    hosts.host(holder).stop(PROCESS, "TERM");
    assert!(!holders(hosts, address).contains(&holder));
    first_write(hosts);

    // The leader survives, but without a majority.
    let [leader] = holders(hosts, address)[..] else {
        panic!("not one holder");
    };
    let mut others = SERVERS.into_iter();
    let follower = others.find(|name| ![holder, leader].contains(name));
    hosts.host(follower.unwrap()).stop(PROCESS, "KILL");
    wait::until("no host to have the address", 10, || {
        let held = holders(hosts, address);
        held.is_empty().then_some(()).ok_or(held)
    });
    let status = reckon_says(hosts, &["status"]).unwrap();
    assert!(status.contains("No majority"), "{status}");
    assert!(status.contains("recovery.md"), "{status}");

    hosts.host(holder).start_again(PROCESS);
    first_write(hosts);
}

#[test]
#[ignore = "system"]
fn an_ipv6_address_moves_too() {
    let hosts = &Hosts::with_ipv6_only(&SERVERS);
    let address = "2001:db8::10".parse().unwrap();
    let advertise = format!("--advertise={}", hosts.host("server-1").ipv6());
    three_servers(hosts, address, &[&advertise]);
    survive(hosts, address, Fault::Kill);
    // The workstation sends nothing more to the address, so only an announcement can update its cache.
    let holder = hosts.host(settled_holder(hosts, address));
    let other = SERVERS.iter().find(|name| **name != holder.name).unwrap();
    reckon_says(hosts, &["member", "transfer-leader", other]).unwrap();
    let link = hosts.host(other).run(&["ip", "-j", "link", "show", "eth0"]);
    let link: Value = serde_json::from_str(&link).unwrap();
    wait::until("the workstation to know the new holder", 4, || {
        let mut ip = Command::new("ip");
        let cached = said_by(&run(ip.args(["neighbour", "show", "2001:db8::10"]), ""));
        let is_new = cached.contains(link[0]["address"].as_str().unwrap());
        is_new.then_some(()).ok_or(cached)
    });
}

#[test]
#[ignore = "system"]
fn a_server_that_could_not_hold_the_address_does_not_start() {
    let hosts = Hosts::new(&["server-1"]);
    let host = hosts.host("server-1");
    let without_rights = ["--bounding-set=-net_admin", "--inh-caps=-all"];
    for (setpriv, flags, expected) in [
        (&[][..], "--virtual-ip=203.0.113.10", "in no subnet"),
        (&[], "--virtual-ip=198.51.100.1", "own address"),
        (&[], "--virtual-ip=198.51.100.255", "broadcast"),
        (
            &[],
            "--virtual-ip=198.51.100.10 --virtual-ip-interface=eth9",
            "there is no interface eth9",
        ),
        (
            &without_rights,
            "--virtual-ip=198.51.100.10",
            "CAP_NET_ADMIN",
        ),
    ] {
        let mut server = host.command("timeout");
        server.args(["30", "setpriv"]).args(setpriv);
        server.args([reckon(), "server", "--init", "--data-dir"]);
        let output = run(server.arg(host.path("data")).args(flags.split(' ')), "");
        let said = said_by(&output);
        let is_refused = output.status.code() == Some(1) && said.contains(expected);
        assert!(is_refused, "{flags}: {said}");
    }
    let assigned = host.run(&["ip", "-o", "address"]);
    assert!(assigned.contains(" 198.51.100.1/24"), "{assigned}");
}

#[test]
#[ignore = "long"]
fn full_the_haproxy_example_survives_each_servers_fault() {
    let Some(haproxy) = prerequisites::program("haproxy") else {
        return;
    };
    let hosts = &Hosts::new(&[&SERVERS[..], &["balancer"]].concat());
    let balancer = hosts.host("balancer");
    fs::write(
        balancer.path("cfg"),
        HAPROXY.replace("10.0.0.", "198.51.100."),
    )
    .unwrap();
    balancer.start("haproxy", &[&haproxy, "-f", &balancer.path("cfg")]);

    let (name, url) = (
        format!("--tls-san={}", balancer.address),
        url(balancer.address.into()),
    );
    let token = init(hosts, &[&name]);
    let user = ["kubeconfig", "--user=ann", "--group=system:masters"];
    let user = reckon_says(hosts, &[&user[..], &["--server", &url]].concat());
    fs::write(hosts.kubeconfig(), user.unwrap()).unwrap();
    first_write(hosts);
    for server in &SERVERS[1..] {
        start(hosts, server, &["--join", &url, &token, &name]);
    }
    for (server, signal) in SERVERS.into_iter().zip(["KILL", "STOP", "KILL"]) {
        wait::until("three voters", 90, || {
            let status = reckon_says(hosts, &["status"])?;
            let is_complete = status.matches(" follower ").count() == 2;
            is_complete.then_some(()).ok_or(status)
        });
        hosts.host(server).signal(PROCESS, signal);
        // A third of the connections would fail if the server were still in the pool.
        wait::until("twelve answers in a row", 60, || {
            (0..12).try_for_each(|_| {
                let get = ["get", "namespace/default", "--request-timeout=2s"];
                let output = run(&mut hosts.kubectl_command(&get), "");
                output
                    .status
                    .success()
                    .then_some(())
                    .ok_or(said_by(&output))
            })
        });
        first_write(hosts);
        hosts.host(server).kill(PROCESS);
        hosts.host(server).start_again(PROCESS);
    }
}

#[test]
#[ignore = "benchmark"]
fn full_bench_failover() {
    let (hosts, address) = (&Hosts::new(&SERVERS), IpAddr::V4(VIRTUAL_IP));
    three_servers(hosts, address, &[]);
    for fault in FAULTS {
        let mut gaps = [(); 5].map(|()| survive(hosts, address, fault));
        gaps.sort();
        let [least, _, median, _, most] = gaps;
        println!("{fault:?}: kubectl wrote again after {median:.1?} ({least:.1?} to {most:.1?})");
    }
}
