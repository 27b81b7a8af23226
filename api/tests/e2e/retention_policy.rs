//! `reckon retention` and `reckon usage` on a real cluster.

use std::process::Command;

use http::Method;
use serde_json::json;

use crate::disk_full::small_cluster::noise;
use crate::harness::cluster::{Cluster, Options, free_ports, reckon, run, said_by};
use crate::harness::process::Process;
use crate::harness::wait;

fn one_server(flags: &[&str]) -> Cluster {
    Cluster::start(Options {
        agents: 0,
        simulated_nodes: 0,
        flags: &[&["--servers", "1"], flags].concat(),
    })
}

#[track_caller]
fn says(cluster: &Cluster, command: &str, succeeds: bool, parts: &[&str]) {
    let output = cluster.reckon(&Vec::from_iter(command.split(' ')));
    let said = said_by(&output);
    assert_eq!(output.status.success(), succeeds, "{command}: {said}");
    for part in parts {
        assert!(said.contains(part), "{command}: no {part:?} in {said}");
    }
}

#[test]
#[ignore = "system"]
fn the_policy_is_set_at_run_time_and_survives_a_crash() {
    let mut cluster = one_server(&["--ephemeral-history-retention", "90d"]);
    cluster.kubectl(&["create", "configmap", "counted"]);
    for n in 0..200 {
        let patch = json!({"data": {"n": format!("{n:05000}")}}).to_string();
        let path = "/api/v1/namespaces/default/configmaps/counted";
        let kind = "application/merge-patch+json";
        let answer = cluster
            .api(1)
            .send(Method::PATCH, path, kind, patch.into(), 10);
        assert_eq!(answer.unwrap().code, 200);
    }
    let flag = "--ephemeral-history-retention=90d";
    for (command, succeeds, parts) in [
        ("retention", true, &["resource events    30d", flag][..]),
        ("status", true, &[" a day. ", "will reach back about", flag]),
        (
            "usage --limit 3",
            true,
            &["\nconfigmaps ", "\ndefault ", "\nuser/admin "],
        ),
        ("retention set", false, &["--max-size"]),
        (
            "retention set --all 90 --dry-run",
            false,
            &["90d for days, or 90revisions"],
        ),
        ("retention set --resource cm=90", false, &["needs a unit"]),
        ("retention set --all 6mo --dry-run", true, &["186d"]),
        ("hold incident", false, &["--at oldest"]),
        (
            "hold incident --at oldest",
            true,
            &["keeps history from revision 0"],
        ),
        ("hold incident --at now", true, &["keeps history from"]),
        ("hold incident --release", true, &["released"]),
        ("retention set --max-size 0", false, &["use 'off'"]),
        (
            "retention set --resource cm",
            false,
            &["such as events=30d"],
        ),
        (
            "retention set --resource nope=1d",
            false,
            &["no resource is or was called"],
        ),
        (
            "retention set --all 50revisions --dry-run",
            true,
            &["would free about"],
        ),
        ("retention", true, &["all                forever"]),
        (
            "retention set --resource cm=50revisions --namespace-budget off",
            true,
            &["Recorded at revision"],
        ),
    ] {
        says(&cluster, command, succeeds, parts);
    }
    cluster.kill_9(&["server-1"]);
    cluster.wait_until_back();
    let policy = cluster.reckon_json(&["retention"]);
    assert_eq!(
        json!([policy["resources"], policy["namespaceBytesPerHour"]]),
        json!([{"configmaps": "50revisions", "events": "30d"}, null])
    );
    wait::until("the resource's horizon to move", 60, || {
        let status = cluster.status();
        let horizon = status["members"][0]["horizons"]["configmaps"].as_u64();
        horizon.filter(|horizon| *horizon > 150).ok_or(status)
    });
    cluster.reckon_json(&["verify"]);
    cluster.stop();
}

#[test]
fn a_retention_without_a_unit_stops_the_start() {
    let folder = tempfile::tempdir().unwrap();
    let config = "init = true\nname = \"one\"\nlisten = \"127.0.0.1:0\"\ndata-dir = \"data\"\nhistory-retention = 90\n";
    std::fs::write(folder.path().join("server.toml"), config).unwrap();

    let mut server = Command::new(reckon());
    server
        .args(["server", "--config", "server.toml"])
        .current_dir(folder.path());
    let output = run(&mut server, "");
    let said = said_by(&output);
    assert!(!output.status.success(), "{said}");
    assert!(
        said.contains("history-retention") && said.contains("90d for days, or 90revisions"),
        "{said}"
    );
    assert!(!folder.path().join("data").exists());
}

/// Writes 4 MB of versions of the ConfigMap `cache`.
fn flood(cluster: &Cluster) {
    for _ in 0..40 {
        let patch = json!({"data": {"state": noise(100_000)}}).to_string();
        let path = "/api/v1/namespaces/default/configmaps/cache";
        let kind = "application/merge-patch+json";
        let answer = cluster
            .api(1)
            .send(Method::PATCH, path, kind, patch.into(), 10);
        assert_eq!(answer.unwrap().code, 200);
    }
}

#[test]
#[ignore = "system"]
fn the_commands_show_what_is_left_of_a_flooded_resource() {
    let mut cluster = one_server(&[]);
    let created = cluster.kubectl(&[
        "create",
        "configmap",
        "cache",
        "-o=jsonpath={.metadata.resourceVersion}",
    ]);
    flood(&cluster);
    cluster.reckon_json(&["retention", "set", "--max-size", "2Mi"]);
    wait::until("the resource's horizon to move", 60, || {
        let status = cluster.status();
        status["members"][0]["horizons"]["configmaps"]
            .as_u64()
            .ok_or(status)
    });

    says(
        &cluster,
        "history cm/cache",
        true,
        &["created (contents pruned)", "the contents of configmaps"],
    );
    says(
        &cluster,
        &format!("fork --at {created}"),
        false,
        &["the versions of configmaps before"],
    );
    let restore = format!("restore -n default --at {created} --dry-run");
    says(&cluster, &restore, false, &["--keep configmaps"]);
    says(&cluster, &format!("{restore} --keep configmaps"), true, &[]);
    cluster.stop();
}

#[test]
#[ignore = "system"]
fn a_flood_of_a_mirrors_source_leaves_the_other_history() {
    let mut source = one_server(&[]);
    let directory = source.path("mirror");
    let mut command = Command::new(reckon());
    command.env("KUBECONFIG", source.kubeconfig());
    command.args(["mirror", "--listen", &format!("127.0.0.1:{}", free_ports())]);
    command.arg("--data-dir").arg(&directory);
    let mut mirror = Process::spawn(command, source.path("mirror.log"));
    mirror.wait_until_ready();
    let mirror_says = |line: &str, expected: &str| {
        wait::until(line, 60, || {
            let mut command = Command::new(reckon());
            command.env("KUBECONFIG", directory.join("admin.kubeconfig"));
            let said = said_by(&run(command.args(line.split(' ')), ""));
            said.contains(expected).then_some(()).ok_or(said)
        });
    };

    let grant = "create clusterrolebinding backdoor --clusterrole cluster-admin --user contractor";
    source.kubectl(&Vec::from_iter(grant.split(' ')));
    source.kubectl(&["delete", "clusterrolebinding", "backdoor"]);
    mirror_says("history clusterrolebinding/backdoor", "deleted");
    source.kubectl(&["create", "configmap", "cache"]);
    flood(&source);
    mirror_says("retention set --max-size 2Mi", "Recorded at revision");

    mirror_says("history cm/cache", "created (contents pruned)");
    mirror_says(
        "history clusterrolebinding/backdoor",
        "cluster-admin for User/contractor",
    );
    drop(mirror);
    source.stop();
}
