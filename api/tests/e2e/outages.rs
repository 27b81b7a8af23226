//! Runs of the outage judge, and the page that has its declarations.

use std::process::Command;

use crate::harness::cluster::{reckon, run, said_by};
use crate::script::{TESTS, passes};

#[test]
#[ignore = "system"]
fn the_application_stays_up_and_keeps_its_rows() {
    passes(
        "outage_judge.py",
        &[
            reckon(),
            "agent_kill+firewall_flush",
            "agent_restart_without_servers",
            "upgrade",
            "recovery",
            "recovery_keeping_pods",
        ],
    );
}

#[test]
#[ignore = "long"]
fn full_a_recovered_pod_waits_for_a_silent_node() {
    passes("outage_judge.py", &[reckon(), "recovery_with_silent_node"]);
}

#[test]
fn the_manual_has_the_declared_costs() {
    let judge = format!("{TESTS}/outage_judge.py");
    let output = run(
        Command::new("python3").args(["-B", &judge, reckon(), "--table"]),
        "",
    );
    let table = String::from_utf8_lossy(&output.stdout);
    let page = std::fs::read_to_string(format!("{TESTS}/../../docs/operate/outages.md")).unwrap();
    assert!(
        output.status.success() && page.contains(table.trim()),
        "{}",
        said_by(&output)
    );
}
