//! Runs of the outage judge, and the page that has its declarations.

mod parts;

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
            "failover+late_server",
        ],
    );
}

#[test]
#[ignore = "long"]
fn full_the_application_stays_up_through_upgrades_and_recoveries() {
    passes(
        "outage_judge.py",
        &[
            reckon(),
            "agent_restart_without_servers",
            "upgrade",
            "recovery_keeping_pods",
            "deletion_undone+deployment+long_grace",
            "recovery+deployment+long_grace+dead_node",
        ],
    );
}

#[test]
#[ignore = "long"]
fn full_a_recovered_pod_waits_for_a_silent_node() {
    passes("outage_judge.py", &[reckon(), "recovery_with_silent_node"]);
}

#[test]
#[ignore = "system"]
fn the_judge_names_planted_faults() {
    passes("outage_judge_test.py", &[]);
}

#[test]
fn the_manual_has_the_declared_costs() {
    let judge = format!("{TESTS}/outage_judge.py");
    let output = run(
        Command::new("python3").args(["-B", &judge, reckon(), "--table"]),
        "",
    );
    let tables = String::from_utf8_lossy(&output.stdout);
    let page = std::fs::read_to_string(format!("{TESTS}/../../docs/operate/outages.md")).unwrap();
    let has_tables = tables.split("\n\n").all(|it| page.contains(it.trim()));
    assert!(
        output.status.success() && !tables.is_empty() && has_tables,
        "{}",
        said_by(&output)
    );
}
