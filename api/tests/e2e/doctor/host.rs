//! The checks of a host before the installation.

use std::fs::{self, File};
use std::net::{TcpListener, UdpSocket};
use std::process::Command;

use super::{Report, fake_program, on_root, wait_for, write};
use crate::harness::cluster::{alone, run, said_by};
use crate::harness::disks::Disk;
use crate::harness::faketime::WallClock;
use crate::harness::hosts::succeed;
use crate::harness::site::Site;
use crate::harness::wait;

/// For the tests that do not concern the disk's speed.
const SERVER: &str = "--role server --skip disk-latency";

fn nft(script: &str) {
    succeed(Command::new("nft").args(["--file", "-"]), script);
}

#[test]
#[ignore = "system"]
fn a_fit_host_has_no_finding_and_stays_as_it_was() {
    let (_alone, site) = (alone(), Site::new());
    fs::create_dir(site.path("root")).unwrap();
    let expected = [
        "ok programs: containerd",
        "ok kernel: cgroups",
        "ok ports: TCP 6443",
        "ok ports: UDP 8472",
        "ok firewall: TCP 6443",
        "skipped time-sync: systemd",
        "skipped clock: --join",
    ];
    wait_for(&site, "--role server,agent", &expected);
    assert_eq!(fs::read_dir(site.path("root")).unwrap().count(), 0);
    let rules = succeed(Command::new("nft").args(["list", "ruleset"]), "");
    assert_eq!(rules, "");

    fs::create_dir_all(site.path("root/run/systemd/system")).unwrap();
    for (script, expected) in [
        ("echo yes", "ok time-sync:"),
        ("echo no", "note time-sync: not synchronized"),
        ("echo no bus >&2; exit 1", "skipped time-sync: no bus"),
    ] {
        fake_program(&site, "timedatectl", script);
        Report::of(&site, SERVER).assert(&[expected, "skipped disk-latency: --skip"]);
    }
}

#[test]
#[ignore = "system"]
fn taken_ports_and_a_broken_configuration_are_named() {
    let (_alone, site) = (alone(), Site::new());
    let _api = TcpListener::bind("0.0.0.0:6443").unwrap();
    let _tunnel = UdpSocket::bind("0.0.0.0:8472").unwrap();
    let _dns = UdpSocket::bind("0.0.0.0:53").unwrap();
    let _metrics = TcpListener::bind("0.0.0.0:10250").unwrap();
    let own = format!("finding ports: (process {})", std::process::id());
    Report::of(&site, SERVER).assert(&[&own]);
    Report::of(&site, "--role agent").assert(&[
        "finding ports: UDP 8472 (VXLAN) is in use by",
        "finding ports: UDP 53",
        "note ports: TCP 10250",
    ]);
    let text = said_by(&run(&mut on_root(&site, "doctor", SERVER), ""));
    for part in [
        "FINDING      ports ",
        "Remedy: stop that program",
        "Findings: 1.",
    ] {
        assert!(text.contains(part), "{text}");
    }

    let config = "root/etc/reckon/server.toml";
    write(&site, config, "listen = '0.0.0.0:7443'");
    Report::of(&site, SERVER).assert(&["ok ports: TCP 7443"]);
    Report::of(&site, &format!("{SERVER} --listen 203.0.113.7:1"))
        .assert(&["finding ports: no address 203.0.113.7"]);
    write(&site, config, "\ntoken = unquoted");
    Report::of(&site, SERVER).assert(&["finding configuration: server.toml: line 2"]);
}

#[test]
#[ignore = "system"]
fn firewall_rules_are_followed_to_their_verdict() {
    let (_alone, site) = (alone(), Site::new());
    let (policy, rule) = (
        "finding firewall: TCP 6443 (API) on uplink is blocked by the policy of the nftables chain 'inet host input'",
        "finding firewall: blocked by the rule with handle",
    );
    let (open, depends) = ("ok firewall: TCP 6443", "note firewall: may be blocked");
    let usual = "ct state vmap { established : accept, invalid : drop }; iif lo accept; ip protocol icmp accept; udp dport != 1 accept";
    for (default, rules, expected) in [
        ("accept", "tcp dport 6443 counter drop", rule),
        ("accept", "tcp dport { 22, 6000-7000 } log reject", rule),
        ("accept", "tcp dport 22 drop; meta nfproto ipv6 drop", open),
        ("accept", "iifname \"up*\" goto closed", rule),
        ("drop", "tcp dport 22 accept", policy),
        ("drop", "tcp dport @ports ct state new accept", open),
        ("drop", "iifname vmap { \"uplink\" : jump open }", open),
        ("drop", "ip daddr 198.51.100.0/24 accept", policy),
        ("drop", "ip saddr 192.0.2.0/24 jump open", depends),
    ] {
        nft(&format!(
            "flush ruleset
             table inet host {{
               set ports {{ type inet_service; elements = {{ 22, 6443 }}; }}
               chain open {{ accept; }}
               chain closed {{ drop; }}
               chain input {{ type filter hook input priority 0; policy {default}; {usual}; {rules}; }}
             }}\n"
        ));
        let report = Report::of(&site, SERVER);
        assert!(report.is(&[expected]), "{rules}: {report:#?}");
    }
    nft(
        "flush ruleset; add table ip t; add chain ip t c { type filter hook input priority 0; }; add rule ip t c iifname uplink drop\n",
    );
    let labelled = "address add 192.0.2.9/24 dev uplink label uplink:9";
    succeed(Command::new("ip").args(labelled.split(' ')), "");
    Report::of(&site, &format!("{SERVER} --listen 192.0.2.9:6443")).assert(&[rule]);
    nft("flush ruleset\n");

    let iptables = |line: &str| succeed(Command::new("iptables").args(line.split(' ')), "");
    iptables("-A INPUT -m conntrack --ctstate ESTABLISHED -j ACCEPT");
    iptables("-A INPUT -p udp -m multiport --dports 8472,9000 -j ACCEPT");
    iptables("-P INPUT DROP");
    Report::of(&site, "--role agent").assert(&[
        "ok firewall: UDP 8472",
        "finding firewall: UDP 53 (DNS for pods) on the pod bridge is blocked by the iptables policy",
        "finding firewall: TCP 53",
        "note firewall: TCP 10250",
    ]);
    iptables("-P INPUT ACCEPT");
    iptables("-F INPUT");

    fake_program(&site, "nft", "echo Operation not permitted >&2; exit 1");
    let report = Report::of(&site, SERVER);
    report.assert(&["skipped firewall: not permitted"]);
    assert!(!report.has("ok firewall:"), "{report:#?}");
}

#[test]
#[ignore = "system"]
fn a_wrong_clock_and_an_unreachable_server_are_named() {
    let site = Site::new();
    let _server = site.server(1, "--init");
    let line = format!("{SERVER} --join {}", site.url(1));
    wait_for(
        &site,
        &line,
        &["ok servers: responds", "ok clock: within 5 s"],
    );
    for (offset_s, flags, expected) in [
        (600, "", "finding clock: s ahead of that of"),
        (-600, "", "finding clock: s behind that of"),
        (600, "--max-clock-offset 11m", "ok clock: within 660 s"),
    ] {
        let clock = WallClock::new(site.path("clock"), offset_s);
        let mut doctor = on_root(&site, "doctor", &format!("{line} {flags}"));
        Report::of_command(doctor.envs(clock.environment())).assert(&[expected]);
    }
    let config = format!("join = ['{}']", site.url(2));
    write(&site, "root/etc/reckon/server.toml", &config);
    Report::of(&site, SERVER).assert(&["finding servers: refused", "skipped clock:"]);
}

#[test]
#[ignore = "system"]
fn a_full_disk_and_a_stalled_disk_are_named() {
    let site = Site::new();
    let memory = Disk::in_memory_of(64 << 20, site.path("memory"));
    let disk = memory.within(site.path("disk"));
    write(
        &site,
        "root/etc/reckon/server.toml",
        "disk-reserve = '10Mi'",
    );
    write(
        &site,
        "root/etc/reckon/agent.toml",
        "eviction-hard = 'nodefs.available<10%'",
    );
    let line = "--server-data-dir disk/server --agent-data-dir disk/agent --skip ports";
    let both = format!("{line} --role server,agent");
    wait_for(
        &site,
        &both,
        &["ok disk-space: server refuses writes below 10"],
    );
    let filler = vec![1; (disk.free() - (2 << 20)) as usize];
    fs::write(site.path("disk/filler"), filler).unwrap();
    Report::of(&site, &format!("{both} --skip disk-latency")).assert(&[
        "finding disk-space: the server refuses writes",
        "finding disk-space: the agent evicts pods",
    ]);
    fs::remove_file(site.path("disk/filler")).unwrap();

    // The process cannot exit before its write returns.
    let frozen = disk.freeze();
    let mut doctor = on_root(&site, "doctor", &format!("{line} --role server"));
    let report = File::create(site.path("report")).unwrap();
    let mut doctor = doctor.stdout(report).spawn().unwrap();
    let text = wait::until("the report", 60, || {
        let text = site.read("report");
        text.contains("Findings:").then_some(text).ok_or(())
    });
    drop(frozen);
    assert_eq!(doctor.wait().unwrap().code(), Some(4));
    assert!(
        text.contains("FINDING      disk-latency") && text.contains("stalled"),
        "{text}"
    );
}
