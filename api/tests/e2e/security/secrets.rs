//! Secrets at rest, with real processes: no value reaches a file, and shredding, rotation and restores work as docs/security/secrets.md says.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Output;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use eventstore_disk::backup::{Base, Segment};
use nix::sys::signal::Signal;
use serde_json::json;

use crate::fork::Fork;
use crate::harness::cluster::{Cluster, Options, said_by};
use crate::harness::{image, wait};

/// They have no repeated part, so that compression leaves them as they are.
const CREATED: &str = "q8Zr3LmX0vTb7KdW";
const APPLIED: &str = "Hn5yPc2sGf9uEw4A";
const REAPPLIED: &str = "j6RkV1oNi8DxYt3B";
const RELEASE: &str = "Ua7MeQ4hSl0zCg9F";
/// A ConfigMap's value, which the search must find.
const CONTROL: &str = "w2JpO5bIr8TnKv6Z";

#[test]
#[ignore = "system"]
fn secrets_are_encrypted_on_disk_and_in_a_backup_across_a_key_rotation() {
    let mut cluster = Cluster::three_servers();
    write_secrets(&cluster);
    rotate(&cluster);
    let backup = format!(
        "backup create --to file://{}",
        cluster.path("backup").display()
    );
    succeeds(reckon(&cluster, &backup), "Backed up");
    assert_eq!(value(&cluster, "login"), REAPPLIED);
    cluster.stop();
    for folder in ["server-1", "server-2", "server-3", "backup"] {
        check_has_no_value(&cluster.path(folder));
    }
}

#[test]
#[ignore = "long"]
fn full_secrets_are_encrypted_shredded_rotated_and_restored() {
    let place = tempfile::tempdir().unwrap();
    let backup = place.path().join("backup");
    let url = format!("file://{}", backup.display());
    let mut cluster = Cluster::prepare(Options {
        agents: 1,
        simulated_nodes: 0,
        flags: &[],
    });
    image::provide(&cluster, "v1");
    cluster.up();
    assert!(cluster.said().contains("secrets.key; keep a copy"));
    succeeds(reckon(&cluster, "status"), "Secrets are encrypted");

    let first = write_secrets(&cluster);
    start_pod(&cluster);
    cluster.kill_9(&["server-1", "server-2", "server-3"]);
    cluster.wait_until_back();
    cluster.wait_until_level();
    assert_eq!(value(&cluster, "login"), REAPPLIED);
    succeeds(
        reckon(&cluster, &format!("backup create --to {url} --new-base")),
        "Backed up",
    );
    let old_backup = place.path().join("old-backup");
    copy(&backup, &old_backup);
    let old_key = place.path().join("old.key");
    fs::copy(cluster.path("pki/secrets.key"), &old_key).unwrap();

    shred(&cluster, &first, &url);
    rotate(&cluster);
    succeeds(
        reckon(&cluster, &format!("backup create --to {url}")),
        "Backed up",
    );
    succeeds(
        reckon(&cluster, &format!("backup verify --backup {url}")),
        "",
    );
    restore_into_the_running_cluster(&cluster, &url);
    let fork = Fork::start(&cluster, &[]);
    let forked = fork.kubectl(&["get", "secret/login", "-o=jsonpath={.data.value}"]);
    assert_eq!(forked, STANDARD.encode(REAPPLIED));
    fork.stop(Signal::SIGTERM);
    cluster.stop();

    for server in ["server-1", "server-2", "server-3"] {
        check_has_no_value(&cluster.path(server));
    }
    check_has_no_value(&backup);

    let key = place.path().join("new.key");
    fs::rename(cluster.path("pki/secrets.key"), &key).unwrap();
    let recover = format!(
        "server --recover-from-disk --data-dir {}",
        cluster.path("server-2").display()
    );
    fails(reckon(&cluster, &recover), "no secrets.key was found");
    let with_key = format!("--secrets-key-file {}", key.display());
    succeeds(
        reckon(&cluster, &format!("{recover} {with_key}")),
        "is now the only member",
    );

    let from_backup = format!("recover --data-dir {} --backup", cluster.path("").display());
    let wipe = |cluster: &Cluster| fs::remove_dir_all(cluster.path("")).unwrap();
    wipe(&cluster);
    for (arguments, why) in [
        (url.clone(), "no secrets.key was found"),
        (
            format!("{url} --secrets-key-file {}", old_key.display()),
            "does not have the key",
        ),
        // The copy that the shred did not reach needs the key that was rotated out.
        (
            format!("file://{} {with_key}", old_backup.display()),
            "does not have the key",
        ),
    ] {
        fails(reckon(&cluster, &format!("{from_backup} {arguments}")), why);
        assert!(!cluster.path("").exists());
    }

    cluster.set("--agents", "0");
    let restored = reckon(
        &cluster,
        &format!("{from_backup} {url} {with_key} --at {first}"),
    );
    succeeds(
        restored,
        "the versions of that moment were shredded: default/login",
    );
    cluster.up();
    assert_eq!(value(&cluster, "created"), CREATED);
    assert_eq!(value(&cluster, "login"), REAPPLIED);
    assert_eq!(past_login(&cluster, 3, &first), 410);
    cluster.stop();

    wipe(&cluster);
    let restored = reckon(&cluster, &format!("{from_backup} {url} --without-secrets"));
    succeeds(
        restored,
        "cannot be decrypted: default/created, default/login, default/release",
    );
    cluster.up();
    assert_eq!(cluster.kubectl(&["get", "secrets", "-o=name"]), "");
    cluster.kubectl(&["get", "configmap", "control"]);
    apply(&cluster, APPLIED);
    succeeds(
        reckon(&cluster, "secrets status"),
        "Secrets: 1, of which 0 unencrypted",
    );
    cluster.stop();
}

/// Returns the revision of `login`'s first version.
fn write_secrets(cluster: &Cluster) -> String {
    kubectl(
        cluster,
        &format!("create configmap control --from-literal=value={CONTROL}"),
    );
    kubectl(
        cluster,
        &format!("create secret generic created --from-literal=value={CREATED}"),
    );
    apply(cluster, APPLIED);
    let revision = || {
        kubectl(
            cluster,
            "get secret/login -o=jsonpath={.metadata.resourceVersion}",
        )
    };
    let first = revision();
    apply(cluster, APPLIED);
    assert_eq!(revision(), first, "an unchanged Secret is not written");
    apply(cluster, REAPPLIED);
    // Helm encodes a release twice, replaces it to change its status, and finds it by label.
    for (verb, status) in [("create", "pending-install"), ("replace", "deployed")] {
        let release = json!({
            "apiVersion": "v1", "kind": "Secret", "type": "helm.sh/release.v1",
            "metadata": {"name": "release", "labels": {"status": status}}, "stringData": {"value": STANDARD.encode(RELEASE)},
        });
        succeeds(
            cluster.kubectl_with(&[verb, "-f", "-"], &release.to_string()),
            "",
        );
    }
    let table = kubectl(cluster, "get secrets -l status=deployed --no-headers");
    assert_eq!(
        Vec::from_iter(table.split_whitespace().take(3)),
        ["release", "helm.sh/release.v1", "1"]
    );
    first
}

fn apply(cluster: &Cluster, value: &str) {
    let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "login"}, "stringData": {"value": value}});
    cluster.apply(&secret.to_string());
}

fn start_pod(cluster: &Cluster) {
    let pod = json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": {"name": "reader"},
        "spec": {
            "terminationGracePeriodSeconds": 0,
            "volumes": [{"name": "login", "secret": {"secretName": "login"}}],
            "containers": [{
                "name": "main", "image": image::reference("v1"), "command": ["/bin/sh", "-c", "cat /login/value; echo \" $value\"; sleep 600"],
                "envFrom": [{"secretRef": {"name": "created"}}], "volumeMounts": [{"name": "login", "mountPath": "/login"}],
            }],
        },
    });
    cluster.apply(&pod.to_string());
    wait::until("the pod to print its Secrets", 60, || {
        let said = said_by(&cluster.kubectl_with(&["logs", "reader"], ""));
        said.contains(&format!("{REAPPLIED} {CREATED}"))
            .then_some(())
            .ok_or(said)
    });
}

fn shred(cluster: &Cluster, first: &str, url: &str) {
    let history = || {
        said_by(&reckon(
            cluster,
            "history secret/login -o json --show-secrets",
        ))
    };
    assert_eq!(past_login(cluster, 2, first), 200);
    assert!(history().contains(&STANDARD.encode(APPLIED)));
    fails(
        reckon(cluster, "shred secret/logn"),
        "the history has no Secret default/logn",
    );
    fails(reckon(cluster, "shred configmap/control"), "only Secrets");
    succeeds(reckon(cluster, "shred secret/login"), "Shredded 2 versions");
    for server in 1..=3 {
        assert_eq!(past_login(cluster, server, first), 410);
    }
    assert_eq!(value(cluster, "login"), REAPPLIED);
    let history = history();
    assert!(
        history.contains("shredded") && !history.contains(&STANDARD.encode(APPLIED)),
        "{history}"
    );
    fails(
        reckon(cluster, &format!("restore secret/login --at {first}")),
        "this version was shredded",
    );
    let from_backup = format!("restore secret/login --at {first} --backup {url}");
    fails(reckon(cluster, &from_backup), "this version was shredded");
    succeeds(reckon(cluster, "verify"), "");
}

/// Then drops the old key, and restarts a server without it.
fn rotate(cluster: &Cluster) {
    let file = cluster.path("pki/secrets.key");
    fails(reckon(cluster, "secrets rotate"), "is in use already");
    succeeds(
        reckon(cluster, &format!("secrets new-key {}", file.display())),
        "Added the key",
    );
    succeeds(reckon(cluster, "secrets rotate"), "delete the older keys");
    let keys = fs::read_to_string(&file).unwrap();
    fs::write(&file, keys.lines().next().unwrap()).unwrap();
    cluster.kill_9(&["server-2"]);
    cluster.wait_until_back();
    cluster.wait_until_level();
    succeeds(reckon(cluster, "secrets status"), "of which 0 unencrypted");
    let created = cluster
        .api(2)
        .get("/api/v1/namespaces/default/secrets/created");
    assert_eq!(created.body["data"]["value"], STANDARD.encode(CREATED));
}

fn restore_into_the_running_cluster(cluster: &Cluster, url: &str) {
    let before = kubectl(
        cluster,
        "get secret/created -o=jsonpath={.metadata.resourceVersion}",
    );
    for source in [format!("--at {before}"), format!("--backup {url}")] {
        kubectl(cluster, "delete secret created");
        succeeds(
            reckon(cluster, &format!("restore secret/created {source}")),
            "",
        );
        assert_eq!(value(cluster, "created"), CREATED);
    }
}

fn check_has_no_value(folder: &Path) {
    let mut has_control = false;
    for path in files(folder)
        .into_iter()
        .chain(Some(folder.with_extension("log")).filter(|log| log.exists()))
    {
        let bytes = fs::read(&path).unwrap();
        let text = match (Segment::read(&bytes), Base::read(&bytes)) {
            (Ok(segment), _) => format!("{segment:?}"),
            (_, Ok(base)) => format!("{base:?}"),
            _ => String::from_utf8_lossy(&bytes).into_owned(),
        };
        has_control |= text.contains(CONTROL);
        for value in [CREATED, APPLIED, REAPPLIED, RELEASE] {
            for spelling in spellings(value)
                .iter()
                .chain(&spellings(&STANDARD.encode(value)))
            {
                assert!(
                    !text.contains(spelling),
                    "{} has {value} as {spelling}",
                    path.display()
                );
            }
        }
    }
    assert!(
        has_control,
        "the search finds nothing in {}",
        folder.display()
    );
}

/// The value, and what base64 makes of it at each of the three offsets.
fn spellings(value: &str) -> Vec<String> {
    let encoded = |offset: usize| STANDARD.encode(&value[offset..offset + 12]);
    (0..3).map(encoded).chain([value.to_owned()]).collect()
}

fn files(folder: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(folder)
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let below = |path: PathBuf| {
        if path.is_dir() {
            files(&path)
        } else {
            vec![path]
        }
    };
    paths.flat_map(below).collect()
}

fn copy(from: &Path, to: &Path) {
    for path in files(from) {
        let target = to.join(path.strip_prefix(from).unwrap());
        fs::create_dir_all(target.parent().unwrap()).unwrap();
        fs::copy(path, target).unwrap();
    }
}

fn past_login(cluster: &Cluster, server: u16, at: &str) -> u16 {
    let path = format!("/at/{at}/api/v1/namespaces/default/secrets/login");
    cluster.api(server).get(&path).code
}

fn value(cluster: &Cluster, name: &str) -> String {
    let encoded = kubectl(
        cluster,
        &format!("get secret/{name} -o=jsonpath={{.data.value}}"),
    );
    String::from_utf8(STANDARD.decode(encoded).unwrap()).unwrap()
}

fn kubectl(cluster: &Cluster, line: &str) -> String {
    cluster.kubectl(&Vec::from_iter(line.split(' ')))
}

fn reckon(cluster: &Cluster, line: &str) -> Output {
    cluster.reckon(&Vec::from_iter(line.split(' ')))
}

#[track_caller]
fn succeeds(output: Output, part: &str) {
    let said = said_by(&output);
    assert!(output.status.success() && said.contains(part), "{said}");
}

#[track_caller]
fn fails(output: Output, part: &str) {
    let said = said_by(&output);
    assert!(!output.status.success() && said.contains(part), "{said}");
}
