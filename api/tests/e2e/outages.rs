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
            "recovery_keeping_pods",
            "failover+late_server",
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

/// Each round has a cluster and a network of its own, because two writers can ruin the database.
#[test]
#[ignore = "long"]
fn full_the_judge_finds_the_faults_of_0_5() {
    let Some(released) = prerequisites::build("released", "RECKON_RELEASED_0_5") else {
        return;
    };
    let judge = format!("{TESTS}/outage_judge.py");
    let two_writers = "two PostgreSQL servers ran on one volume";

    for (round, finding) in [
        ("failover+late_server", two_writers),
        ("deletion_undone+deployment+long_grace", two_writers),
        (
            "recovery+long_grace+dead_node",
            "node node-3 has not said what it runs",
        ),
    ] {
        let folder = tempfile::tempdir().unwrap();
        let mut command = Command::new(format!("{TESTS}/../../.ci/isolated"));
        command.args(["--root", "python3", "-B", &judge, &released, round]);
        let output = run(command.env("TMPDIR", folder.path()), "");

        let said = said_by(&output);
        assert!(
            !output.status.success() && said.contains("FAILED") && said.contains(finding),
            "{round}: {said}"
        );
    }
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
