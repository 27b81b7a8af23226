//! The checks of a running cluster.

use std::fs;

use chrono::{Datelike, Days, Utc};
use nix::sys::signal::Signal;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use security::authority::{SERVED_NAMES, SERVERS_GROUP};

use super::{Report, wait_for};
use crate::harness::cluster::alone;
use crate::harness::disks::Disk;
use crate::harness::faketime::WallClock;
use crate::harness::process::Process;
use crate::harness::site::{Site, admin_of, stdout};

#[test]
#[ignore = "system"]
fn a_healthy_cluster_has_no_finding_until_faults_are_staged() {
    let (_alone, site) = (alone(), Site::new());
    let archive = format!(
        "--archive file://{} --node-grace 15s",
        site.path("archive").display()
    );
    let _first = site.server(1, &format!("--init {archive}"));
    site.read("server-1/server-token");
    site.read("server-1/agent-token");
    let join = format!(
        "--join {} --token-file server-1/server-token {archive}",
        site.url(1)
    );
    let mut second = site.server(2, &join);
    let clock = WallClock::new(site.path("clock"), 0);
    let line = format!(
        "server --name server-3 --data-dir server-3 --listen {} {join}",
        site.address(3)
    );
    let mut third = site.command(&site.program, &line);
    third.envs(clock.environment());
    let mut third = Process::spawn(third, site.path("server-3.log"));
    let line = format!(
        "agent --name worker --data-dir agent --server {} --token-file server-1/agent-token",
        site.url(1)
    );
    let mut agent = site.start("agent", &line);
    site.wait_for_voters(1, 3);

    let cluster = admin_of(1);
    let with_host = format!("{cluster} --server-data-dir server-1 --agent-data-dir agent");
    let key = "finding recovery: not recoverable: the recovery key is still in";
    wait_for(&site, &cluster, &[key, "ok nodes: 1 of 1"]);
    fs::rename(
        site.path("server-1/pki/recovery.key"),
        site.path("recovery.key"),
    )
    .unwrap();
    let healthy = [
        "ok health: the server is running",
        "ok health: the agent is running",
        "ok certificates: server.crt is valid",
        "ok certificates: agent.crt is valid",
        "ok firewall: UDP 8472",
        "ok servers: server-3 responds",
        "ok majority: 3 voters",
        "ok majority: can lose any one voter",
        "ok clock: server-3's clock",
        // The host is compared with each server that the agent has learnt of.
        &format!("ok clock: that of {}", site.url(3)),
        "ok certificates: server-2's certificate is valid until 20",
        "ok certificates: serving.pem is valid until",
        "ok certificates: ca.crt: the CA reckon-ca is valid until 20",
        "ok certificates: the servers' CA reckon-ca is valid until 20",
        "ok certificates: the kubeconfig's CA reckon-ca is valid until 20",
        "ok certificates: the kubeconfig's certificate for admin is valid until 20",
        "ok certificates: the certificate of system:node:worker is valid until 20",
        "ok recovery: recoverable up to",
        "ok nodes: 1 of 1",
    ];
    wait_for(&site, &with_host, &healthy);
    let strict = Report::of(&site, &format!("{cluster} --max-sync-latency 0"));
    assert!(
        strict.has("finding disk-latency: server-2's syncs"),
        "{strict:#?}"
    );

    clock.set(120);
    agent.stop(Signal::SIGUSR1);
    let faults = [
        "finding clock: server-3's clock is 120 s ahead",
        "finding health: the agent with the data directory agent is not running",
        "finding nodes: not ready (1 of 1): worker",
        &format!("finding clock: behind that of {}", site.url(3)),
    ];
    wait_for(&site, &with_host, &faults);

    third.kill_9();
    let (down, unknown) = ("finding servers: server-3", "skipped clock: server-3");
    let at_risk = "finding majority: writes would stop without server-1 or server-2";
    wait_for(
        &site,
        &cluster,
        &[down, unknown, faults[2], "ok majority:", at_risk],
    );
    second.stop(Signal::SIGKILL);
    let lost = [
        "finding servers: server-2",
        down,
        "finding majority: no majority",
        "skipped nodes:",
        "skipped recovery:",
    ];
    wait_for(&site, &cluster, &lost);
}

/// Writes the CA, and certificates of ten days for `server-1` and `admin`.
fn issue_certificates(site: &Site) {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let authority = CertifiedIssuer::self_signed(
        params,
        KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
    )
    .unwrap();
    fs::write(site.path("ca.crt"), authority.pem()).unwrap();
    for (name, group) in [("server-1", SERVERS_GROUP), ("admin", "system:masters")] {
        let names = [name, "127.0.0.11"].into_iter().chain(SERVED_NAMES);
        let mut params = CertificateParams::new(Vec::from_iter(names.map(str::to_owned))).unwrap();
        params.distinguished_name.push(DnType::CommonName, name);
        params
            .distinguished_name
            .push(DnType::OrganizationName, group);
        let end = Utc::now() + Days::new(10);
        params.not_after = rcgen::date_time_ymd(end.year(), end.month() as u8, end.day() as u8);
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let certificate = params.signed_by(&key, &authority).unwrap().pem();
        fs::write(site.path(&format!("{name}.crt")), certificate).unwrap();
        fs::write(site.path(&format!("{name}.key")), key.serialize_pem()).unwrap();
    }
}

#[test]
#[ignore = "system"]
fn an_expiring_certificate_a_missing_backup_and_a_full_disk_are_named() {
    let site = Site::new();
    let disk = Disk::in_memory(site.path("server-1"));
    issue_certificates(&site);
    stdout(site.run("secrets new-key secrets.key"));
    let config = format!(
        "ca = '../ca.crt'\ncert = '../server-1.crt'\nlisten = '{}'",
        site.address(1)
    );
    super::write(&site, "root/etc/reckon/server.toml", &config);
    let flags = "--ca ca.crt --cert server-1.crt --key server-1.key --disk-reserve 100Mi";
    let mut server = site.server(
        1,
        &format!("{flags} --initial-cluster server-1={}", site.address(1)),
    );
    let user =
        "--certificate-authority ca.crt --client-certificate admin.crt --client-key admin.key";
    super::write(&site, "empty", "apiVersion: v1\nkind: Config\n");
    let cluster = format!("--kubeconfig empty --server {} {user}", site.url(1));
    let mut expected = vec![
        "finding certificates: server-1's certificate expires at",
        "finding recovery: there is no continuous archive",
        "note certificates: the kubeconfig's certificate for admin expires at",
        "note majority: the loss of any voter",
        "note nodes: no nodes",
    ];
    wait_for(&site, &cluster, &expected);
    let filler = vec![1; (disk.free() - (70 << 20)) as usize];
    fs::write(site.path("server-1/filler"), filler).unwrap();
    expected.push("finding disk-space: below its reserve");
    wait_for(&site, &cluster, &expected);

    server.stop(Signal::SIGKILL);
    let line = format!("{cluster} --server-data-dir server-1 --skip disk-space");
    let report = Report::of(&site, &line);
    report.assert(&[
        "finding servers: unreachable",
        "finding health: is not running",
        "finding certificates: server-1.crt: it expires at",
        "skipped majority:",
    ]);
    assert!(!report.has("ok recovery:"), "{report:#?}");
    Report::of(&site, "--kubeconfig missing").assert(&["finding configuration: missing"]);
}
