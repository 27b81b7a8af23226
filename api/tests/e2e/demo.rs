//! `make demo`. The script checks each of its results.

use std::process::Command;

use crate::harness::cluster::{alone, free_ports, reckon};
use crate::harness::hosts::succeed;
use crate::script::TESTS;

#[test]
fn the_demo_survives_a_kill_undoes_a_change_and_recovers() {
    let (_alone, temporary) = (alone(), tempfile::tempdir().unwrap());
    let mut demo = Command::new(format!("{TESTS}/../../examples/demo"));
    demo.args([reckon(), &free_ports().to_string()]);
    let printed = succeed(demo.env("TMPDIR", temporary.path()), "");
    for part in [
        "$ kill -9 ",
        "$ reckon undo ",
        "$ reckon recover ",
        "All checks passed",
    ] {
        assert!(printed.contains(part), "{printed}");
    }
    assert_eq!(temporary.path().read_dir().unwrap().count(), 0);
}
