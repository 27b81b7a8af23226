//! Runs a script of the repository as a test, so that it has a time-out and counts in the summary.

use std::path::Path;
use std::process::Command;

use crate::harness::cluster::{run, said_by};

/// The folder `api/tests`.
pub const TESTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests");

/// Makes a long test of each `NAME: CALL`.
macro_rules! long_tests {
    ($($name:ident: $call:expr,)*) => {$(
        #[test]
        #[ignore = "long"]
        fn $name() {
            $call;
        }
    )*};
}
pub(crate) use long_tests;

/// `script` is relative to [`TESTS`]. It gets a temporary home and `RECKON_LOGS`, which are kept if it fails.
#[track_caller]
pub fn passes(script: &str, arguments: &[&str]) {
    passes_with(script, arguments, &[]);
}

/// Like [`passes`], with more environment variables.
#[track_caller]
pub fn passes_with(script: &str, arguments: &[&str], variables: &[(&str, &str)]) {
    let folder = tempfile::tempdir().unwrap();
    let mut command = Command::new(if script.ends_with(".py") {
        "python3"
    } else {
        "bash"
    });
    command.arg(Path::new(TESTS).join(script)).args(arguments);
    command.envs([("HOME", folder.path()), ("RECKON_LOGS", folder.path())]);
    command.env("PYTHONDONTWRITEBYTECODE", "1");
    command.envs(variables.iter().copied());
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
    // The script skips its tests of the manual by itself. This puts that on record.
    let _ = ["mdbook", "lychee"].map(prerequisites::is_waived);
    passes("../../.ci/tools_test.py", &[]);
}

#[test]
fn make_verify_records_resumes_and_reports() {
    passes("../../.ci/verify_test.py", &[]);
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
