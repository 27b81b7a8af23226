//! Network faults that leave the leader's heartbeats intact, and what `reckon status`, `reckon doctor` and the metrics say of them.

use hyper::Method;
use serde_json::{Value, json};

use super::lab::{Lab, MAPS, noise};
use crate::harness::hosts::WORKSTATION;
use crate::harness::wait;

const CAN_LOSE_ANY: &str = "The cluster can lose s1, s2 or s3.";
/// The exit code of `reckon doctor` if it has findings.
const DOCTOR_FINDINGS: i32 = 4;

/// Three servers, of which s1 leads. The kubeconfig lists them all.
fn healthy_cluster() -> Lab {
    let lab = Lab::new(3, "").form(3);
    lab.sh("reckon kubeconfig --user tester --group system:masters > all; mv all kubeconfig");
    lab.lead(1);
    lab.eventually("reckon status", CAN_LOSE_ANY);
    lab
}

/// `machine` drops the packets from the machine `source` that match an nftables expression.
fn drop_packets(lab: &Lab, machine: u8, source: u8, matching: &str) {
    let rules = format!(
        "add table ip cut; add chain ip cut input {{ type filter hook input priority 0; }}; \
         add rule ip cut input ip saddr 198.51.100.{source} {matching} drop"
    );
    lab.host(machine).run(&["nft", &rules]);
}

fn drop_packets_between(lab: &Lab, one: u8, other: u8, matching: &str) {
    drop_packets(lab, one, other, matching);
    drop_packets(lab, other, one, matching);
}

fn heal(lab: &Lab) {
    for machine in 1..=3 {
        lab.host(machine).run(&["nft", "flush ruleset"]);
    }
}

/// Tries to create a ConfigMap, and returns the status code.
fn create(lab: &Lab, machine: u8, bytes: usize) -> Result<u16, String> {
    let map = json!({"metadata": {"generateName": "map-"}, "data": {"v": noise(bytes)}});
    let body = map.to_string().into_bytes();
    let api = lab.api(machine);
    let answer = api.send(Method::POST, MAPS, "application/json", body, 10)?;
    Ok(answer.code)
}

fn wait_for_write(lab: &Lab, machine: u8, bytes: usize) {
    wait::until(&format!("a write through s{machine}"), 90, || {
        let code = create(lab, machine, bytes);
        (code == Ok(201)).then_some(()).ok_or(code)
    });
}

fn status_json(lab: &Lab) -> Value {
    serde_json::from_slice(&lab.run("reckon status -o json").stdout).unwrap()
}

/// `reckon doctor`'s findings of the checks `servers` and `majority`. It has others, because the cluster has no archive.
fn findings(lab: &Lab) -> Vec<Value> {
    let output = lab.run("reckon doctor --kubeconfig kubeconfig -o json");
    assert_eq!(output.status.code(), Some(DOCTOR_FINDINGS), "{output:?}");
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    let rows = report["cluster"].as_array().unwrap().iter();
    rows.filter(|row| row["result"] == "finding")
        .filter(|row| row["check"] == "servers" || row["check"] == "majority")
        .cloned()
        .collect()
}

#[track_caller]
fn assert_no_alarm(status: &str) {
    for alarm in ["No majority", "No leader", "recovery.md", " is down"] {
        assert!(!status.contains(alarm), "{status}");
    }
}

#[test]
#[ignore = "system"]
fn followers_that_cannot_reach_each_other_make_the_leader_indispensable() {
    let lab = healthy_cluster();
    drop_packets_between(&lab, 2, 3, "");
    lab.eventually(
        "reckon status",
        "Broken links: s2 cannot reach s3; s3 cannot reach s2.",
    );
    let status = lab.sh("reckon status");
    let losses = "The cluster can lose s2 or s3.\nThe cluster cannot lose s1: writes would stop.";
    assert!(status.contains(losses), "{status}");
    assert_no_alarm(&status);
    assert_eq!(status_json(&lab)["resilience"]["cannotLose"], json!(["s1"]));

    let risk = "writes would stop without s1";
    let messages = Vec::from_iter(findings(&lab).iter().map(|row| row["message"].clone()));
    assert_eq!(messages, ["s2 cannot reach s3", "s3 cannot reach s2", risk]);
    lab.says("reckon upgrade status", risk);
    lab.refused("reckon member can-stop s1", "cannot lose s1");
    lab.sh("reckon member can-stop s2 --wait 1m");
    let leader = lab.api(1);
    assert_eq!(leader.metric(r#"reckon_raft_can_lose{voter="s1"}"#), 0.0);
    assert_eq!(leader.metric(r#"reckon_raft_can_lose{voter="s2"}"#), 1.0);

    heal(&lab);
    lab.eventually("reckon status", CAN_LOSE_ANY);
}

#[test]
#[ignore = "long"]
fn full_writes_stop_only_without_the_server_that_the_cluster_cannot_lose() {
    let lab = healthy_cluster();
    drop_packets_between(&lab, 2, 3, "");
    lab.eventually("reckon status", "The cluster can lose s2 or s3.");
    lab.stop(3);
    wait_for_write(&lab, 2, 8);
    lab.eventually("reckon status", "s3 is down");
    lab.says("reckon status", "The cluster cannot lose s1 or s2:");

    lab.start(3);
    lab.wait_until_ready(3);
    lab.eventually("reckon status", "The cluster cannot lose s1:");
    lab.stop(1);
    lab.eventually("reckon status", "No majority");
    assert_ne!(create(&lab, 2, 8), Ok(201));

    heal(&lab);
    wait_for_write(&lab, 2, 8);
}

#[test]
#[ignore = "long"]
fn full_a_client_that_reaches_one_server_sees_a_healthy_cluster() {
    let lab = healthy_cluster();
    let workstation = WORKSTATION.octets()[3];
    // The leader, and then a follower.
    for (reached, others) in [(1, [2, 3]), (2, [1, 3])] {
        for machine in others {
            drop_packets(&lab, machine, workstation, "");
        }
        assert_eq!(create(&lab, reached, 8), Ok(201));
        let status = lab.sh("reckon status");
        let [one, other] = others;
        let cause = format!("This command cannot reach s{one} or s{other}, but the servers can.");
        assert!(status.contains(&cause), "{status}");
        assert!(status.contains(CAN_LOSE_ANY), "{status}");
        assert_no_alarm(&status);
        assert_eq!(status_json(&lab)["majority"], true);

        let findings = findings(&lab);
        assert_eq!(findings.len(), 2, "{findings:?}");
        for finding in findings {
            let remedy = finding["remedy"].as_str().unwrap();
            assert!(remedy.contains("the other servers reach it"), "{finding}");
        }
        heal(&lab);
    }
}

#[test]
#[ignore = "long"]
fn full_an_old_address_in_the_kubeconfig_is_no_loss_of_the_majority() {
    let lab = Lab::new(2, "").form(2);
    lab.sh("reckon kubeconfig --user tester --group system:masters > all");
    lab.sh("sed 's/198.51.100.2:/198.51.100.9:/' all > kubeconfig");
    lab.eventually("reckon status", "The cluster cannot lose s1 or s2:");
    assert_eq!(create(&lab, 1, 8), Ok(201));
    let status = lab.sh("reckon status");
    assert!(status.contains("198.51.100.9"), "{status}");
    assert_no_alarm(&status);
    assert_eq!(status_json(&lab)["majority"], true);
}

#[test]
#[ignore = "long"]
fn full_the_followers_take_over_from_a_leader_that_loses_large_packets() {
    let lab = healthy_cluster();
    for follower in [2, 3] {
        drop_packets_between(&lab, 1, follower, "meta length gt 1450");
    }
    assert_ne!(create(&lab, 1, 4_000), Ok(201));
    wait_for_write(&lab, 2, 8);
    wait::until("the status to name another leader", 60, || {
        let status = status_json(&lab);
        let has_moved = status["leader"] == "s2" || status["leader"] == "s3";
        let is_serving = has_moved && status["majority"] == true;
        is_serving.then_some(()).ok_or(status)
    });

    heal(&lab);
    wait_for_write(&lab, 1, 4_000);
    lab.eventually("reckon status", CAN_LOSE_ANY);
}
