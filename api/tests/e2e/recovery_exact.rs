//! `reckon recover` and `--recover-from-disk` give the objects of the moment, on which the controllers and agents then go on.

use std::fs;

use serde_json::{Value, json};

use crate::harness::cluster::{Cluster, Options, said_by};
use crate::harness::wait;

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// The uid, the timestamps and the spec of each object.
fn shop(cluster: &Cluster) -> Vec<Value> {
    let list = cluster.kubectl_json(&words(
        "-n shop get all,secrets,serviceaccounts,configmaps,nodes",
    ));
    let fields = [
        "/metadata/uid",
        "/metadata/creationTimestamp",
        "/metadata/deletionTimestamp",
        "/spec",
        "/data",
    ];
    let items = list["items"].as_array().unwrap().iter();
    items
        .map(|item| json!(fields.map(|field| item.pointer(field))))
        .collect()
}

#[test]
#[ignore = "system"]
fn a_backup_and_a_disk_give_the_cluster_of_the_moment() {
    let mut cluster = Cluster::start(Options {
        agents: 0,
        simulated_nodes: 1,
        flags: &["--servers", "1"],
    });
    let release = r#"-n shop patch configmap held -p {"metadata":{"finalizers":null}}"#;
    for line in [
        "create namespace shop",
        "-n shop create deployment web --image=none --replicas=2",
        "-n shop expose deployment web --port=80",
        "-n shop create secret generic token --type=bootstrap.kubernetes.io/token --from-literal=a=b",
        "-n shop create configmap held",
        &release.replace("null", r#"["example.com/hold"]"#),
        "-n shop delete configmap held --wait=false",
        "-n shop rollout status deployment/web --timeout=60s",
    ] {
        cluster.kubectl(&words(line));
    }
    let invite = |cluster: &Cluster| {
        cluster.reckon_json(&words("token create agent"));
        cluster.reckon_json(&words("member add invited 127.0.0.1:1"));
    };
    let invitations = |cluster: &Cluster| {
        [("token list", "agent-"), ("member list", "invited")]
            .map(|(line, part)| said_by(&cluster.reckon(&words(line))).contains(part))
    };
    invite(&cluster);
    assert_eq!(invitations(&cluster), [true; 2]);
    let (then, moment) = (
        shop(&cluster),
        cluster.status()["members"][0]["revision"].take(),
    );
    cluster.kubectl(&words(release));
    cluster.kubectl(&words("delete namespace shop"));
    let url = format!("file://{}", cluster.path("backups").display());
    cluster.reckon_json(&["backup", "create", "--to", &url]);
    cluster.stop();

    let data_dir = cluster.path("server-1").display().to_string();
    fs::remove_dir_all(&data_dir).unwrap();
    let recover = format!("recover --backup {url} --at {moment} --data-dir {data_dir}");
    let said = said_by(&cluster.reckon(&words(&format!("{recover} --dry-run"))));
    assert!(
        said.contains("\n  secrets/shop/token: bootstrap token\n"),
        "{said}"
    );
    let made = cluster.reckon_json(&words(&recover));
    assert_eq!(made["credentials"][0]["object"], "secrets/shop/token");
    cluster.up();
    assert_eq!(
        (&shop(&cluster), invitations(&cluster)),
        (&then, [false; 2])
    );

    invite(&cluster);
    cluster.stop();
    cluster.reckon_json(&["server", "--recover-from-disk", "--data-dir", &data_dir]);
    cluster.up();
    assert_eq!(
        (&shop(&cluster), invitations(&cluster)),
        (&then, [false; 2])
    );
    cluster.kubectl(&words(release));
    cluster.kubectl(&words("delete namespace shop --timeout=60s"));
    cluster.reckon_json(&["backup", "create", "--to", &url]);
    for line in ["verify", "replay --since 1"] {
        cluster.reckon_json(&words(line));
    }
    cluster.stop();
}

#[test]
#[ignore = "system"]
fn former_nodes_become_ready_past_a_webhook_that_sees_all_their_writes() {
    let mut cluster = Cluster::start(Options {
        agents: 0,
        simulated_nodes: 1,
        flags: &["--servers", "1"],
    });
    cluster.kubectl(&words("create deployment policy --image=none"));
    let webhook = json!({
        "name": "nodes.example.com", "sideEffects": "None", "admissionReviewVersions": ["v1"],
        "clientConfig": {"service": {"namespace": "default", "name": "policy"}},
        "rules": [{"apiGroups": [""], "apiVersions": ["v1"], "operations": ["*"], "resources": ["nodes", "nodes/status"]}],
    });
    for kind in [
        "MutatingWebhookConfiguration",
        "ValidatingWebhookConfiguration",
    ] {
        let object = json!({"apiVersion": "admissionregistration.k8s.io/v1", "kind": kind, "metadata": {"name": "nodes"}, "webhooks": [webhook]});
        cluster.apply(&object.to_string());
    }
    let url = format!("file://{}", cluster.path("backups").display());
    cluster.reckon_json(&["backup", "create", "--to", &url]);
    cluster.stop();
    let data_dir = cluster.path("server-1").display().to_string();
    fs::remove_dir_all(&data_dir).unwrap();
    cluster.reckon_json(&[
        "recover",
        "--without-nodes",
        "--backup",
        &url,
        "--data-dir",
        &data_dir,
    ]);
    cluster.up();
    wait::until("the pod to run", 30, || {
        let phase = cluster.kubectl(&words("get pods -o jsonpath={.items[*].status.phase}"));
        (phase == "Running").then_some(()).ok_or(phase)
    });
    let said = said_by(&cluster.kubectl_with(&words("label nodes --all a=b"), ""));
    assert!(said.contains("failed calling webhook"), "{said}");
    cluster.stop();
}
