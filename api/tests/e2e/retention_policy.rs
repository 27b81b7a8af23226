//! `reckon retention` and `reckon usage` on a real cluster: one that is new, and one that is upgraded.

use http::Method;
use serde_json::json;

use crate::harness::cluster::{Cluster, Options, said_by};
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
            "retention set --all 50 --dry-run",
            true,
            &["would free about"],
        ),
        ("retention", true, &["all                forever"]),
        (
            "retention set --resource cm=50 --namespace-budget off",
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
        json!([{"configmaps": "50", "events": "30d"}, null])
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
fn an_upgraded_cluster_has_no_policy_until_it_is_told() {
    let mut cluster = one_server(&["--max-level", "6"]);
    let refusal = "needs format level 7, but the cluster is at 6";
    says(&cluster, "retention set --all 1d", false, &[refusal]);
    cluster.stop();
    cluster.set("--max-level", "7");
    cluster.up();
    wait::until("the level to rise", 60, || {
        let status = cluster.status();
        (status["members"][0]["level"] == 7)
            .then_some(())
            .ok_or(status)
    });
    says(
        &cluster,
        "retention",
        true,
        &["has no policy", "max size           off"],
    );
    let policy = cluster.reckon_json(&["retention", "set", "--defaults"]);
    assert_eq!(policy["renewals"], "1h");
    assert!(policy["maxBytes"].is_u64(), "{policy}");
    cluster.stop();
}
