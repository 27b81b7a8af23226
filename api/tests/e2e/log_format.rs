//! `--log-level` and `--log-format`, and the audit id in a request's lines.

use std::fs;

use http::Method;
use serde_json::Value;

use crate::harness::cluster::{Cluster, Options, said_by};
use crate::harness::wait;

#[test]
fn json_logs_have_the_audit_id_and_stay_json_through_a_panic() {
    let faults = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::prepare(Options {
        agents: 0,
        simulated_nodes: 1,
        flags: &[
            "--servers=1",
            "--log-format=json",
            "--log-level=warn,apiserver=debug",
        ],
    });
    cluster.environment(&[("RECKON_FAIL_TASKS", faults.path().to_str().unwrap())]);
    cluster.up();
    let path = "/api/v1/namespaces/missing";
    cluster
        .api(1)
        .send_called(
            "ticket-7",
            Method::GET,
            path,
            "application/json",
            Vec::new(),
            30,
        )
        .unwrap();
    fs::write(faults.path().join("catalog.panic"), "").unwrap();
    wait::until("the server to exit", 30, || {
        cluster.said().find("server-1 exited").ok_or(cluster.said())
    });
    cluster.wait_until_serving(1);
    cluster.stop();

    let log = fs::read_to_string(cluster.path("server-1.log")).unwrap();
    let parse = |line| serde_json::from_str(line).unwrap_or_else(|_| panic!("not JSON: {line}"));
    let lines: Vec<Value> = log.lines().map(parse).collect();
    let request = lines.iter().find(|line| line["path"] == path).expect(&log);
    assert_eq!(request["span"]["audit_id"], "ticket-7");
    assert_eq!(request["code"], 404);
    assert!(
        lines
            .iter()
            .any(|line| line["task"] == "catalog" && line["level"] == "ERROR"),
        "{log}"
    );
    assert!(log.contains("injected panic"), "{log}");
    for line in &lines {
        let is_wanted = ["WARN", "ERROR"].contains(&line["level"].as_str().unwrap());
        assert!(
            is_wanted || line["target"].as_str().unwrap().starts_with("apiserver"),
            "{line}"
        );
    }

    let refusal = said_by(&cluster.reckon(&["agent", "--log-level=verbose"]));
    assert!(
        refusal.contains("'verbose' is not one of error, warn"),
        "{refusal}"
    );
}
