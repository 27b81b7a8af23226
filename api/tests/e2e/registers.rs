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
fn full_requests_are_linearizable_during_an_upgrade_of_0_5() {
    check_upgrade("RECKON_RELEASED_0_5");
}

#[test]
#[ignore = "long"]
fn full_requests_are_linearizable_during_an_upgrade_of_0_4() {
    check_upgrade("RECKON_RELEASED_0_4");
}

/// `variable` names the released program.
fn check_upgrade(variable: &str) {
    let Some(released) = prerequisites::build("released", variable) else {
        return;
    };
    passes(SCRIPT, &[reckon(), "240", "2", "--upgrade-from", &released]);
}
