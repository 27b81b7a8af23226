//! A server whose history is another than the majority's: it finds out, says so, serves nobody, and is put right.
//!
//! Its state is made wrong where it lies, on the disk, as if an apply had passed over some entries: all of it is whole by its checksums. What
//! goes wrong while a server runs, the leader too, is in the simulation (`scenarios/diverged.rs`).

use std::path::Path;
use std::sync::Arc;

use eventstore_disk::{Store, StoreConfig};
use nix::sys::signal::Signal;
use raft_storage::FileDirectory;
use serde_json::json;

use crate::harness::cluster::{Cluster, Options, said_by};
use crate::harness::process::Process;
use crate::harness::wait;
use crate::members::wait_for;

const MAPS: &str = "/api/v1/namespaces/default/configmaps";

#[test]
#[ignore = "system"]
fn it_serves_nobody_and_is_replaced_under_an_empty_directory() {
    let mut cluster = Cluster::start(Options {
        agents: 0,
        simulated_nodes: 2,
        flags: &["--no-restart"],
    });
    cluster.kubectl(&["create", "configmap", "before"]);
    cluster.wait_until_level();
    // A clean stop: up to here its state is on the disk. What comes next is in its log alone when it is killed.
    cluster.signal(cluster.pid("server-1").unwrap(), Signal::SIGTERM);
    wait::until("it to end", 30, || match cluster.pid("server-1") {
        None => Ok(()),
        Some(pid) => Err(pid),
    });
    let mut first = Process::start_first(&cluster, 1, "server-1");
    cluster.wait_until_serving(1);
    for name in ["one", "two", "three", "four", "five"] {
        cluster.kubectl(&["create", "configmap", name]);
    }
    // The server will be a few revisions short, so its newest revision is inside this event for the others.
    let map = |number| json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": format!("map-{number}")}});
    let manifest = cluster.path("maps.yaml");
    let documents = (0..20).map(|number| map(number).to_string());
    std::fs::write(&manifest, Vec::from_iter(documents).join("\n---\n")).unwrap();
    let applied = cluster.reckon(&["apply", "-f", manifest.to_str().unwrap()]);
    assert!(applied.status.success(), "{}", said_by(&applied));
    cluster.wait_until_level();
    first.kill_9();
    pass_over(&cluster.path("server-1"), 5);
    let mut first = Process::start_first(&cluster, 1, "server-1");
    let api = cluster.api(1);
    let before = format!("{MAPS}/before");
    let why = wait::until("it to find out", 60, || {
        let answer = api.send(http::Method::GET, &before, "", Vec::new(), 5)?;
        match answer.body["message"].as_str() {
            Some(why) if why.starts_with("server-1 has diverged from a majority") => {
                Ok(why.to_owned())
            }
            _ => Err(format!("{answer:?}")),
        }
    });

    // Another start finds the same state.
    first.kill_9();
    let _first = Process::start_first(&cluster, 1, "server-1");
    wait::until("it to answer", 30, || {
        match api.send(http::Method::GET, "/livez", "", Vec::new(), 5) {
            Ok(answer) if answer.code == 200 => Ok(()),
            other => Err(other),
        }
    });

    // Neither reads nor writes, old ones neither; it says why. It lives, and is not ready.
    for path in [
        before.clone(),
        format!("{before}?resourceVersion=0"),
        format!("/at/1{MAPS}"),
    ] {
        let answer = api.get(&path);
        assert_eq!(
            (answer.code, &answer.body["message"]),
            (503, &json!(why)),
            "{answer:?}"
        );
    }
    let output = cluster.kubectl_with(&["create", "configmap", "never"], "");
    assert!(!output.status.success(), "{}", said_by(&output));
    assert!(said_by(&output).contains(&why), "{}", said_by(&output));
    assert_eq!(api.get("/readyz").code, 500);
    assert_eq!(api.metric("reckon_fenced"), 1.0);
    let said = said_by(&cluster.reckon(&["status"]));
    assert!(said.contains("fenced") && said.contains(&why), "{said}");
    let gate = cluster.reckon(&["member", "can-stop", "server-2"]);
    let said = said_by(&gate);
    assert_eq!(gate.status.code(), Some(4), "{said}");
    assert!(said.contains("because it is fenced"), "{said}");
    // The others serve, and agents are theirs.
    assert_eq!(cluster.api(2).get(&before).code, 200);

    // reckon asks it first, for the kubeconfig names it first, and goes on to the next.
    let url = format!("file://{}", cluster.path("backups").display());
    let backup = cluster.reckon(&["backup", "create", "--to", &url]);
    assert!(backup.status.success(), "{}", said_by(&backup));
    let removed = cluster.reckon(&["member", "remove", "server-1"]);
    assert!(removed.status.success(), "{}", said_by(&removed));
    let address = format!("127.0.0.1:{}", cluster.port + 3);
    let added = cluster.reckon_json(&["member", "add", "server-4", &address, "--promote"]);
    let _fourth = Process::join(&cluster, "server-4", &address, &added);
    wait_for(&cluster, "server-4", "voter");
    cluster.stop();
}

/// Its state goes on behind the next entries of its log, without what they did.
fn pass_over(data_dir: &Path, entries: usize) {
    let directory = Arc::new(FileDirectory::open(data_dir).unwrap());
    let store = Store::open(directory, "state", StoreConfig::default()).unwrap();
    let (mut position, metadata) = store.applied();
    assert!(position.index > 0, "nothing of its state is on the disk");
    let passed = std::iter::repeat_with(|| {
        position.index += 1;
        (position, None)
    });
    store
        .apply(passed.take(entries).collect(), &metadata)
        .unwrap();
    store.flush().unwrap();
}
