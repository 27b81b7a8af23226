//! `reckon restore` on a living cluster, as an operator types it: shown, done, seen by those who watch, and undone.

mod confirmation;
mod lost_answer;
mod mistakes;
mod revoked;
mod terminal;

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Output, Stdio};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use http::Method;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::json;

use crate::harness::cluster::{Cluster, reckon, said_by};
use crate::harness::wait;

/// ConfigMaps that a long restore takes back, in six events.
const MANY: usize = 5_000;
const WRITERS: usize = 10;

/// `kubectl get --watch`, and each version of the object that it has shown: its colour and its resourceVersion.
struct Watching {
    kubectl: Child,
    seen: Arc<Mutex<Vec<(String, u64)>>>,
}

impl Watching {
    fn start(cluster: &Cluster) -> Self {
        let shows = r#"jsonpath={.data.colour} {.metadata.resourceVersion}{"\n"}"#;
        let mut kubectl = cluster
            .kubectl_command(&["get", "configmap", "a", "--watch", "-o", shows])
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let seen = Arc::<Mutex<Vec<_>>>::default();
        let lines = BufReader::new(kubectl.stdout.take().unwrap()).lines();
        let shown = seen.clone();
        std::thread::spawn(move || {
            for line in lines.map_while(Result::ok) {
                let (colour, version) = line.split_once(' ').unwrap();
                let version = version.parse().unwrap();
                shown.lock().unwrap().push((colour.to_owned(), version));
            }
        });
        Self { kubectl, seen }
    }

    fn has_seen(&self, count: usize) -> Vec<(String, u64)> {
        wait::until("the watch to see that", 30, || {
            let seen = self.seen.lock().unwrap().clone();
            if seen.len() >= count {
                Ok(seen)
            } else {
                Err(seen)
            }
        })
    }
}

impl Drop for Watching {
    fn drop(&mut self) {
        drop(self.kubectl.kill());
        drop(self.kubectl.wait());
    }
}

#[test]
#[ignore = "system"]
fn one_object_back_and_forth() {
    let mut cluster = Cluster::three_servers();
    cluster.kubectl(&["create", "configmap", "a", "--from-literal=colour=red"]);
    let version = |cluster: &Cluster| {
        let path = "jsonpath={.metadata.resourceVersion}";
        cluster.kubectl(&["get", "configmap", "a", "-o", path])
    };
    let colour = |cluster: &Cluster| {
        cluster.kubectl(&["get", "configmap", "a", "-o", "jsonpath={.data.colour}"])
    };
    let red = version(&cluster);
    let patch = r#"{"data":{"colour":"blue"}}"#;
    cluster.kubectl(&["patch", "configmap", "a", "--type=merge", "-p", patch]);
    let blue = version(&cluster);

    let says = |arguments: &[&str], part: &str| {
        let output = cluster.reckon(arguments);
        let said = said_by(&output);
        assert!(output.status.success() && said.contains(part), "{said}");
    };
    says(
        &["restore", "configmap/a", "--at", &red, "--dry-run"],
        "configmaps/default/a would be reverted: data.colour: blue → red",
    );
    assert_eq!(colour(&cluster), "blue");
    let watch = Watching::start(&cluster);
    watch.has_seen(1);
    says(
        &["restore", "cm/a", "--at", &red],
        &format!("Restored to revision {red}"),
    );
    assert_eq!(colour(&cluster), "red");
    says(&["restore", "cm/a", "--at", &red], "Nothing to restore");
    // A watch from before sees it go there and back, and no revision goes back.
    let path = format!(
        "/api/v1/namespaces/default/configmaps?watch=1&timeoutSeconds=1&resourceVersion={red}&fieldSelector=metadata.name%3Da"
    );
    says(&["restore", "cm/a", "--at", &blue], "Restored");
    let seen = cluster.api(2).get(&path).body;
    let colours: Vec<&str> = seen
        .as_array()
        .unwrap()
        .iter()
        .map(|event| event["object"]["data"]["colour"].as_str().unwrap())
        .collect();
    assert_eq!(colours, ["blue", "red", "blue"], "{seen}");
    // One that was open all the while, too.
    let seen = watch.has_seen(3);
    let colours: Vec<&str> = seen.iter().map(|(colour, _)| colour.as_str()).collect();
    assert_eq!(colours, ["blue", "red", "blue"], "{seen:?}");
    let versions: Vec<u64> = seen.iter().map(|(_, version)| *version).collect();
    assert!(versions.is_sorted_by(|one, next| one < next), "{seen:?}");
    assert_eq!(versions[0].to_string(), blue);
    says(
        &["history", "configmap/a"],
        &format!("Restore as of revision {red}"),
    );

    // The Deployment's controller would have the last word on its ReplicaSet.
    cluster.kubectl(&["create", "deployment", "web", "--image=i", "--replicas=0"]);
    let managed = wait::until("the ReplicaSet", 30, || {
        let name = cluster.kubectl(&["get", "replicasets", "-o", "name"]);
        Some(name).filter(|name| !name.is_empty()).ok_or("none")
    });
    // The context's namespace is no scope.
    let choose = "--namespace=default";
    cluster.kubectl(&["config", "set-context", "--current", choose]);
    for (arguments, why) in [
        (
            [managed.trim(), "--at", &red],
            "the object is managed by a controller",
        ),
        (["--at", &red, "--dry-run"], "specify what to restore"),
        (
            ["configmap/a", "--at", "soon"],
            "is not a revision or a time",
        ),
        (
            ["configmap/b", "--at", &red],
            r#"configmaps "b" not found, neither now nor at revision"#,
        ),
        (
            ["--namespace=b", "--at", &red],
            r#"namespaces "b" not found, neither now nor"#,
        ),
    ] {
        let refused = cluster.reckon(&[&["restore"][..], &arguments].concat());
        let said = said_by(&refused);
        assert!(!refused.status.success() && said.contains(why), "{said}");
    }
    says(&["restore", "-A", "--at", &red, "--dry-run"], "default/a");
    cluster.stop();
}

/// A restore of several events, typed by an operator, of which the first is done.
fn under_way(cluster: &Cluster, at: u64) -> Child {
    let api = cluster.api(3);
    let before = revision(cluster, 3);
    let restore = Command::new(reckon())
        .env("KUBECONFIG", cluster.kubeconfig())
        .args(["restore", "--namespace", "default", "--at", &at.to_string()])
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    while api.metric("reckon_revision") as u64 == before {
        std::thread::sleep(Duration::from_millis(1));
    }
    restore
}

/// The newest that this server holds.
fn revision(cluster: &Cluster, server: u16) -> u64 {
    cluster.api(server).metric("reckon_revision") as u64
}

fn maps(cluster: &Cluster) -> usize {
    let list = cluster.kubectl(&["get", "configmaps", "--selector=many", "-o", "name"]);
    list.lines().count()
}

/// The first server dies in the middle of one, and Ctrl-C breaks off the next.
#[test]
#[ignore = "long"]
fn full_a_long_one_goes_on_at_another_server_and_where_it_was_stopped() {
    let mut cluster = Cluster::three_servers();
    cluster.kubectl(&["create", "configmap", "a"]);
    let before = revision(&cluster, 1);
    std::thread::scope(|scope| {
        for writer in 0..WRITERS {
            let api = cluster.api(1 + writer as u16 % 3);
            scope.spawn(move || {
                for number in 0..MANY / WRITERS {
                    let metadata =
                        json!({"name": format!("many-{writer}-{number}"), "labels": {"many": ""}});
                    let map = json!({ "metadata": metadata }).to_string().into_bytes();
                    let path = "/api/v1/namespaces/default/configmaps";
                    let made = api.send(Method::POST, path, "application/json", map, 30);
                    assert_eq!(made.unwrap().code, 201);
                }
            });
        }
    });
    cluster.wait_until_level();
    let full = revision(&cluster, 1);
    let restored = |output: Output, at: u64| {
        let said = said_by(&output);
        let done = format!("Restored to revision {at}");
        assert!(output.status.success() && said.contains(&done), "{said}");
    };
    let at = full.to_string();
    let restore_all = || {
        restored(
            cluster.reckon(&["restore", "--namespace", "default", "--at", &at]),
            full,
        );
        cluster.wait_until_level();
    };

    let others = ["server-2", "server-3"].map(|name| cluster.pid(name).unwrap());
    // No majority: what is not done by now is not done by the first server.
    let signal = |signal| others.iter().for_each(|pid| cluster.signal(*pid, signal));
    let mut stands = full;
    let restore = loop {
        let restore = under_way(&cluster, before);
        signal(Signal::SIGSTOP);
        if revision(&cluster, 1) < stands + MANY as u64 {
            break restore;
        }
        // It was quicker than this test.
        signal(Signal::SIGCONT);
        restored(restore.wait_with_output().unwrap(), before);
        restore_all();
        stands = revision(&cluster, 1);
    };
    cluster.kill_9(&["server-1"]);
    signal(Signal::SIGCONT);
    restored(restore.wait_with_output().unwrap(), before);
    cluster.wait_until_level();
    assert_eq!(maps(&cluster), 0);

    let output = loop {
        let restore = under_way(&cluster, full);
        kill(Pid::from_raw(restore.id() as i32), Signal::SIGINT).unwrap();
        let output = restore.wait_with_output().unwrap();
        if !output.status.success() {
            break output;
        }
        cluster.reckon(&[
            "restore",
            "--namespace",
            "default",
            "--at",
            &before.to_string(),
        ]);
        cluster.wait_until_level();
    };
    let said = said_by(&output);
    assert_eq!(output.status.code(), Some(130), "{said}");
    // It may not have heard of the first event yet.
    let goes_on = "Run the same command to resume";
    assert!(
        said.starts_with("exit status: 130: Interrupted: ") && said.contains(goes_on),
        "{said}"
    );
    let some = maps(&cluster);
    assert!(0 < some && some < MANY, "{some}");
    restore_all();
    assert_eq!(maps(&cluster), MANY);
    cluster.stop();
}
