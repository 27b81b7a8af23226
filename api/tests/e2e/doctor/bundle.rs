//! The support archive has what explains a cluster, and none of the planted credentials.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::{Value, json};

use super::{Report, fake_program, on_root, write};
use crate::harness::cluster::{run, said_by};
use crate::harness::site::{Site, admin_of, stdout};

/// The names of the archive's files, and all their text.
fn unpack(site: &Site, name: &str) -> [String; 2] {
    ["-tzf", "-xOzf"].map(|flags| {
        let mut tar = site.command(Path::new("tar"), &format!("{flags} {name}"));
        stdout(run(&mut tar, ""))
    })
}

#[test]
#[ignore = "system"]
fn the_bundle_has_no_secret_value_key_or_token() {
    let site = Site::new();
    let _server = site.server(1, "--init");
    let token = site.read("server-1/agent-token");
    let kubectl = |line: &str| stdout(site.kubectl(&format!("{line} {}", admin_of(1))));
    site.wait_for_kubectl(&format!("get serviceaccounts {}", admin_of(1)), "default");
    let account = kubectl("create token default");
    let encoded = STANDARD.encode("planted-value");
    let objects = json!({"apiVersion": "v1", "kind": "List", "items": [
        {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "db"}, "stringData": {"a": "planted-value"}},
        {"apiVersion": "v1", "kind": "Node", "metadata": {"name": "node-a", "annotations": {"a": "planted-annotation"}}},
        {"apiVersion": "v1", "kind": "Event", "metadata": {"name": "probe"}, "reason": "Unhealthy",
         "involvedObject": {"kind": "Pod", "namespace": "default", "name": "web"},
         "message": "the probe printed planted-value and https://ann:planted-password@db/"},
    ]});
    write(&site, "objects.json", &objects.to_string());
    kubectl("apply -f objects.json");
    let config = "token = 'planted-token'\narchive = 's3://id:planted-url@bucket/a?sig=planted-query'\nnode-grace = '77s'";
    write(&site, "root/etc/reckon/server.toml", config);
    let environment =
        "AWS_SECRET_ACCESS_KEY='planted-variable'\nHTTPS_PROXY=http://u:planted-proxy@proxy";
    write(&site, "root/etc/reckon/server.env", environment);
    fs::create_dir_all(site.path("root/run/systemd/system")).unwrap();
    fake_program(&site, "timedatectl", "echo yes");
    fake_program(
        &site,
        "journalctl",
        "echo \"journal of $1: planted-token planted-variable\"",
    );
    let keys = ["ca.key", "server.key", "recovery.key"]
        .map(|name| site.read(&format!("server-1/pki/{name}")));
    let log = format!(
        "a line of the log\n{encoded} {token} {account}\n{}\n",
        keys.join("\n")
    );
    write(&site, "planted.log", &log);

    let flags = "--server-data-dir server-1 --log server-1.log --log planted.log --bundle";
    Report::of(&site, &format!("{flags} default.tar.gz {}", admin_of(1)));
    assert!(!unpack(&site, "default.tar.gz")[1].contains("the probe printed"));
    let line = format!("{flags} support.tar.gz --event-messages {}", admin_of(1));
    assert!(Report::of(&site, &line).has("finding recovery:"));
    let mode = fs::metadata(site.path("support.tar.gz"))
        .unwrap()
        .permissions()
        .mode();
    assert_eq!(mode & 0o777, 0o600);
    let [names, text] = unpack(&site, "support.tar.gz");
    let expected = "findings.json findings.txt versions.json status.json metrics.txt members.json retention.json holds.json \
        encryption.json nodes.json events.json server-settings.json server-environment.txt server-journal.log 1-server-1.log nftables.txt";
    for name in expected.split(' ') {
        assert!(names.contains(&format!("/{name}\n")), "{name}: {names}");
    }
    for part in [
        "the probe printed [redacted] and https://[redacted]@db/",
        "journal of --unit=reckon-server.service",
        "a line of the log",
        "AWS_SECRET_ACCESS_KEY\n",
        "\"node-grace\": \"77s\"",
        "node-a",
        "\nreckon_raft_term ",
    ] {
        assert!(text.contains(part), "{part}");
    }
    let kubeconfig: Value = serde_json::from_str(&kubectl("config view --raw -o json")).unwrap();
    let user_key = kubeconfig["users"][0]["user"]["client-key-data"]
        .as_str()
        .unwrap();
    let key_file = site.read("server-1/pki/secrets.key");
    let key_lines = keys.iter().chain([&key_file]).flat_map(|key| key.lines());
    let mut secrets =
        Vec::from_iter(key_lines.filter(|it| !it.starts_with(['-', '#']) && it.len() > 20));
    secrets.extend([
        "planted-",
        &encoded,
        user_key,
        token.split('.').nth(1).unwrap(),
    ]);
    secrets.extend(account.trim().split('.'));
    for secret in secrets {
        let found = text.lines().find(|line| line.contains(secret));
        assert_eq!(found, None);
    }

    let again = run(&mut on_root(&site, "doctor", &line), "");
    assert_eq!(again.status.code(), Some(1));
    assert!(said_by(&again).contains("already exists"));

    // A user who cannot list Secrets cannot mask their values.
    let role = json!({"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole", "metadata": {"name": "events"},
        "rules": [{"apiGroups": ["", "reckon.dev"], "resources": ["events", "status"], "verbs": ["get", "list"]}]});
    write(&site, "role.json", &role.to_string());
    kubectl("apply -f role.json");
    kubectl("create clusterrolebinding events --clusterrole events --user ann");
    write(
        &site,
        "ann",
        &site.admin(1, "kubeconfig --user ann --group system:monitoring"),
    );
    let output = run(
        &mut on_root(&site, "doctor", "--kubeconfig ann --bundle ann.tar.gz"),
        "",
    );
    assert!(
        said_by(&output).contains("failed to list the Secrets: server responded (Forbidden)"),
        "{}",
        said_by(&output)
    );
    let [_, text] = unpack(&site, "ann.tar.gz");
    assert!(text.contains("Unhealthy") && !text.contains("planted-"));
}
