//! No restore and no fork deletes the data of a volume, claims return to the volumes that survive, and lost data is reported.

use std::process::Command;

use nix::sys::signal::Signal;

use super::*;
use crate::fork::Fork;
use crate::harness::cluster::{reckon, said_by};

fn revision(cluster: &Cluster) -> String {
    let list = cluster.kubectl(&["get", "--raw", "/api/v1/namespaces"]);
    let list: Value = serde_json::from_str(&list).unwrap();
    list["metadata"]["resourceVersion"].as_str().unwrap().into()
}

/// Returns what the command printed.
fn restore(cluster: &Cluster, at: &str, arguments: &[&str]) -> String {
    let output = cluster.reckon(&[&["restore", "--at", at], arguments].concat());
    assert!(output.status.success(), "{}", said_by(&output));
    String::from_utf8(output.stdout).unwrap()
}

/// The same for a restore that leaves a claim without its data.
fn failed_restore(cluster: &Cluster, at: &str, claim: &str) -> String {
    let output = cluster.reckon(&["restore", "--at", at, claim]);
    assert_eq!(output.status.code(), Some(1), "{}", said_by(&output));
    String::from_utf8(output.stdout).unwrap()
}

fn delete_on_release(cluster: &Cluster, volume: &str) {
    cluster.kubectl(&[
        "annotate",
        "--overwrite",
        "pv",
        volume,
        "reckon.dev/keep-after-release=0",
    ]);
}

fn assert_retained(cluster: &Cluster, said: &str, volume: &str) {
    let warning = format!("{volume} warning: its data is kept");
    assert!(said.contains(&warning), "{said}");
    let state = r"{.status.phase} {.spec.persistentVolumeReclaimPolicy} {.metadata.annotations.reckon\.dev/directory}";
    becomes(
        cluster,
        &format!("pv/{volume}"),
        state,
        "Released Retain Present",
    );
}

fn wait_until_gone(cluster: &Cluster, volume: &str) {
    cluster.kubectl(&["wait", "--for=delete", "--timeout=60s", "pv", volume]);
}

fn stateful_set(replicas: u32) -> Value {
    let (labels, mut spec) = (json!({"app": "set"}), pod("set")["spec"].take());
    spec["volumes"] = json!([]);
    json!({
        "apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "set"},
        "spec": {
            "replicas": replicas, "podManagementPolicy": "Parallel", "selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": spec},
            "persistentVolumeClaimRetentionPolicy": {"whenDeleted": "Delete", "whenScaled": "Delete"},
            "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": claim_spec()}],
        },
    })
}

#[test]
#[ignore = "system"]
fn a_restore_retains_the_volumes_whose_claims_it_removes() {
    let cluster = Cluster::start(Options {
        agents: 0,
        simulated_nodes: 1,
        flags: &["--servers", "1"],
    });
    let empty = revision(&cluster);
    apply(&cluster, &[stateful_set(1)]);
    let first = volume_of(&cluster, "data-set-0");
    let small = revision(&cluster);
    let mut ephemeral = pod("ephemeral");
    ephemeral["spec"]["volumes"] =
        json!([{"name": "data", "ephemeral": {"volumeClaimTemplate": {"spec": claim_spec()}}}]);
    let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}});
    let in_shop = [claim("far"), pod("far")].map(|mut object| {
        object["metadata"]["namespace"] = json!("shop");
        object
    });
    apply(&cluster, &[stateful_set(2), ephemeral, namespace]);
    apply(&cluster, &in_shop);
    apply(&cluster, &[claim("a"), pod("a"), claim("b"), pod("b")]);
    let [second, scratch, a, b] =
        ["data-set-1", "ephemeral-data", "a", "b"].map(|claim| volume_of(&cluster, claim));
    let far = "{.items[?(@.spec.claimRef.name=='far')]";
    becomes(&cluster, "pv", &format!("{far}.status.phase}}"), "Bound");
    let far = cluster.kubectl(&["get", "pv", &format!("-o=jsonpath={far}.metadata.name}}")]);
    cluster.kubectl(&["delete", "pod", "a", "b"]);
    let full = revision(&cluster);

    let plan = restore(&cluster, &empty, &["-A", "--dry-run"]);
    for volume in [&first, &second, &scratch, &far, &a, &b] {
        assert!(
            plan.contains(&format!("{volume} warning: its data is kept")),
            "{plan}"
        );
        assert!(
            !plan.contains(&format!("{volume} would be deleted")),
            "{plan}"
        );
    }
    let policy = "{.spec.persistentVolumeReclaimPolicy}";
    for (at, object, volume) in [
        (&empty, "pvc/a", &a),
        (&empty, "pod/ephemeral", &scratch),
        (&empty, "namespace/shop", &far),
        (&small, "statefulset/set", &second),
        (&empty, "statefulset/set", &first),
    ] {
        becomes(&cluster, &format!("pv/{first}"), policy, "Delete");
        assert_retained(&cluster, &restore(&cluster, at, &[object]), volume);
    }
    // Rolling the policy back would delete the data of the released volume.
    let said = restore(&cluster, &full, &[&format!("pv/{a}")]);
    assert!(said.contains("the reclaim policy stays Retain"), "{said}");

    restore(&cluster, &full, &["pvc/a"]);
    assert_eq!(volume_of(&cluster, "a"), a);

    // A team gets its own volume back, although it may not see volumes.
    let team = cluster.path("team.kubeconfig");
    fs::write(
        &team,
        cluster.reckon(&["kubeconfig", "--user", "team"]).stdout,
    )
    .unwrap();
    for role in ["admin", "reckon:restorer"] {
        cluster.kubectl(&[
            "create",
            "rolebinding",
            role,
            "--clusterrole",
            role,
            "--user",
            "team",
        ]);
    }
    cluster.kubectl(&["delete", "pvc", "b"]);
    wait_until_kept(&cluster, &b);
    let output = Command::new(reckon())
        .args(["restore", "pvc/b", "--at", &full])
        .env("KUBECONFIG", team)
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", said_by(&output));
    assert_eq!(volume_of(&cluster, "b"), b);
    becomes(&cluster, &format!("pv/{b}"), policy, "Delete");

    delete_on_release(&cluster, &b);
    restore(&cluster, &empty, &["pvc/b", "--delete-volume-data"]);
    wait_until_gone(&cluster, &b);
    let said = failed_restore(&cluster, &full, "pvc/b");
    assert!(
        said.contains("no longer exists, so the claim is Lost"),
        "{said}"
    );
    becomes(&cluster, "pvc/b", "{.status.phase}", "Lost");

    // The StatefulSet returns with the claims that it owned.
    restore(&cluster, &full, &["statefulset/set"]);
    let volumes = ["data-set-0", "data-set-1"].map(|claim| volume_of(&cluster, claim));
    assert_eq!(volumes, [first, second]);
}

fn stop_agent(cluster: &Cluster) {
    cluster.signal(cluster.pid("agent-1").unwrap(), Signal::SIGTERM);
    wait::until("the agent to end", 30, || {
        cluster.pid("agent-1").map_or(Ok(()), Err)
    });
}

#[test]
#[ignore = "long"]
fn full_data_survives_restores_forks_and_an_absent_agent() {
    let place = tempfile::tempdir().unwrap();
    let url = format!("file://{}", place.path().display());
    let mut cluster = with_agent(&["--no-restart"]);
    let fill = |cluster: &Cluster, name: &str| {
        apply(cluster, &[claim(name), pod(name)]);
        shell(cluster, name, &format!("echo {name} > /data/file"));
        delete_on_release(cluster, &volume_of(cluster, name));
        (volume_of(cluster, name), directory_of(cluster, name))
    };
    let [kept, lost, saved] = ["kept", "lost", "saved"].map(|name| fill(&cluster, name));
    let moment = revision(&cluster);
    let later = fill(&cluster, "later");

    let fork = Fork::start(&cluster, &[]);
    fork.kubectl(&["delete", "pod,pvc", "--all"]);
    fork.kubectl(&["wait", "--for=delete", "--timeout=60s", "pv", &kept.0]);
    fork.stop(Signal::SIGTERM);
    assert_eq!(shell(&cluster, "kept", "cat /data/file"), "kept\n");

    // An agent that is away deletes when it returns, unless a restore has brought the claim back by then.
    cluster.kubectl(&["delete", "pod", "lost", "saved"]);
    stop_agent(&cluster);
    cluster.kubectl(&["delete", "pvc", "lost", "saved"]);
    let state = r"{.metadata.annotations.reckon\.dev/directory}";
    for (volume, _) in [&lost, &saved] {
        becomes(&cluster, &format!("pv/{volume}"), state, "Deleting");
    }
    let why = said_by(&cluster.reckon(&["why", &format!("pv/{}", lost.0)]));
    assert!(why.contains("has not confirmed"), "{why}");
    let said = failed_restore(&cluster, &moment, "pvc/saved");
    assert!(said.contains("check its data"), "{said}");
    cluster.stop();
    assert!(lost.1.exists());
    cluster.up();
    wait_until_gone(&cluster, &lost.0);
    assert!(!lost.1.exists());
    apply(&cluster, &[pod("saved")]);
    assert_eq!(shell(&cluster, "saved", "cat /data/file"), "saved\n");

    cluster.reckon_json(&["backup", "create", "--to", &url]);
    cluster.stop();
    let server = cluster.path("server-1");
    let removed = Command::new("rm").arg("-r").arg(&server).status();
    assert!(removed.unwrap().success());
    let mut command = Command::new(reckon());
    command.args([
        "recover",
        "--without-nodes",
        "--backup",
        &url,
        "--at",
        &moment,
        "--data-dir",
    ]);
    let said = said_by(&command.arg(&server).output().unwrap());
    assert!(said.contains(&format!("Retain: {}.", later.0)), "{said}");
    cluster.up();
    for name in ["kept", "saved"] {
        assert_eq!(shell(&cluster, name, "cat /data/file").trim(), name);
    }
    wait_for_event(&cluster, "lost", "is gone from node agent-1");
    wait_for_event(&cluster, "lost", "its data is not here");
    assert!(!lost.1.exists());
    becomes(
        &cluster,
        &format!("pv/{}", later.0),
        "{.status.phase}",
        "Released",
    );

    // Nor does a directory go with its object, or because no object names it.
    cluster.kubectl(&["delete", "pv", &later.0, "--timeout=60s"]);
    cluster.stop();
    cluster.up();
    cluster.kubectl(&["delete", "pod/kept", "pvc/kept"]);
    wait_until_gone(&cluster, &kept.0);
    assert!(!kept.1.exists() && later.1.join("file").exists());
    cluster.stop();
}
