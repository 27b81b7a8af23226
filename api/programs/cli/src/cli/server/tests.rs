//! The command line of `reckon server`, and certificate renewal at start.

use std::fs;
use std::path::Path;

use ::security::authority::{SERVERS_GROUP, ends_s};
use clap::Parser;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, Issuer, KeyPair};
use serde_json::json;
use server::Config;
use tokio::time::{Instant, sleep};

use super::super::join;
use super::*;
use client::kubeconfig::certificate_user;

#[derive(Parser)]
struct Line {
    #[command(flatten)]
    args: Args,
}

async fn configured(flags: &[&str]) -> Config {
    let line = std::iter::once("reckon").chain(flags.iter().copied());
    setup::config(Line::parse_from(line).args).await.unwrap()
}

/// For this machine, until a year begins.
fn certificate(
    authority: &Issuer<'_, KeyPair>,
    key: &KeyPair,
    name: &str,
    group: &str,
    year: i32,
) -> String {
    let names = [name, "127.0.0.1"].map(str::to_owned);
    let mut params = CertificateParams::new(names).unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    params
        .distinguished_name
        .push(DnType::OrganizationName, group);
    params.not_after = rcgen::date_time_ymd(year, 1, 1);
    params.signed_by(key, authority).unwrap().pem()
}

/// Even when the one that it has proves nothing any more.
#[tokio::test(flavor = "multi_thread")]
async fn a_server_that_joined_gets_a_new_certificate_when_it_starts() {
    let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name).display().to_string();
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let authority = CertifiedIssuer::self_signed(
        params,
        KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
    )
    .unwrap();
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let (ca, ca_key, cert, cert_key) = (path("ca.crt"), path("ca.key"), path("crt"), path("key"));
    fs::write(&ca, authority.pem()).unwrap();
    fs::write(&ca_key, authority.key().serialize_pem()).unwrap();
    let own = certificate(&authority, &key, "server-1", SERVERS_GROUP, 2100);
    fs::write(&cert, own).unwrap();
    fs::write(&cert_key, key.serialize_pem()).unwrap();

    let free = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = free.local_addr().unwrap().to_string();
    drop(free);
    let (url, members) = (format!("https://{address}"), format!("server-1={address}"));
    let (first, second) = (path("first"), path("second"));
    let first = configured(&[
        "--name=server-1",
        "--disk-reserve=0",
        "--data-dir",
        &first,
        "--listen",
        &address,
        "--initial-cluster",
        &members,
        "--ca",
        &ca,
        "--cert",
        &cert,
        "--key",
        &cert_key,
        "--ca-key",
        &ca_key,
    ])
    .await;
    let running = tokio::spawn(server::run(first, std::future::pending()));
    let admin = certificate(&authority, &key, "admin", "system:masters", 2100);
    let user = certificate_user(admin, key.serialize_pem());
    let admin = join::client(&url, &authority.pem(), user).unwrap();
    let deadline = Instant::now() + Duration::from_secs(60);
    while let Err(failure) = admin.get("/api/v1/namespaces/default").await {
        assert!(Instant::now() < deadline, "{failure}");
        sleep(Duration::from_millis(100)).await;
    }
    let asked = json!({ "name": "server-2", "address": "127.0.0.1:1" });
    let added = admin.post::<protocol::NewMember>("/reckon/v1/members", &asked);
    let added = added.await.unwrap();
    let token = &added.token;
    configured(&["--data-dir", &second, "--join", &url, "--token", token]).await;

    let own = join::files(Path::new(&second));
    let ends = |file: &Path| ends_s(&fs::read(file).unwrap()).unwrap();
    assert_eq!(ends(&own.cert), ends(&own.ca));
    let key = KeyPair::from_pem(&fs::read_to_string(&own.key).unwrap()).unwrap();
    // The authority ends in 4096.
    for (year, is_new) in [(2020, true), (2100, true), (4096, false)] {
        let before = certificate(&authority, &key, "server-2", SERVERS_GROUP, year);
        fs::write(&own.cert, &before).unwrap();
        configured(&["--data-dir", &second, "--join", &url]).await;
        let after = fs::read_to_string(&own.cert).unwrap();
        assert_eq!(after != before, is_new, "{year}");
        assert_eq!(ends(&own.cert), ends(&own.ca), "{year}");
    }
    running.abort();
    let _ = running.await;
}

#[test]
fn exactly_one_way_to_start() {
    let certificates = "--ca a --cert b --key c";
    for (flags, is_valid) in [
        ("--init", true),
        ("--join https://a:1 --token t", true),
        ("--join https://a:1 --token-file f", true),
        (&format!("--join https://a:1 {certificates}"), true),
        ("--inspect", true),
        ("--name a --initial-cluster a=a:1", true),
        ("--name a", false),
        ("--initial-cluster a=a:1", false),
        ("--init --join https://a:1", false),
        ("--init --token t", false),
        (&format!("--init {certificates}"), false),
        (
            &format!("--join https://a:1 --token t {certificates}"),
            false,
        ),
        ("--join https://a:1 --token t --token-file f", false),
        ("--join a:1 --token t", false),
    ] {
        let parsed = Line::try_parse_from(std::iter::once("reckon").chain(flags.split(' ')));
        assert_eq!(parsed.is_ok(), is_valid, "{flags}");
    }
}

#[test]
fn members() {
    let check = |text: &str, expected: Option<(&str, &str)>| {
        assert_eq!(
            member(text).ok(),
            expected.map(|(name, address)| (name.to_string(), address.to_string())),
            "{text}"
        );
    };
    check(
        "server-1=127.0.0.1:6443",
        Some(("server-1", "127.0.0.1:6443")),
    );
    check("a=[::1]:1", Some(("a", "[::1]:1")));
    check("a=host", None);
    check("=host:1", None);
    check("host:1", None);
    check("a=host:70000", None);
}

#[test]
fn a_retention_flag_needs_its_unit_and_is_saved_as_every_release_reads_it() {
    let parse = |flag: &str, value: &str| {
        let needed = [
            "reckon",
            "--init",
            "--archive=file:///b",
            "--audit-log-path=-",
        ];
        Line::try_parse_from(needed.into_iter().chain([flag, value]))
    };
    for (flag, refused, spelling, accepted, saved) in [
        (
            "--history-retention",
            "90",
            "90revisions",
            "90revisions",
            "90",
        ),
        ("--history-retention", "6M", "6mo", "6mo", "16070400s"),
        ("--ephemeral-history-retention", "90", "90d", "1d", "86400s"),
        ("--archive-retention", "90", "90d", "1mo", "2678400s"),
        ("--audit-log-maxage", "90", "90d", "90d", "90"),
        ("--audit-log-maxage", "6m", "6mo", "6mo", "186"),
    ] {
        let error = parse(flag, refused).err().unwrap().to_string();
        assert!(error.contains(flag) && error.contains(spelling), "{error}");

        let settings = saved_flags::of_flags(&parse(flag, accepted).unwrap().args.given.flags);
        assert_eq!(settings.flags[flag.trim_start_matches('-')], [saved]);
    }
}

#[test]
fn the_table_classes_every_flag() {
    let command = Args::augment_args(clap::Command::new("server"));
    let mut flags = Vec::from_iter(command.get_arguments().filter_map(clap::Arg::get_long));
    let mut classed = Vec::from_iter(settings::table::FLAGS.iter().map(|flag| flag.name));
    flags.sort_unstable();
    classed.sort_unstable();
    assert_eq!(
        flags, classed,
        "add each flag to api/base/settings/src/table.rs"
    );
}

#[test]
fn only_given_flags_are_saved_and_none_of_one_start() {
    let line = "reckon --init --name a --no-controllers --max-level 10 --authorization-mode AlwaysAllow --node-grace 1m \
        --no-load-balancer --enable-bootstrap-token-auth=false --tls-san b,C --audit-policy-file /p --audit-log-path - \
        --virtual-ip 10.0.0.10 --scrub-rate 0 --secrets-key-file /k";
    let saved = saved_flags::of_flags(&Line::parse_from(line.split_whitespace()).args.given.flags);
    let expected = json!({
        "audit-log-path": ["-"], "enable-bootstrap-token-auth": ["false"], "no-load-balancer": [], "node-grace": ["60"],
        "scrub-rate": ["0"], "tls-san": ["b,c"], "virtual-ip": ["10.0.0.10"],
    });
    assert_eq!(json!(saved.flags), expected);
    assert_eq!(json!(saved.file_flags), json!({"audit-policy-file": "/p"}));
}
