//! Runs a script of the repository as a test, so that it has a time-out and counts in the summary.

use std::path::Path;
use std::process::Command;

use crate::harness::cluster::{run, said_by};

/// The folder `api/tests`.
pub const TESTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests");

/// `script` is relative to [`TESTS`]. It gets a temporary home and `RECKON_LOGS`, which are kept if it fails.
#[track_caller]
pub fn passes(script: &str, arguments: &[&str]) {
    let folder = tempfile::tempdir().unwrap();
    let mut command = Command::new(if script.ends_with(".py") {
        "python3"
    } else {
        "bash"
    });
    command.arg(Path::new(TESTS).join(script)).args(arguments);
    command.envs([("HOME", folder.path()), ("RECKON_LOGS", folder.path())]);
    command.env("PYTHONDONTWRITEBYTECODE", "1");
    let output = run(&mut command, "");
    println!("{}", said_by(&output));
    assert!(
        output.status.success(),
        "{script} failed; its files are in {}",
        folder.keep().display()
    );
}

#[test]
#[ignore = "system"]
fn the_conformance_runner_passes_its_tests() {
    passes("conformance/conformance_test.py", &[]);
}

#[test]
#[ignore = "system"]
fn the_fetcher_and_the_test_runner_pass_their_tests() {
    passes("../../.ci/tools_test.py", &[]);
}

#[test]
fn the_differential_judge_names_planted_faults() {
    passes("differential/judge_test.py", &[]);
}

#[test]
fn the_scripts_harness_passes_its_tests() {
    passes("lab_test.py", &[]);
    passes("launcher_test.py", &[]);
}
