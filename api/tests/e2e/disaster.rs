//! All servers' disks are lost: the drill with a live agent and its containers, and `reckon up` on a restored directory.

use std::fs;
use std::path::Path;
use std::process::Output;

use serde_json::{Value, json};

use crate::harness::cluster::{Cluster, Options, said_by};
use crate::harness::process::Process;
use crate::harness::{image, wait};
use crate::pods::{Asking, running};

const SERVERS: [&str; 3] = ["server-1", "server-2", "server-3"];

/// A web server that is bound to the agent's node.
fn start_pod(cluster: &Cluster, name: &str, finalizers: &[&str]) -> Value {
    let container = json!({
        "name": "web", "image": image::reference("v1"), "command": ["httpd", "-f", "-p", "8080", "-h", "/www"],
    });
    let pod = json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "finalizers": finalizers},
        "spec": {"nodeName": "agent-1", "terminationGracePeriodSeconds": 1, "containers": [container]},
    });
    cluster.apply(&pod.to_string());
    wait_until_it_answers(cluster, name)
}

fn ask(pod: &Value) -> Result<String, String> {
    image::version_at(pod["status"]["podIP"].as_str().ok_or("no address")?)
}

fn wait_until_it_answers(cluster: &Cluster, name: &str) -> Value {
    wait::until("the pod to answer", 60, || {
        let pod = cluster.kubectl_json(&["get", "pod", name]);
        ask(&pod).map(|_| pod)
    })
}

fn wait_until_stopped(pod: &Value) {
    wait::until("the pod to stop", 60, || ask(pod).map_or(Ok(()), Err));
}

fn assert_refused(output: &Output, part: &str) {
    let said = said_by(output);
    assert!(!output.status.success() && said.contains(part), "{said}");
}

fn text(path: &Path) -> String {
    path.display().to_string()
}

fn take_recovery_key(cluster: &Cluster, to: &str) {
    let asks_for_it = |expected: bool| {
        wait::until("the status to follow the key's file", 30, || {
            let said = said_by(&cluster.reckon(&["status"]));
            let is_asking = said.contains("the recovery key is still in");
            (is_asking == expected).then_some(()).ok_or(said)
        });
    };
    asks_for_it(true);
    fs::copy(cluster.path("pki/recovery.key"), to).unwrap();
    fs::remove_file(cluster.path("pki/recovery.key")).unwrap();
    asks_for_it(false);
    let logs = cluster.said() + &fs::read_to_string(cluster.path("server-1.log")).unwrap();
    assert!(!logs.contains("AGE-SECRET-KEY"));
}

fn wait_until_recoverable(cluster: &Cluster) {
    let now = cluster.api(1).get("/reckon/v1/revision").body["revision"]
        .as_u64()
        .unwrap();
    wait::until("the archive to catch up", 60, || {
        let recovery = cluster.status()["recovery"].take();
        (recovery["revision"].as_u64() >= Some(now))
            .then_some(())
            .ok_or(recovery)
    });
    assert!(said_by(&cluster.reckon(&["status"])).contains("is recoverable up to 20"));
}

/// Runs the start commands that a recovery has printed, and the last server's configuration file.
fn start_servers(restored: &Value, data_dir: &Path) -> [Process; 3] {
    [0, 1, 2].map(|index| {
        let server = &restored["servers"][index];
        let command = match index {
            2 => format!("reckon server --config {}", server["configFile"]),
            _ => server["command"].as_str().unwrap().to_owned(),
        };
        let process =
            Process::from_shell(&command, data_dir.with_extension(format!("{index}.log")));
        wait::until("the server token", 60, || {
            fs::metadata(data_dir.join("server-token")).map_err(|_| process.log())
        });
        process
    })
}

#[test]
#[ignore = "system"]
fn agent_keeps_its_containers_after_all_servers_are_lost() {
    let place = tempfile::tempdir().unwrap();
    let url = format!("file://{}", text(&place.path().join("backups")));
    let (key, policy) = (
        text(&place.path().join("key")),
        text(&place.path().join("policy")),
    );
    fs::write(
        &policy,
        "{apiVersion: audit.k8s.io/v1, kind: Policy, rules: [{level: None}]}",
    )
    .unwrap();
    let mut cluster = Cluster::prepare(Options {
        agents: 1,
        simulated_nodes: 0,
        flags: &[
            "--no-restart",
            "--archive",
            &url,
            "--tls-san",
            "api.example.com",
            "--audit-policy-file",
            &policy,
            "--audit-log-path",
            "-",
        ],
    });
    image::provide(&cluster, "v1");
    cluster.up();
    take_recovery_key(&cluster, &key);
    cluster.kubectl(&["create", "secret", "generic", "db", "--from-literal=k=1"]);
    cluster.apply(&image::deployment(2, "v1", ""));
    let deleted = start_pod(&cluster, "deleted", &["example.com/hold"]);
    cluster.kubectl(&["rollout", "status", "deployment/web", "--timeout=120s"]);
    cluster.kubectl(&["label", "node", "agent-1", "disk=ssd"]);
    cluster.kubectl(&["taint", "node", "agent-1", "gpu=yes:NoSchedule"]);
    cluster.kubectl(&["cordon", "agent-1"]);
    let node = cluster.kubectl_json(&["get", "node", "agent-1"]);
    let (before, agent) = (running(&cluster), cluster.pid("agent-1"));
    let asking = Asking::start(&before);
    wait_until_recoverable(&cluster);
    let (backups, unmounted) = (place.path().join("backups"), place.path().join("unmounted"));
    fs::rename(&backups, &unmounted).unwrap();

    // None of this is in the backup.
    cluster.kubectl(&["delete", "pod", "deleted", "--wait=false"]);
    let maps = (0..200).map(
        |n| json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": format!("m{n}")}}),
    );
    cluster.apply(
        &json!({"apiVersion": "v1", "kind": "List", "items": maps.collect::<Value>()}).to_string(),
    );
    let later = start_pod(&cluster, "later", &[]);
    wait_until_stopped(&deleted);

    cluster.kill_9(&SERVERS);
    for server in SERVERS {
        wait::until("the server to exit", 30, || {
            cluster.pid(server).map_or(Ok(()), Err)
        });
        fs::remove_dir_all(cluster.path(server)).unwrap();
    }
    // The agent shares this directory.
    for file in fs::read_dir(cluster.path("pki")).unwrap().flatten() {
        if !["ca.crt", "agent-1.crt", "agent-1.key"]
            .iter()
            .any(|it| file.file_name() == **it)
        {
            fs::remove_file(file.path()).unwrap();
        }
    }
    fs::remove_file(&policy).unwrap();
    // A write that was under way may have created the directory again.
    let _ = fs::remove_dir_all(&backups);
    fs::rename(&unmounted, &backups).unwrap();

    let data_dir = place.path().join("new");
    let recover = ["recover", "--backup", &url, "--data-dir", &text(&data_dir)];
    assert_refused(&cluster.reckon(&recover), "--recovery-key-file");
    let restored = cluster.reckon_json(
        &[
            &recover[..],
            &["--recovery-key-file", &key, "--revision-gap", "1"],
        ]
        .concat(),
    );
    // The servers inherit these.
    for flag in ["--archive", "--audit-"] {
        assert!(
            !restored["servers"].to_string().contains(flag),
            "{restored}"
        );
    }
    let seen: u64 = later["metadata"]["resourceVersion"]
        .as_str()
        .unwrap()
        .parse()
        .unwrap();
    let begins = restored["revision"].as_u64().unwrap();
    assert!(
        begins + 100 < seen,
        "the agent must be ahead of the new cluster: {seen}, {restored}"
    );
    let _servers = start_servers(&restored, &data_dir);
    // From here on, with the old kubeconfig.
    (1..=3).for_each(|server| cluster.wait_until_serving(server));
    let named = "--tls-server-name=api.example.com";
    let settings = cluster.kubectl_json(&["get", "clustersettings", "cluster", named]);
    let rules = &settings["spec"]["auditPolicy"]["rules"];
    assert_eq!(*rules, json!([{"level": "None"}]), "{settings}");

    wait_until_stopped(&later);
    assert_refused(
        &cluster.kubectl_with(&["get", "pod", "later"], ""),
        "not found",
    );
    let revived = wait_until_it_answers(&cluster, "deleted");
    assert_eq!(revived["metadata"]["uid"], deleted["metadata"]["uid"]);
    cluster.kubectl(&["rollout", "status", "deployment/web", "--timeout=60s"]);
    assert_eq!((running(&cluster), cluster.pid("agent-1")), (before, agent));
    assert_eq!(
        cluster
            .kubectl(&["logs", "deployment/web"])
            .matches("started")
            .count(),
        1
    );
    asking.finish_without_a_failure();
    assert_eq!(
        cluster.kubectl_json(&["get", "secret", "db"])["data"]["k"],
        "MQ=="
    );

    // The same key opens the new cluster's archive, which is now the default.
    wait_until_recoverable(&cluster);
    let verified = cluster.reckon_json(&[
        "backup",
        "verify",
        "--backup",
        &url,
        "--recovery-key-file",
        &key,
    ]);
    assert_eq!(
        (&verified["cluster"], &verified["recoverable"]),
        (&restored["cluster"], &json!(true))
    );
    assert!(!data_dir.join("pki/recovery.key").exists());

    let kept = cluster.kubectl_json(&["get", "node", "agent-1"]);
    for field in [
        "/metadata/uid",
        "/metadata/labels/disk",
        "/spec/unschedulable",
        "/spec/podCIDR",
        "/spec/taints/0/key",
    ] {
        assert!(node.pointer(field).is_some(), "{field}: {node}");
        assert_eq!(kept.pointer(field), node.pointer(field), "{field}");
    }
    cluster.stop();
}

#[test]
#[ignore = "system"]
fn a_replaced_recovery_key_follows_a_new_ca_and_a_recovery_from_disk() {
    let place = tempfile::tempdir().unwrap();
    let [old, new, backups, recovered] =
        ["old", "new", "backups", "recovered"].map(|name| text(&place.path().join(name)));
    let url = &format!("file://{backups}");
    let options = || Options {
        agents: 0,
        simulated_nodes: 0,
        flags: &["--servers", "1"],
    };
    let mut cluster = Cluster::start(options());
    take_recovery_key(&cluster, &old);
    cluster.kubectl(&["create", "secret", "generic", "db", "--from-literal=k=1"]);
    cluster.reckon_json(&["backup", "create", "--to", url]);
    assert_refused(
        &cluster.reckon(&["recovery-key", "create", &new]),
        "already has a recovery key",
    );
    assert_refused(
        &cluster.reckon(&["recovery-key", "replace", &old]),
        "File exists",
    );
    cluster.reckon_json(&["recovery-key", "replace", &new]);
    cluster.stop();

    cluster.reckon_json(&[
        "server",
        "--recover-from-disk",
        "--data-dir",
        &text(&cluster.path("server-1")),
    ]);
    // `reckon up` then creates another CA.
    for file in ["pki/ca.crt", "pki/ca.key"] {
        fs::remove_file(cluster.path(file)).unwrap();
    }
    cluster.up();
    let made = cluster.reckon_json(&["backup", "create", "--to", url]);
    let verify = |key: &str| {
        cluster.reckon(&[
            "backup",
            "verify",
            "--backup",
            url,
            "--recovery-key-file",
            key,
        ])
    };
    assert_refused(&verify(&old), "wrong recovery key");
    assert_refused(
        &verify(&text(&cluster.kubeconfig())),
        "is not a recovery key",
    );
    let from = ["--backup", url, "--recovery-key-file", &new];
    let restored = cluster.reckon_json(
        &[
            &["recover", "--without-nodes", "--data-dir", &recovered][..],
            &from,
        ]
        .concat(),
    );
    assert_eq!(restored["before"], made["cluster"]);
    for file in ["pki/ca.crt", "pki/ca.key", "pki/secrets.key"] {
        let found = fs::read(Path::new(&recovered).join(file)).unwrap();
        assert!(found == fs::read(cluster.path(file)).unwrap(), "{file}");
    }
    cluster.stop();
    drop(cluster);

    let other = Cluster::start(options());
    other.reckon_json(&[&["restore", "-n", "default", "secret/db"][..], &from].concat());
    assert_eq!(
        other.kubectl_json(&["get", "secret", "db"])["data"]["k"],
        "MQ=="
    );
}

#[test]
#[ignore = "system"]
fn up_starts_the_restored_cluster_with_the_ca_from_the_backup() {
    let place = tempfile::tempdir().unwrap();
    let url = format!("file://{}", text(&place.path().join("backups")));
    let file = |name: &str, content: &str| {
        fs::write(place.path().join(name), content).unwrap();
        text(&place.path().join(name))
    };
    let (right, wrong, empty) = (
        file("right", "secret\n"),
        file("wrong", "other"),
        file("empty", "\n"),
    );
    let mut cluster = Cluster::start(Options {
        agents: 0,
        simulated_nodes: 0,
        flags: &["--servers", "1"],
    });
    cluster.kubectl(&["create", "configmap", "kept"]);
    let old_kubeconfig = file(
        "kubeconfig",
        &fs::read_to_string(cluster.kubeconfig()).unwrap(),
    );
    let create = ["backup", "create", "--to", &url, "--include-ca"];
    assert_refused(&cluster.reckon(&create), "needs a passphrase");
    assert_refused(
        &cluster.reckon(&[&create[..], &["--passphrase-file", &empty]].concat()),
        "is empty",
    );
    cluster.reckon_json(&[&create[..], &["--passphrase-file", &right]].concat());
    cluster.stop();

    let root = cluster.path("");
    for (data_dir, servers) in [(root.clone(), "3"), (root.join("server-1"), "1")] {
        fs::remove_dir_all(&root).unwrap();
        let restore = [
            "recover",
            "--without-nodes",
            "--backup",
            &url,
            "--data-dir",
            &text(&data_dir),
            "--passphrase-file",
        ];
        assert_refused(
            &cluster.reckon(&[&restore[..], &[&wrong]].concat()),
            "the passphrase is wrong",
        );
        let dry_run = [&restore[..], &[&right, "--dry-run"]].concat();
        let planned = cluster.reckon_json(&dry_run);
        assert!(!root.exists(), "nothing was written");
        let restored = cluster.reckon_json(&[&restore[..], &[&right]].concat());
        for field in ["at", "objects", "includesCa"] {
            assert_eq!(planned[field], restored[field], "{planned} {restored}");
        }
        assert!(
            planned["resources"]["configmaps"].as_u64() >= Some(1),
            "{planned}"
        );
        assert_refused(&cluster.reckon(&dry_run), "or an earlier restore");

        cluster.set("--servers", servers);
        cluster.up();
        let status = cluster.api(1).get("/reckon/v1/status").body;
        assert_eq!(status["cluster"], restored["cluster"]);
        assert_eq!(
            cluster.status()["members"]
                .as_array()
                .unwrap()
                .len()
                .to_string(),
            servers
        );
        cluster.kubectl(&["--kubeconfig", &old_kubeconfig, "get", "configmap", "kept"]);
        cluster.stop();
    }
}
