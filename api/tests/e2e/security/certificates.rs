//! One cluster's certificates from signing through renewal and a new CA to revocation and a restore.

use std::fs;
use std::process::Stdio;
use std::time::{Duration, SystemTime};

use base64::{Engine, engine::general_purpose::STANDARD};
use nix::sys::signal::Signal;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use security::authority::renewal::is_issued_by;
use security::authority::{Issued, SERVED_NAMES};
use serde_json::json;

use crate::harness::cluster::said_by;
use crate::harness::process::Process;
use crate::harness::site::{Site, admin_of, stdout};
use crate::harness::wait;

const SERVERS: [&str; 3] = ["server-1", "server-2", "server-3"];

#[test]
#[ignore = "system"]
fn certificates_are_renewed_and_the_ca_is_replaced() {
    let site = Site::new();
    let [_first, _second, third, agent] = start(&site);
    renew_before_expiry(&site, &third, &agent);
    replace_the_ca(&site, &agent);
}

#[test]
#[ignore = "long"]
fn full_certificates_are_signed_renewed_replaced_and_revoked() {
    let site = Site::new();
    let [mut first, mut second, third, agent] = start(&site);
    let mut fourth = without_key(&site, 4);
    site.wait_for_voters(1, 4);
    fourth.stop(Signal::SIGKILL);
    site.admin(1, "member remove server-4");

    // A follower signs for a leader that has no key.
    site.admin(1, "member transfer-leader server-3");
    let ann = sign_for_a_user(&site);
    revoke_users(&site, &ann);
    renew_before_expiry(&site, &third, &agent);

    site.wait_for_admin("certificate revocations", "server/server-4");
    fourth.start_again();
    fourth.wait_for_line(&["was removed from the cluster, and its certificate was revoked"]);

    replace_the_ca(&site, &agent);
    let old = site.admin(1, "kubeconfig --user carol --group system:masters");
    fs::write(site.path("carol"), old).unwrap();
    let before = site.admin_json(1, "status")["members"][0]["revision"].clone();
    site.admin(1, "certificate revoke user/carol");

    site.admin(1, "certificate revoke node/worker");
    agent.wait_for_line(&["the client certificate was revoked", "node/worker"]);
    site.admin(1, "member transfer-leader server-1");
    site.admin(1, "certificate revoke server/server-3");
    third.wait_for_line(&["cannot continue", "revoked", "server/server-3"]);
    let last = format!("certificate revoke server/server-2 {}", admin_of(1));
    site.refused(&last, "1 of 3 voters would be left");

    let backup = format!("file://{}", site.path("backup").display());
    site.admin(1, &format!("backup create --to {backup}"));
    first.stop(Signal::SIGTERM);
    second.stop(Signal::SIGTERM);
    stdout(site.run(&format!(
        "recover --without-nodes --backup {backup} --at {before} --data-dir restored"
    )));
    restored_without_a_key(&site);
}

impl Site {
    fn wait_for_admin(&self, line: &str, expected: &str) {
        wait::until(&format!("{line}: {expected}"), 60, || {
            let said = said_by(&self.run(&format!("{line} {}", admin_of(1))));
            said.contains(expected).then_some(()).ok_or(said)
        });
    }

    /// Atomically, because the processes read the file every second.
    fn replace_file(&self, name: &str, text: &str) {
        fs::write(self.path("next"), text).unwrap();
        fs::rename(self.path("next"), self.path(name)).unwrap();
    }
}

/// Two servers with the CA's key, one without it, and an agent.
fn start(site: &Site) -> [Process; 4] {
    let first = site.server(1, "--init");
    site.read("server-1/server-token");
    let with_key = format!("--join {} --token-file server-1/server-token", site.url(1));
    let second = site.server(2, &with_key);
    site.wait_for_voters(1, 2);
    let third = without_key(site, 3);
    let token = site.read("server-1/agent-token");
    let flags = format!("--data-dir agent --server {} --token {token}", site.url(1));
    let agent = site.start("agent", &format!("agent --name worker {flags}"));
    site.wait_for_voters(1, 3);
    site.wait_for_kubectl(&format!("get nodes {}", admin_of(1)), " Ready ");
    [first, second, third, agent]
}

fn without_key(site: &Site, machine: u8) -> Process {
    let address = site.address(machine);
    let added = site.admin_json(
        1,
        &format!("member add server-{machine} {address} --promote"),
    );
    let (url, token) = (site.url(1), added["token"].as_str().unwrap());
    site.server(machine, &format!("--join {url} --token {token}"))
}

fn subject(name: &str, group: &str, hosts: Vec<String>) -> CertificateParams {
    let mut params = CertificateParams::new(hosts).unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    let subject = &mut params.distinguished_name;
    subject.push(DnType::OrganizationName, group);
    params
}

/// Creates a request for `NAME.key`, and returns what kubectl said.
fn request(site: &Site, name: &str, group: &str) -> String {
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    fs::write(site.path(&format!("{name}.key")), key.serialize_pem()).unwrap();
    let request = subject(name, group, Vec::new()).serialize_request(&key);
    let object = json!({
        "apiVersion": "certificates.k8s.io/v1", "kind": "CertificateSigningRequest", "metadata": {"name": name},
        "spec": {
            "request": STANDARD.encode(request.unwrap().pem().unwrap()), "usages": ["client auth"],
            "signerName": "kubernetes.io/kube-apiserver-client", "expirationSeconds": 3600,
        },
    });
    fs::write(site.path("request.json"), object.to_string()).unwrap();
    said_by(&site.kubectl(&format!("create -f request.json {}", admin_of(1))))
}

/// Returns kubectl's flags for the user.
fn sign_for_a_user(site: &Site) -> String {
    let (admin, refusal) = (admin_of(1), request(site, "eve", "system:reckon:servers"));
    assert!(refusal.contains("group is not allowed"), "{refusal}");
    request(site, "ann", "developers");
    stdout(site.kubectl(&format!("certificate approve ann {admin}")));
    site.wait_for_kubectl(&format!("get csr ann {admin}"), "Approved,Issued");
    let field = format!("get csr ann -o jsonpath={{.status.certificate}} {admin}");
    let certificate = STANDARD.decode(stdout(site.kubectl(&field))).unwrap();
    fs::write(site.path("ann.crt"), certificate).unwrap();
    let ann = format!(
        "--server {} --certificate-authority server-1/pki/ca.crt --client-certificate ann.crt --client-key ann.key",
        site.url(2)
    );
    site.wait_for_kubectl(&format!("auth whoami {ann}"), "developers");
    ann
}

fn wait_until_refused(site: &Site, user: &str, cause: &str) {
    wait::until(&format!("{user}: {cause}"), 30, || {
        let said = said_by(&site.kubectl(&format!("get --raw /api {user}")));
        said.contains(cause).then_some(()).ok_or(said)
    });
}

fn revoke_users(site: &Site, ann: &str) {
    let issued = Issued::from_pem(site.read("ann.crt").as_bytes()).unwrap();
    site.admin(1, &format!("certificate revoke serial/{}", issued.serial));
    wait_until_refused(site, ann, "You must be logged in");

    let issue = || {
        let line = format!(
            "kubeconfig --user bob --group system:masters --server {}",
            site.url(2)
        );
        fs::write(site.path("bob"), site.admin(1, &line)).unwrap();
    };
    issue();
    let kubectl = crate::harness::kubectl::program();
    let line = "get --raw /api/v1/namespaces?watch=1 --kubeconfig bob";
    let mut watch = site.command(kubectl.as_ref(), line);
    let events = fs::File::create(site.path("events")).unwrap();
    let mut watch = watch.stdout(events).stderr(Stdio::null()).spawn().unwrap();
    wait::until("the watch to start", 30, || {
        site.read("events")
            .contains("ADDED")
            .then_some(())
            .ok_or(())
    });
    site.refused("certificate revoke user/bob --kubeconfig bob", "your own");
    site.refused("certificate revoke user/admin --kubeconfig bob", "--force");
    site.refused("certificate revoke bob --kubeconfig bob", "invalid target");
    site.admin(1, "certificate revoke user/bob --reason lost");
    wait::until("the watch to end", 30, || {
        watch.try_wait().unwrap().ok_or(())
    });
    site.refused("member list --kubeconfig bob", "was revoked at");
    issue();
    stdout(site.kubectl("get namespaces --kubeconfig bob"));
    let listed = site.admin_json(2, "certificate revocations");
    let mut listed = listed["revocations"].as_array().unwrap().iter();
    let bob = listed.find(|it| it["target"] == "user/bob").unwrap();
    assert_eq!([&bob["by"], &bob["reason"]], ["admin", "lost"]);

    // Several times, because the answer races with the closing of its connection.
    for _ in 0..10 {
        issue();
        let line = "certificate revoke user/bob --force --kubeconfig bob";
        assert_eq!(stdout(site.run(line)), "user/bob revoked\n");
        site.refused("member list --kubeconfig bob", "was revoked at");
    }
}

/// Gives a server without the CA's key, and the agent, certificates that expire in an hour.
fn renew_before_expiry(site: &Site, server: &Process, agent: &Process) {
    let ca_key = KeyPair::from_pem(&site.read("server-1/pki/ca.key")).unwrap();
    let ca = Issuer::from_ca_cert_pem(&site.read("server-1/pki/ca.crt"), ca_key).unwrap();
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap();
    let hosts = ["server-3", "127.0.0.13"].iter().chain(&SERVED_NAMES);
    let hosts = hosts.map(ToString::to_string).collect();
    let server_3 = subject("server-3", "system:reckon:servers", hosts);
    let node = subject("system:node:worker", "system:nodes", Vec::new());
    for (file, mut params, daemon, line, keeps_key) in [
        (
            "server-3/pki/server",
            server_3,
            server,
            "renewed the server",
            true,
        ),
        ("agent/pki/agent", node, agent, "renewed the agent's", false),
    ] {
        let (key_file, certificate_file) = (format!("{file}.key"), format!("{file}.crt"));
        let key = site.read(&key_file);
        params.not_after = rcgen::date_time_ymd(1970, 1, 1) + now + Duration::from_hours(1);
        let expiring = params.signed_by(&KeyPair::from_pem(&key).unwrap(), &ca);
        site.replace_file(&certificate_file, &expiring.unwrap().pem());
        daemon.wait_for_line(&[line]);
        let renewed = Issued::from_pem(site.read(&certificate_file).as_bytes()).unwrap();
        assert!(renewed.ends_s > now.as_secs() as i64 + 300 * 86_400);
        assert_eq!(site.read(&key_file) == key, keeps_key, "{file}");
    }
    let reasons = format!("get csr -o jsonpath={{..reason}} {}", admin_of(1));
    site.wait_for_kubectl(&reasons, "AutoApproved");
}

/// The procedure of docs/security/certificates.md.
fn replace_the_ca(site: &Site, agent: &Process) {
    let mut params = subject("new-ca", "test", Vec::new());
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let new = params.self_signed(&key).unwrap().pem();
    let old = site.read("server-1/pki/ca.crt") + "\n";
    let install = |bundle: &str| {
        for server in SERVERS {
            site.replace_file(&format!("{server}/pki/ca.crt"), bundle);
        }
        wait::until("the agent to get the bundle", 60, || {
            let has = site.read("agent/pki/ca.crt") == bundle.trim();
            has.then_some(()).ok_or(())
        });
    };
    install(&(old.clone() + &new));
    let dave = site.admin(1, "kubeconfig --user dave --group system:masters");
    fs::write(site.path("dave"), dave).unwrap();

    // A server that is a step ahead of its signer keeps the operator's bundle.
    let before = site.read("server-3/pki/server.crt");
    site.replace_file("server-3/pki/ca.crt", &(new.clone() + &old));
    wait::until("server-3 to ask for a certificate", 60, || {
        (site.read("server-3/pki/server.crt") != before)
            .then_some(())
            .ok_or(())
    });
    assert!(site.read("server-3/pki/ca.crt").starts_with(&new));

    for server in &SERVERS[..2] {
        site.replace_file(&format!("{server}/pki/ca.key"), &key.serialize_pem());
    }
    install(&(new.clone() + &old));
    let files = SERVERS.map(|server| format!("{server}/pki/server.crt"));
    for file in files
        .iter()
        .map(String::as_str)
        .chain(["agent/pki/agent.crt"])
    {
        wait::until(&format!("{file} to be renewed"), 60, || {
            let is_new = is_issued_by(site.read(file).as_bytes(), new.as_bytes());
            is_new.then_some(()).ok_or(())
        });
    }
    stdout(site.kubectl("get namespaces --kubeconfig dave"));

    install(&new);
    assert!(!site.kubectl("get ns --kubeconfig dave").status.success());
    agent.wait_for_line(&["reloaded the agent's certificates"]);
    let admin = admin_of(1);
    wait::until("pods to trust only the new CA", 30, || {
        let line = format!("get cm kube-root-ca.crt -o jsonpath={{.data.ca\\.crt}} {admin}");
        let published = site.kubectl(&line);
        let is_new = published.stdout == new.as_bytes();
        is_new.then_some(()).ok_or_else(|| said_by(&published))
    });
    site.wait_for_voters(1, 3);
    // A missing image shows in a pod's status only if the agent is connected.
    let never = "--image reckon.test/none --image-pull-policy Never";
    stdout(site.kubectl(&format!("run probe {never} {admin}")));
    site.wait_for_kubectl(&format!("get pod probe {admin}"), "ErrImageNeverPull");
}

/// The restored moment is before carol's revocation.
fn restored_without_a_key(site: &Site) {
    let (address, admin) = (site.address(1), admin_of(1));
    let files =
        "--ca server-1/pki/ca.crt --cert server-1/pki/server.crt --key server-1/pki/server.key";
    let flags = format!("--name server-1 --listen {address} --initial-cluster server-1={address}");
    let line = format!("server --data-dir restored {flags} {files}");
    let mut server = site.start("restored", &line);
    site.wait_for_admin("certificate revocations", "user/carol");
    let carol = format!("--kubeconfig carol --server {}", site.url(1));
    wait_until_refused(site, &carol, "You must be logged in");

    request(site, "fred", "developers");
    stdout(site.kubectl(&format!("certificate approve fred {admin}")));
    let reasons = format!("get csr fred -o jsonpath={{..reason}} {admin}");
    site.wait_for_kubectl(&reasons, "NoSigningKey");
    server.stop(Signal::SIGTERM);
    let _server = site.start("signing", &format!("{line} --ca-key server-1/pki/ca.key"));
    site.wait_for_kubectl(&format!("get csr fred {admin}"), "Approved,Issued");
    assert!(!stdout(site.kubectl(&reasons)).contains("NoSigningKey"));
}
