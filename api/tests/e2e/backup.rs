//! Backups as an operator makes them, and clusters made from them: as of a moment, with the whole history, and without Nodes and owned pods.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use http::Method;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Value, json};

use crate::harness::cluster::{Cluster, Options, reckon, said_by};
use crate::harness::wait;

mod long_memory;
mod s3;

const OBJECTS: &str = r#"
apiVersion: v1
kind: Namespace
metadata: {name: shop}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: a, namespace: shop}
data: {colour: red}
---
apiVersion: v1
kind: Secret
metadata: {name: s, namespace: shop}
stringData: {word: hush}
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: shop}
spec: {selector: {app: web}, ports: [{port: 80}]}
---
apiVersion: v1
kind: Pod
metadata: {name: bare, namespace: shop}
spec: {containers: [{name: c, image: none}]}
---
apiVersion: coordination.k8s.io/v1
kind: Lease
metadata: {name: held, namespace: shop}
spec: {holderIdentity: somebody, leaseDurationSeconds: 3600}
---
apiVersion: v1
kind: Event
metadata: {name: told, namespace: shop}
involvedObject: {kind: Pod, namespace: shop, name: bare}
reason: Told
message: by the test
type: Normal
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: shop}
spec:
  replicas: 2
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: c, image: none}]}
"#;

#[test]
#[ignore = "system"]
fn a_cluster_as_of_a_moment() {
    let place = tempfile::tempdir().unwrap();
    let url = format!("file://{}", place.path().join("backups").display());
    let mut cluster = Cluster::start(Options {
        agents: 0,
        simulated_nodes: 2,
        flags: &["--servers", "3"],
    });
    cluster.apply(OBJECTS);
    runs(&cluster);
    let get = |cluster: &Cluster, arguments: &[&str]| {
        cluster.kubectl_json(&[&["-n", "shop", "get"][..], arguments].concat())
    };
    let then = ["pod/bare", "service/web", "configmap/a", "deployment/web"];
    let then = then.map(|object| get(&cluster, &[object]));
    let observed = observed(&cluster);
    for kind in OBSERVED {
        let some = observed.iter().any(|one| one.starts_with(kind));
        assert!(some, "no {kind} in {observed:?}");
    }
    let id = |cluster: &Cluster| cluster.api(1).get("/reckon/v1/status").body["cluster"].clone();
    let old = id(&cluster);
    let moment = cluster.wait_until_level()["members"][0]["revision"].clone();

    let first = cluster.reckon_json(&["backup", "create", "--to", &url]);
    assert!(first["files"].as_u64() > Some(0), "{first}");
    cluster.kubectl(&[
        "-n",
        "shop",
        "patch",
        "configmap",
        "a",
        "-p",
        r#"{"data":{"colour":"blue"}}"#,
    ]);
    cluster.kubectl(&["-n", "shop", "delete", "secret", "s"]);
    cluster.kubectl(&["-n", "shop", "delete", "deployment", "web"]);
    cluster.kubectl(&["-n", "shop", "create", "configmap", "later"]);
    let second = cluster.reckon_json(&["backup", "create", "--to", &url]);
    assert!(
        second["files"].as_u64() > Some(0) && second["bytes"].as_u64() < first["bytes"].as_u64(),
        "only what is new: {first} then {second}"
    );
    let last = second["revision"].as_u64().unwrap();
    let listed = cluster.reckon_json(&["backup", "list", "--backup", &url]);
    assert_eq!(
        (&listed["items"][0]["last"], &listed["items"][0]["first"]),
        (&json!(last), &json!(1)),
        "{listed}"
    );
    let verified = cluster.reckon_json(&["backup", "verify", "--backup", &url]);
    assert_eq!(verified["digest"], second["digest"]);
    verifying_breaks_off(&url, place.path());
    damaged_files_are_named(&cluster, place.path(), &listed);
    cluster.kubectl(&["-n", "shop", "create", "configmap", "missed"]);
    let missed = version(&get(&cluster, &["configmap/missed"]));
    assert!(missed > last, "it is in no backup");

    cluster.stop();
    let directory = cluster.path("server-1");
    // Only the key of the Secrets was kept. A restore finds it in pki/ beside the data directory.
    let key = fs::read(cluster.path("pki/secrets.key")).unwrap();
    fs::remove_dir_all(cluster.path("")).unwrap();
    fs::create_dir_all(cluster.path("pki")).unwrap();
    fs::write(cluster.path("pki/secrets.key"), key).unwrap();
    let directory = directory.to_string_lossy().into_owned();
    let at = moment.to_string();
    let restore = |more: &[&str]| {
        let arguments = [
            "recover",
            "--without-nodes",
            "--backup",
            &url,
            "--data-dir",
            &directory,
        ];
        cluster.reckon(&[&arguments[..], more].concat())
    };
    for (more, part) in [
        (&["--at", "99999999"][..], "the archive ends at revision"),
        (&["--at", "noon"], "is not a revision or a time"),
        (&["--at", "2026-01-31 12:00"], "has no UTC offset"),
    ] {
        let output = restore(more);
        let said = said_by(&output);
        assert!(!output.status.success() && said.contains(part), "{said}");
        assert!(!Path::new(&directory).exists(), "nothing was made");
    }
    breaks_off(&url, Path::new(&directory));
    let output = restore(&["--at", &at, "-o", "json"]);
    assert!(output.status.success(), "{}", said_by(&output));
    let made: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(
        (&made["at"], &made["beforeRevision"], &made["gap"]),
        (&moment, &json!(last), &json!(1_000_000))
    );
    assert_eq!(
        (&made["before"], &made["beforeDigest"]),
        (&old, &second["digest"])
    );
    let again = restore(&["--at", &at]);
    assert!(!again.status.success(), "{}", said_by(&again));
    assert!(
        said_by(&again).contains("or an earlier restore"),
        "{}",
        said_by(&again)
    );

    // Before any agent comes.
    cluster.set("--servers", "1");
    cluster.set("--simulated-nodes", "0");
    cluster.up();
    assert_eq!(id(&cluster), made["cluster"]);
    assert_ne!(id(&cluster), old);
    only_nodes_and_owned_pods_are_gone(&cluster, &observed);
    let slices = [&moment, &made["revision"]].map(|revision| {
        let list = cluster.api(1).get(&format!(
            "/at/{revision}/apis/discovery.k8s.io/v1/endpointslices"
        ));
        let items = list.body["items"].as_array().unwrap().iter();
        Vec::from_iter(items.map(|slice| json!([slice["metadata"]["uid"], slice["endpoints"]])))
    });
    assert_eq!(slices[0], slices[1]);
    cluster.stop();
    cluster.set("--simulated-nodes", "2");
    cluster.up();
    runs(&cluster);
    let [bare, service, map, deployment] = &then;
    let of = |object: &Value, field: &str| object["metadata"][field].clone();
    let now = get(&cluster, &["configmap/a"]);
    assert_eq!(
        (&now["data"], of(&now, "uid")),
        (&map["data"], of(map, "uid"))
    );
    let is_at = version(&now);
    assert!(is_at > missed && is_at > last + 1_000_000, "{is_at}");
    // Whoever saw what is lost lists anew.
    let maps = "/api/v1/namespaces/shop/configmaps";
    let watch = format!("{maps}?watch=1&timeoutSeconds=1&resourceVersion={missed}");
    let seen = cluster.api(1).get(&watch);
    assert!(seen.body.to_string().contains("Expired"), "{seen:?}");
    let now = get(&cluster, &["pod/bare"]);
    assert_eq!(of(&now, "uid"), of(bare, "uid"));
    let now = get(&cluster, &["service/web"]);
    assert_eq!(now["spec"]["clusterIP"], service["spec"]["clusterIP"]);
    let now = get(&cluster, &["deployment/web"]);
    for field in ["uid", "creationTimestamp"] {
        assert_eq!(
            of(&now, field),
            of(deployment, field),
            "although it was deleted"
        );
    }
    assert_eq!(now["spec"], deployment["spec"]);
    cluster.kubectl(&["-n", "shop", "get", "secret", "s"]);
    let gone = cluster.kubectl_with(&["-n", "shop", "get", "configmap", "later"], "");
    assert!(said_by(&gone).contains("not found"), "{}", said_by(&gone));

    // Its history goes back into the old one's, says what was done, and can be read.
    let history = cluster.reckon_json(&["history", "configmap/a", "-n", "shop"]);
    let history = history.to_string();
    for part in ["red", "blue", "Restore"] {
        assert!(history.contains(part), "{part} is not in {history}");
    }
    let past = cluster
        .api(1)
        .get(&format!("/at/{last}/api/v1/namespaces/shop/configmaps/a"));
    assert_eq!(past.body["data"]["colour"], "blue", "{past:?}");
    cluster.reckon_json(&["verify"]);

    // It is a cluster like any other: it comes back, and it grows.
    cluster.stop();
    cluster.set("--servers", "3");
    cluster.up();
    cluster.wait_until_level();
    assert_eq!(get(&cluster, &["configmap/a"])["data"]["colour"], "red");
    its_backup_lies_beside(&cluster, &url, &old, &second);
    cluster.stop();
}

fn version(object: &Value) -> u64 {
    let version = object["metadata"]["resourceVersion"].as_str();
    version.unwrap().parse().unwrap()
}

/// Ctrl-C, as soon as it has begun.
fn interrupted(command: &mut Command, has_begun: impl Fn() -> bool) -> Output {
    let mut child = command
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    while !has_begun() {
        if child.try_wait().unwrap().is_some() {
            return child.wait_with_output().unwrap();
        }
        std::thread::sleep(Duration::from_millis(1));
    }
    kill(Pid::from_raw(child.id() as i32), Signal::SIGINT).unwrap();
    child.wait_with_output().unwrap()
}

/// What it had loaded, Secrets too, is nowhere any more.
fn verifying_breaks_off(url: &str, place: &Path) {
    let temporary = place.join("temporary");
    fs::create_dir(&temporary).unwrap();
    let there = || fs::read_dir(&temporary).unwrap().map(Result::unwrap);
    let loads = || there().any(|folder| folder.path().join("stretch-1").exists());
    let verify = || {
        let mut command = Command::new(reckon());
        command.args(["backup", "verify", "--backup", url]);
        interrupted(command.env("TMPDIR", &temporary), loads)
    };
    let mut output = verify();
    while output.status.success() {
        // It was done already.
        output = verify();
    }
    let said = said_by(&output);
    assert_eq!(output.status.code(), Some(130), "{said}");
    assert!(
        said.contains("Interrupted: the backup was only partly verified"),
        "{said}"
    );
    let left: Vec<_> = there().map(|folder| folder.path()).collect();
    assert!(left.is_empty(), "{left:?}");
}

/// Ctrl-C, as soon as there is something in the directory.
fn breaks_off(url: &str, directory: &Path) {
    let restore = || {
        let mut command = Command::new(reckon());
        command.args(["recover", "--without-nodes", "--backup", url, "--data-dir"]);
        command.arg(directory);
        interrupted(&mut command, || directory.join("restored").exists())
    };
    let mut output = restore();
    while output.status.success() {
        // It was done already.
        fs::remove_dir_all(directory).unwrap();
        output = restore();
    }
    let said = said_by(&output);
    assert_eq!(output.status.code(), Some(130), "{said}");
    assert!(
        said.contains("Interrupted: no cluster was created"),
        "{said}"
    );
    fs::remove_dir_all(directory).unwrap();
}

/// Under the same URL, where each is taken for what it is.
fn its_backup_lies_beside(cluster: &Cluster, url: &str, old: &Value, of_old: &Value) {
    let made = cluster.reckon_json(&["backup", "create", "--to", url]);
    assert_ne!(made["cluster"], *old);
    let both = [old, &made["cluster"]].map(|id| id.as_str().unwrap());
    let listed = cluster.reckon_json(&["backup", "list", "--backup", url]);
    let items = listed["items"].as_array().unwrap().iter();
    let there: BTreeSet<_> = items
        .map(|item| item["cluster"].as_str().unwrap())
        .collect();
    assert_eq!(there, BTreeSet::from(both), "{listed}");

    let planned =
        cluster.reckon_json(&["recover", "--without-nodes", "--backup", url, "--dry-run"]);
    assert_eq!(
        planned["before"], made["cluster"],
        "the descendant is the default"
    );
    let verify = ["backup", "verify", "--backup", url, "--cluster", both[0]];
    assert_eq!(cluster.reckon_json(&verify)["digest"], of_old["digest"]);
}

/// By cron, where nobody else looks after the files: each backup asks for every one of them.
#[test]
#[ignore = "system"]
fn made_often_it_has_few_files() {
    let place = tempfile::tempdir().unwrap();
    let url = format!("file://{}", place.path().join("backups").display());
    let mut cluster = Cluster::start(Options {
        agents: 0,
        simulated_nodes: 0,
        flags: &["--servers", "1"],
    });
    let (mut written, mut last) = (0, Value::Null);
    for number in 0..30 {
        cluster.kubectl(&["create", "configmap", &format!("m{number}")]);
        last = cluster.reckon_json(&["backup", "create", "--to", &url]);
        written += last["files"].as_u64().unwrap();
    }
    let listed = cluster.reckon_json(&["backup", "list", "--backup", &url]);
    let there = listed["items"][0]["files"].as_u64().unwrap();
    assert!(there + 7 <= written, "{there} of {written}: {listed}");
    let verified = cluster.reckon_json(&["backup", "verify", "--backup", &url]);
    assert_eq!(verified["digest"], last["digest"], "{verified}");
    cluster.stop();
}

/// Archiving was broken off for longer than history is kept.
#[test]
#[ignore = "system"]
fn a_moment_from_before_a_gap() {
    const MAP: &str = "/api/v1/namespaces/default/configmaps/a";
    let place = tempfile::tempdir().unwrap();
    let url = format!("file://{}", place.path().join("backups").display());
    let mut cluster = Cluster::start(Options {
        agents: 0,
        simulated_nodes: 0,
        flags: &["--servers", "1", "--history-retention", "100revisions"],
    });
    cluster.kubectl(&["create", "configmap", "a", "--from-literal=n=before"]);
    let first = cluster.reckon_json(&["backup", "create", "--to", &url]);
    let before = first["revision"].as_u64().unwrap();
    // A minute long history would wait for a backup that may go on; only its leader knows of it.
    cluster.stop();
    cluster.up();
    for n in 0..300 {
        let patch = json!({"data": {"n": n.to_string()}}).to_string();
        let patched = cluster.api(1).send(
            Method::PATCH,
            MAP,
            "application/merge-patch+json",
            patch.into_bytes(),
            10,
        );
        assert_eq!(patched.unwrap().code, 200);
    }
    wait::until("the horizon to pass what was archived", 60, || {
        let status = cluster.status();
        match status["members"][0]["horizon"].as_u64() {
            Some(horizon) if horizon > before + 50 => Ok(()),
            _ => Err(status),
        }
    });
    let second = cluster.reckon_json(&["backup", "create", "--to", &url]);
    let last = second["revision"].as_u64().unwrap();
    let listed = cluster.reckon_json(&["backup", "list", "--backup", &url]);
    let items = listed["items"].as_array().unwrap();
    let ends: Vec<&Value> = items.iter().map(|item| &item["last"]).collect();
    assert_eq!(ends, [&json!(before), &json!(last)], "{listed}");
    assert_eq!(listed["gaps"][0]["first"], json!(before + 1), "{listed}");
    let said = said_by(&cluster.reckon(&["backup", "list", "--backup", &url]));
    assert!(said.contains("are missing.\n"), "{said}");
    let verified = cluster.reckon_json(&["backup", "verify", "--backup", &url]);
    assert_eq!(verified["ok"], json!(true), "{verified}");
    assert_eq!(verified["digest"], second["digest"], "{verified}");
    let digests = verified["stretches"].as_array().unwrap();
    assert_eq!(digests[0]["digest"], first["digest"], "{verified}");

    cluster.stop();
    let directory = cluster.path("server-1");
    fs::remove_dir_all(cluster.path("")).unwrap();
    let directory = directory.to_string_lossy().into_owned();
    let restore = |at: u64| {
        let at = at.to_string();
        let arguments = [
            "recover",
            "--without-nodes",
            "--backup",
            &url,
            "--data-dir",
            &directory,
        ];
        cluster.reckon(&[&arguments[..], &["--at", &at]].concat())
    };
    let output = restore(before + 1);
    let said = said_by(&output);
    let can = format!("Restorable ranges: revisions 1 to {before} (");
    assert!(!output.status.success() && said.contains(&can), "{said}");
    let output = restore(before);
    let said = said_by(&output);
    assert!(output.status.success(), "{said}");
    assert!(
        said.contains(&format!("; the backup ends at revision {last}")),
        "{said}"
    );
    cluster.up();
    let map = cluster.kubectl_json(&["get", "configmap", "a"]);
    assert_eq!(map["data"]["n"], "before");
    cluster.kubectl(&["create", "configmap", "b"]);
    let version = version(&cluster.kubectl_json(&["get", "configmap", "b"]));
    assert!(version > last + 1_000_000, "{version} of {last}");
    cluster.reckon_json(&["verify"]);
    cluster.stop();
}

/// What nodes and controllers make of a desired state, pods that somebody made himself included: their kinds.
const OBSERVED: [&str; 5] = ["nodes", "leases", "events", "endpointslices", "pods"];

/// `pods UID` of each.
fn observed(cluster: &Cluster) -> BTreeSet<String> {
    let of_kind = |kind: &&str| {
        let list = cluster.kubectl_json(&["get", kind, "--all-namespaces"]);
        let items = list["items"].as_array().unwrap().clone();
        let kind = kind.to_string();
        items
            .into_iter()
            .map(move |item| format!("{kind} {}", item["metadata"]["uid"].as_str().unwrap()))
    };
    OBSERVED.iter().flat_map(of_kind).collect()
}

/// No node is there yet: every pod is pending, and the Deployment's are new.
fn only_nodes_and_owned_pods_are_gone(cluster: &Cluster, before: &BTreeSet<String>) {
    let now = wait::until("the deployment's pods", 30, || {
        let pods = cluster.kubectl_json(&["-n", "shop", "get", "pods"]);
        let web = cluster.kubectl_json(&["-n", "shop", "get", "deployment", "web"]);
        match (
            pods["items"].as_array().unwrap().len(),
            web["status"]["readyReplicas"].as_u64(),
        ) {
            (3, None | Some(0)) => Ok(observed(cluster)),
            _ => Err(pods),
        }
    });
    let gone = before
        .difference(&now)
        // Their controller replaces the slices that have become empty.
        .filter(|one| !one.starts_with("endpointslices"))
        .map(|one| one.split(' ').next().unwrap());
    assert_eq!(Vec::from_iter(gone), ["nodes", "nodes", "pods", "pods"]);
    assert!(!now.iter().any(|one| one.starts_with("nodes")), "{now:?}");
    let pods = cluster.kubectl_json(&["-n", "shop", "get", "pods"]);
    for pod in pods["items"].as_array().unwrap() {
        assert_eq!(pod["spec"]["nodeName"], Value::Null, "{pod}");
        assert_eq!(pod["status"]["phase"], "Pending", "{pod}");
        for field in [
            "podIP",
            "podIPs",
            "hostIP",
            "startTime",
            "containerStatuses",
        ] {
            assert_eq!(pod["status"][field], Value::Null, "{pod}");
        }
    }
    let web = cluster.kubectl_json(&["-n", "shop", "get", "deployment", "web"]);
    for field in ["readyReplicas", "availableReplicas"] {
        assert!(
            web["status"][field].as_u64().unwrap_or_default() == 0,
            "{web}"
        );
    }
    let slices = cluster.kubectl_json(&["-n", "shop", "get", "endpointslices"]);
    for slice in slices["items"].as_array().unwrap() {
        let endpoints = slice["endpoints"].as_array().map_or(0, Vec::len);
        assert_eq!(endpoints, 0, "{slice}");
    }
}

/// The nodes are there, and the pods run.
fn runs(cluster: &Cluster) {
    cluster.kubectl(&[
        "-n",
        "shop",
        "rollout",
        "status",
        "deployment/web",
        "--timeout=60s",
    ]);
    cluster.kubectl(&[
        "-n",
        "shop",
        "wait",
        "pod/bare",
        "--for=condition=Ready",
        "--timeout=60s",
    ]);
    let pods = cluster.kubectl_json(&["-n", "shop", "get", "pods", "-l", "app=web"]);
    let pods = pods["items"].as_array().unwrap();
    let nodes = cluster.kubectl(&["get", "nodes", "-o", "name"]);
    for pod in pods {
        let node = pod["spec"]["nodeName"].as_str().unwrap_or_default();
        assert!(
            nodes.contains(node) && !node.is_empty(),
            "{pod} is on none of {nodes}"
        );
    }
}

/// One bit of one file, and the file is named; nothing is loaded.
fn damaged_files_are_named(cluster: &Cluster, place: &Path, listed: &Value) {
    let damaged = place.join("damaged");
    let id = listed["items"][0]["cluster"].as_str().unwrap();
    let events = damaged.join(id).join("events");
    fs::create_dir_all(&events).unwrap();
    let mut files: Vec<PathBuf> = Vec::new();
    for file in fs::read_dir(place.join("backups").join(id).join("events")).unwrap() {
        let file = file.unwrap();
        fs::copy(file.path(), events.join(file.file_name())).unwrap();
        files.push(events.join(file.file_name()));
    }
    files.sort();
    let mut content = fs::read(&files[0]).unwrap();
    let middle = content.len() / 2;
    content[middle] ^= 1;
    fs::write(&files[0], content).unwrap();
    let url = format!("file://{}", damaged.display());
    let output = cluster.reckon(&["backup", "verify", "--backup", &url]);
    let (said, name) = (
        said_by(&output),
        files[0].file_name().unwrap().to_string_lossy(),
    );
    assert!(
        !output.status.success() && said.contains(&*name) && said.contains("checksum"),
        "{said}"
    );
    fs::remove_file(&files[0]).unwrap();
    let said = said_by(&cluster.reckon(&["backup", "verify", "--backup", &url]));
    assert!(said.contains("are missing before it"), "{said}");
}
