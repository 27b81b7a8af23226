//! Runs of `register_check.py`, which checks real servers under faults.

use crate::harness::cluster::reckon;
use crate::script::passes;

const SCRIPT: &str = "register_check.py";

#[test]
fn the_checker_names_planted_errors() {
    passes("register_check_test.py", &[]);
}

#[test]
#[ignore = "system"]
fn acknowledged_writes_survive_ten_seconds_of_kills() {
    passes(SCRIPT, &[reckon(), "--kill-loop", "--seconds=10"]);
}

#[test]
#[ignore = "long"]
fn full_acknowledged_writes_survive_a_minute_of_kills() {
    passes(SCRIPT, &[reckon(), "--kill-loop", "--seconds=60"]);
}

#[test]
#[ignore = "long"]
fn full_requests_are_linearizable_under_every_fault() {
    passes(SCRIPT, &[reckon()]);
}

#[test]
#[ignore = "long"]
fn full_requests_are_linearizable_during_an_upgrade_of_0_6() {
    let Some(released) = prerequisites::build("released", "RECKON_RELEASED_0_6") else {
        return;
    };
    passes(SCRIPT, &[reckon(), "--seed=2", "--upgrade-from", &released]);
}
