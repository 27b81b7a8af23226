//! The packages in an emulated Debian with systemd: the scripts of `api/tests/host`.

use crate::harness::cluster::reckon;
use crate::script::{long_tests, passes_with};

fn passes_in_a_guest(script: &str) {
    let found = std::env::var("RECKON_PACKAGES").ok();
    let advice = "RECKON_PACKAGES must name the folder that `make guest` prints";
    if let Some(packages) = prerequisites::require("guest", found, advice) {
        passes_with(script, &[reckon()], &[("PACKAGES", &packages)]);
    }
}

long_tests! {
    full_the_units_survive_a_reboot_and_a_power_cut: passes_in_a_guest("host/run"),
    full_install_sh_joins_two_machines_by_wireguard: passes_in_a_guest("host/wireguard"),
    full_the_compose_example_runs: passes_in_a_guest("host/compose"),
}
