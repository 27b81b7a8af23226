//! A server that joins with only an address and a token follows the cluster's settings, and a flag that differs is named until it ends.

use serde_json::json;
use types::json::{items, text};

use super::effects::{check_pod_security, pod_security};
use super::servers::{LONG_TIMEOUT, NO_FLAGS, Servers};
use crate::five_hosts::install::SERVERS;

/// Without the checks that depend on the machine's disk, on an archive, or on the number of servers.
const DOCTOR: &str = "reckon doctor --skip recovery,disk-space,disk-latency,history,majority";
const OVERRIDE: &str =
    "server-3 overrides the cluster's settings: --node-grace is 9s, and spec.nodeGrace is 40s";

#[test]
#[ignore = "system"]
fn a_plain_join_enforces_pod_security_and_a_differing_flag_is_named() {
    let servers = &Servers::new(&SERVERS);
    servers
        .init(&json!({"admissionControlConfig": pod_security(), "electionTimeout": LONG_TIMEOUT}));
    servers.join("server-2", NO_FLAGS);
    check_pod_security(servers, "server-2");
    servers.eventually(DOCTOR);
    assert_eq!(overrides(servers, "server-2"), "");

    servers.join("server-3", &json!({"nodeGrace": "9s"}));
    check_pod_security(servers, "server-3");
    let status = servers.run("reckon status");
    let warning = status.lines().find(|line| line.starts_with(OVERRIDE));
    let warning = warning.unwrap_or_else(|| panic!("no override is named:\n{status}"));
    let (_, command) = warning.split_once("the cluster's with: ").expect(warning);
    assert!(command.starts_with("kubectl patch "), "{warning}");
    wait_for_finding(servers, command);
    assert_eq!(
        overrides(servers, "server-3"),
        "reckon_settings_override{flag=\"node-grace\"} 1"
    );

    servers.run(command);
    servers.wait_for_warnings(3, &[]);
    assert_eq!(overrides(servers, "server-3"), "");
    servers.eventually(DOCTOR);
}

/// Until the override is the only finding, and its remedy has this command.
fn wait_for_finding(servers: &Servers, command: &str) {
    servers.wait_on("server-3", "doctor to name the override", || {
        let printed = servers.try_run(&format!("{DOCTOR} -o json || test $? = 4"))?;
        let report: serde_json::Value = serde_json::from_str(&printed).expect(&printed);
        let is_named = items(&report["cluster"]).iter().any(|row| {
            row["result"] == "finding"
                && row["message"] == OVERRIDE
                && text(&row["remedy"]).ends_with(command)
        });
        (is_named && report["findings"] == 1)
            .then_some(())
            .ok_or(printed)
    });
}

/// The samples of the metric behind the alert.
fn overrides(servers: &Servers, name: &str) -> String {
    let metrics = servers.answer(name, "/metrics", 200);
    let lines = metrics.as_str().expect("metrics are text").lines();
    let samples = lines.filter(|line| line.starts_with("reckon_settings_override"));
    Vec::from_iter(samples).join("\n")
}
