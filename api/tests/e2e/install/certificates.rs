//! Certificates that users bring and that do not fit: the cause is in the log of both sides.

use std::fs;
use std::path::Path;

use base64::{Engine, engine::general_purpose::STANDARD};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DistinguishedName, DnType,
    ExtendedKeyUsagePurpose, IsCa, KeyPair,
};
use security::authority::{NODES_GROUP, SERVED_NAMES, SERVERS_GROUP};

use crate::harness::cluster::{run, said_by};
use crate::harness::process::Process;
use crate::harness::site::{Site, stdout};

type Authority = CertifiedIssuer<'static, KeyPair>;
type Edit = fn(&mut CertificateParams);

const OWN: &str = "certificate check failed";
const REJECTED: &str = "rejected a client certificate";

fn authority(name: &str) -> Authority {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    CertifiedIssuer::self_signed(
        params,
        KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
    )
    .unwrap()
}

pub(super) fn site_without_key() -> (Site, Authority) {
    let (site, authority) = (Site::new(), authority("own-ca"));
    fs::write(site.path("ca.crt"), authority.pem()).unwrap();
    (site, authority)
}

fn site_with_authority() -> (Site, Authority) {
    let (site, authority) = site_without_key();
    stdout(site.run("secrets new-key secrets.key"));
    (site, authority)
}

/// Writes `NAME.crt` and `NAME.key`, and returns the flags that name them.
pub(super) fn issue(
    site: &Site,
    authority: &Authority,
    name: &str,
    group: &str,
    edit: Edit,
) -> String {
    let own = [name, "127.0.0.11", "127.0.0.12"].into_iter();
    let names: Vec<String> = own.chain(SERVED_NAMES).map(str::to_owned).collect();
    let mut params = CertificateParams::new(names).unwrap();
    params.distinguished_name = DistinguishedName::new();
    let common_name = match group {
        NODES_GROUP => format!("system:node:{name}"),
        _ => name.to_owned(),
    };
    params
        .distinguished_name
        .push(DnType::CommonName, common_name);
    params
        .distinguished_name
        .push(DnType::OrganizationName, group);
    edit(&mut params);
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let certificate = params.signed_by(&key, authority).unwrap().pem();
    fs::write(site.path(&format!("{name}.crt")), certificate).unwrap();
    fs::write(site.path(&format!("{name}.key")), key.serialize_pem()).unwrap();
    format!("--ca ca.crt --cert {name}.crt --key {name}.key")
}

fn server(site: &Site, authority: &Authority, machine: u8, edit: Edit) -> Process {
    let name = format!("server-{machine}");
    let files = issue(site, authority, &name, SERVERS_GROUP, edit);
    let members = format!("server-1={},server-2={}", site.address(1), site.address(2));
    site.server(machine, &format!("{files} --initial-cluster {members}"))
}

fn expired(params: &mut CertificateParams) {
    params.not_after = rcgen::date_time_ymd(2001, 1, 1);
}

fn only_for_serving(params: &mut CertificateParams) {
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
}

fn other_organisation(params: &mut CertificateParams) {
    params
        .distinguished_name
        .push(DnType::OrganizationName, "ops");
}

#[test]
fn a_servers_certificate_is_named_by_itself_and_by_its_peer() {
    let without_name: Edit = |params| drop(params.subject_alt_names.remove(0));
    // What is wrong with server-2's; what server-2 logs; what server-1 logs.
    let rows: [(Edit, &str, &[&str]); 4] = [
        (
            without_name,
            "lack server-2",
            &["server-2", "not valid for name"],
        ),
        (
            other_organisation,
            "lacks the organisation",
            &["server-2", "O=system:reckon:servers"],
        ),
        (
            only_for_serving,
            "lacks clientAuth",
            &[REJECTED, "CN=server-2", "lacks clientAuth"],
        ),
        (
            expired,
            "expired on",
            &[REJECTED, "CN=server-2", "expired on"],
        ),
    ];
    for (edit, own, peer) in rows {
        let (site, authority) = site_with_authority();
        let first = server(&site, &authority, 1, |_| ());
        let second = server(&site, &authority, 2, edit);
        second.wait_for_line(&[OWN, "server-2.crt", own]);
        first.wait_for_line(peer);
        assert!(!first.log().contains(OWN), "{}", first.log());
    }
}

#[test]
#[ignore = "system"]
fn a_clients_certificate_is_named_by_itself_and_by_the_server() {
    let (site, own) = site_with_authority();
    let first = server(&site, &own, 1, |_| ());
    let _second = server(&site, &own, 2, |_| ());
    let other = authority("other-ca");
    // The name, the signer, what else is wrong, the cause on both sides, and the TLS alert.
    let rows: [(&str, &Authority, Edit, &str, &str); 3] = [
        ("a", &own, expired, "expired on", "CertificateExpired"),
        (
            "b",
            &own,
            only_for_serving,
            "lacks clientAuth",
            "UnsupportedCertificate",
        ),
        (
            "c",
            &other,
            |_| (),
            "another authority (CN=other-ca)",
            "UnknownCA",
        ),
    ];
    let agent = |name: &str, flags: &str| {
        site.start(
            name,
            &format!(
                "agent --name {name} --data-dir {name} --server {} {flags}",
                site.url(1)
            ),
        )
    };
    for (name, signer, edit, cause, alert) in rows {
        let files = issue(&site, signer, name, NODES_GROUP, edit);
        let agent = agent(name, &files);
        agent.wait_for_line(&[OWN, cause]);
        agent.wait_for_line(&["WARN", "failed to connect to server", alert]);
        first.wait_for_line(&[REJECTED, &format!("CN=system:node:{name}"), cause]);
    }
    let files = issue(&site, &own, "worker", "ops", |_| ());
    let node = agent("worker", &files);
    node.wait_for_line(&[OWN, "must be CN=system:node:worker"]);
    node.wait_for_line(&[OWN, "lacks the organisation O=system:nodes"]);
    first.wait_for_line(&["certificate", "worker"]);

    // Reckon cannot load an X.509 v1 certificate, but curl can send one.
    let files = issue(&site, &own, "old", NODES_GROUP, |_| ());
    fs::write(site.path("old.crt"), as_version_1(&site.read("old.crt"))).unwrap();
    agent("old", &files).wait_for_line(&[OWN, "X.509 v1"]);
    let line = format!(
        "-sS --noproxy * --cacert ca.crt --cert old.crt --key old.key {}/version",
        site.url(1)
    );
    let curl = run(&mut site.command(Path::new("curl"), &line), "");
    assert!(!curl.status.success(), "{}", said_by(&curl));
    first.wait_for_line(&[REJECTED, "CN=system:node:old", "X.509 v1"]);

    let fits = "--ca ca.crt --cert server-1.crt --key server-1.key";
    let line = format!("server --name server-1 --data-dir x --initial-cluster server-1=a:1 {fits}");
    site.refused(
        &format!("{line} --tls-san lb.test"),
        "does not include the --tls-san name lb.test",
    );
}

/// The version is checked before the signature, so it is enough to change that field.
fn as_version_1(pem: &str) -> String {
    let body: String = pem.lines().filter(|line| !line.starts_with('-')).collect();
    let mut der = STANDARD.decode(body).unwrap();
    let version = der.windows(5).position(|bytes| bytes == [0xa0, 3, 2, 1, 2]);
    der[version.unwrap() + 4] = 0;
    let lines: Vec<String> = der.chunks(48).map(|line| STANDARD.encode(line)).collect();
    let body = lines.join("\n");
    format!("-----BEGIN CERTIFICATE-----\n{body}\n-----END CERTIFICATE-----\n")
}
