//! Runs of `cluster_life.py`, which follows the manual's pages and rehearses a recovery after each step.

use crate::harness::cluster::reckon;
use crate::script::{long_tests, passes};

const SCRIPT: &str = "cluster_life.py";

#[test]
#[ignore = "system"]
fn a_cluster_starts_with_its_own_ca() {
    passes(SCRIPT, &[reckon(), "install_own_ca", "install_rsa_ca"]);
}

#[test]
#[ignore = "long"]
fn full_an_archive_moves_after_an_expiry_and_keeps_every_moment() {
    passes(SCRIPT, &[reckon(), "install+expire+move_archive"]);
}

#[test]
#[ignore = "system"]
fn a_cluster_is_recoverable_after_each_of_its_first_steps() {
    passes(SCRIPT, &[reckon(), "8", "--steps=5"]);
}

long_tests! {
    full_a_cluster_is_recoverable_all_its_life_in_order_1: passes(SCRIPT, &[reckon(), "1"]),
    full_a_cluster_is_recoverable_all_its_life_in_order_2: passes(SCRIPT, &[reckon(), "2"]),
    full_a_cluster_is_recoverable_all_its_life_in_order_3: passes(SCRIPT, &[reckon(), "3"]),
    full_a_cluster_is_recoverable_all_its_life_in_order_4: passes(SCRIPT, &[reckon(), "4"]),
    full_a_cluster_is_recoverable_all_its_life_in_order_8: passes(SCRIPT, &[reckon(), "8"]),
}
