//! What happens to the keys of a user who takes every default, and who else can read the files that Reckon leaves.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use nix::sys::signal::Signal;
use security::authority::SERVERS_GROUP;

use super::certificates::{issue, site_without_key};
use crate::harness::cluster::{run, said_by};
use crate::harness::site::{Site, admin_of, stdout};
use crate::harness::wait;

fn wait_until_it_says(site: &Site, line: &str, part: &str) {
    wait::until(&format!("{line}: {part}"), 90, || {
        let said = said_by(&site.run(line));
        said.contains(part).then_some(()).ok_or(said)
    });
}

fn git(site: &Site, line: &str) -> String {
    stdout(run(&mut site.command(Path::new("git"), line), ""))
}

/// What `git add --all` would add, apart from the tests' logs and kubectl's cache.
fn untracked(site: &Site) -> Vec<String> {
    let line = "ls-files --others --exclude-standard --exclude=/*.log --exclude=/.kube";
    git(site, line).lines().map(str::to_owned).collect()
}

fn mode(site: &Site, name: &str) -> u32 {
    site.path(name).metadata().unwrap().permissions().mode() & 0o777
}

#[test]
#[ignore = "system"]
fn a_key_that_left_with_the_first_server_does_not_make_the_cluster_recoverable() {
    let site = Site::new();
    let url = format!("file://{}", site.path("archive").display());
    let mut first = site.server(1, &format!("--init --archive {url}"));
    site.read("server-1/server-token");
    let join = format!("--join {} --token-file server-1/server-token", site.url(1));
    let _second = site.server(2, &format!("{join} --archive {url}"));
    site.wait_for_voters(2, 2);
    let admin = admin_of(2);
    let status = format!("status {admin}");
    wait_until_it_says(
        &site,
        &status,
        "not recoverable: the recovery key is still in",
    );

    // The operator has a copy, which the cluster cannot know.
    fs::copy(
        site.path("server-1/pki/recovery.key"),
        site.path("saved.key"),
    )
    .unwrap();
    site.admin(2, "member transfer-leader server-2");
    site.admin(2, "member remove server-1");
    site.wait_for_voters(2, 1);
    first.stop(Signal::SIGKILL);
    fs::remove_dir_all(site.path("server-1")).unwrap();

    let lost = "the recovery key may have been lost with the files of server-1";
    let verify = format!("backup verify --live --backup {url} {admin}");
    wait_until_it_says(&site, &status, &format!("not recoverable: {lost}"));
    site.refused(&format!("doctor {admin}"), lost);
    site.refused(&verify, lost);

    stdout(site.run(&format!("{verify} --recovery-key-file saved.key")));
    wait_until_it_says(&site, &status, "The cluster is recoverable");
    stdout(site.run(&verify));
}

#[test]
#[ignore = "system"]
fn with_own_certificates_secrets_are_encrypted_and_a_backup_is_private() {
    let (site, authority) = site_without_key();
    let files = issue(&site, &authority, "server-1", SERVERS_GROUP, |_| ());
    issue(&site, &authority, "admin", "system:masters", |_| ());
    fs::write(site.path("empty"), "apiVersion: v1\nkind: Config\n").unwrap();
    for name in ["backups", "server-1"] {
        fs::create_dir(site.path(name)).unwrap();
        fs::write(site.path(name).join("notes"), "").unwrap();
    }
    fs::set_permissions(site.path("backups"), Permissions::from_mode(0o755)).unwrap();
    git(&site, "init");
    let users_files = untracked(&site);

    let flags = format!(
        "{files} --initial-cluster server-1={} --audit-log-path audit.json",
        site.address(1)
    );
    let (has_started, said) = site.server(1, &flags).end(30);
    assert!(
        !has_started && said.contains("'reckon secrets new-key secrets.key'"),
        "{said}"
    );
    assert_eq!(fs::read_dir(site.path("server-1")).unwrap().count(), 1);

    stdout(site.run("secrets new-key secrets.key"));
    let _server = site.server(1, &flags);
    let user =
        "--certificate-authority ca.crt --client-certificate admin.crt --client-key admin.key";
    let admin = format!("--kubeconfig empty --server {} {user}", site.url(1));
    site.wait_for_kubectl(&format!("get serviceaccounts {admin}"), "default");
    stdout(site.kubectl(&format!(
        "create secret generic db --from-literal k=CANARY {admin}"
    )));
    let url = format!("file://{}", site.path("backups").display());
    stdout(site.run(&format!("recovery-key create saved.key {admin}")));
    stdout(site.run(&format!("backup create --backup {url} {admin}")));
    site.run(&format!("doctor --bundle support.tar.gz {admin}"));

    let export = format!("export --backup {url} --show-secrets");
    assert!(!said_by(&site.run(&export)).contains("Q0FOQVJZ"));
    let opened = stdout(site.run(&format!("{export} --secrets-key-file secrets.key")));
    assert!(opened.contains("Q0FOQVJZ"));

    let mut entries = fs::read_dir(site.path("backups")).unwrap().flatten();
    let cluster = entries.find(|it| it.file_name() != "notes").unwrap();
    let cluster = format!("backups/{}", cluster.file_name().display());
    for (name, expected) in [
        ("backups", 0o755),
        (&cluster, 0o700),
        ("server-1", 0o700),
        ("secrets.key", 0o600),
        ("saved.key", 0o600),
        ("support.tar.gz", 0o600),
        ("audit.json", 0o600),
    ] {
        assert_eq!(mode(&site, name), expected, "{name}");
    }
    assert_eq!(untracked(&site), users_files);
}

#[test]
#[ignore = "system"]
fn a_recovered_cluster_needs_no_new_key_and_no_directory_shows_in_git() {
    let site = Site::new();
    let url = format!("file://{}", site.path("backups").display());
    let mut first = site.server(1, "--init");
    site.read("server-1/server-token");
    wait_until_it_says(
        &site,
        &format!("status {}", admin_of(1)),
        "the recovery key is still in",
    );
    site.admin(1, &format!("backup create --backup {url}"));

    // A scheduled check passes straight after the move.
    fs::rename(
        site.path("server-1/pki/recovery.key"),
        site.path("saved.key"),
    )
    .unwrap();
    site.admin(1, &format!("backup verify --live --backup {url}"));
    first.stop(Signal::SIGTERM);

    // The backup is from before the move.
    let key = "--recovery-key-file saved.key";
    stdout(site.run(&format!("recover --backup {url} {key} --data-dir server-2")));
    let _second = site.server(2, "--init");
    site.read("server-2/server-token");
    let recovery = site.admin_json(2, "status")["recovery"].take();
    assert!(
        recovery["keyId"].is_string() && recovery["uncollectedKey"].is_null(),
        "{recovery}"
    );

    git(&site, "init");
    assert_eq!(untracked(&site), ["saved.key"]);
    assert_eq!(mode(&site, "server-1/pki"), 0o700);
}
