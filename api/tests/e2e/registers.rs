//! Runs of `register_check.py`, which checks real servers for linearizability under faults.

use crate::harness::cluster::reckon;
use crate::script::passes;

const SCRIPT: &str = "register_check.py";

#[test]
fn the_checker_names_planted_errors() {
    passes("register_check_test.py", &[]);
}

#[test]
#[ignore = "long"]
fn full_requests_are_linearizable_under_faults() {
    passes(SCRIPT, &[reckon(), "360", "1"]);
}

#[test]
#[ignore = "long"]
fn full_requests_are_linearizable_during_an_upgrade_from_0_4() {
    let Some(released) = prerequisites::build("released", "RECKON_RELEASED_0_4") else {
        return;
    };
    passes(SCRIPT, &[reckon(), "240", "2", "--upgrade-from", &released]);
}
