//! What tests need from outside the repository. A missing prerequisite fails its test, unless `RECKON_SKIP` names it.
//!
//! `None` means that the test, or that part of it, is to be skipped. The skip is then already recorded in the file `RECKON_SKIPPED`,
//! which `.ci/tests` prints at the end. `.ci/tools.toml` lists the names.
//! `.ci/verify` sets `RECKON_SKIP_MISSING`, which waives whatever is missing. It reads that file, and never counts such a test as passed.

use std::env;
use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};

mod isolation;
#[cfg(test)]
mod tests;

pub use isolation::require_isolation;

/// Whether the user has waived this prerequisite. If so, the running test is recorded as skipped.
#[must_use]
pub fn is_waived(name: &str) -> bool {
    let is_named =
        variable("RECKON_SKIP").is_some_and(|names| names.split(',').any(|it| it == name));
    if is_named {
        record_skip(name);
    }
    is_named
}

/// The path of a tool of `.ci/tools.toml` whose program has the tool's name.
#[track_caller]
pub fn program(name: &str) -> Option<String> {
    let folders = env::var_os("PATH").unwrap_or_default();
    let mut paths = env::split_paths(&folders).map(|folder| folder.join(name));
    let found = paths
        .find(|path| path.is_file())
        .map(|path| path.display().to_string());
    require(name, found, &format!("`.ci/fetch {name}` fetches it"))
}

/// The path of another build of Reckon, which an environment variable names.
#[track_caller]
pub fn build(name: &str, variable_name: &str) -> Option<String> {
    let found = variable(variable_name).filter(|path| Path::new(path).is_file());
    require(
        name,
        found,
        &format!("{variable_name} must name the program, which `make verify` builds"),
    )
}

/// A path among other projects' files, below `RECKON_REFERENCE`. A clone lacks them, so an unset variable counts as a waiver.
#[track_caller]
pub fn reference(path: &str) -> Option<PathBuf> {
    let folder = variable("RECKON_REFERENCE");
    if folder.is_none() {
        record_skip("reference");
        return None;
    }
    let found = folder.map(|folder| Path::new(&folder).join(path));
    require(
        "reference",
        found.filter(|path| path.exists()),
        &format!("RECKON_REFERENCE must name a folder that has {path}"),
    )
}

/// Any other prerequisite. Panics with the advice if it was neither found nor waived.
#[track_caller]
pub fn require<T>(name: &str, found: Option<T>, advice: &str) -> Option<T> {
    if is_waived(name) {
        return None;
    }
    if found.is_none() && variable("RECKON_SKIP_MISSING").is_some() {
        record_skip(name);
        return None;
    }

    assert!(
        found.is_some(),
        "the prerequisite '{name}' is missing: {advice}. To skip its tests, set RECKON_SKIP={name}"
    );
    found
}

fn variable(name: &str) -> Option<String> {
    env::var(name).ok().filter(|value| !value.is_empty())
}

fn running_test() -> String {
    if let Some(program) = variable("NEXTEST_BINARY_ID")
        && let Some(test) = variable("NEXTEST_TEST_NAME")
    {
        return format!("{program} {test}");
    }

    // The test harness names each thread after its test.
    std::thread::current()
        .name()
        .unwrap_or("unnamed")
        .to_owned()
}

fn record_skip(name: &str) {
    let line = format!("{name}: {}\n", running_test());
    eprint!("skipped without {line}");
    if let Some(path) = variable("RECKON_SKIPPED") {
        let file = File::options().append(true).open(&path);
        if let Err(error) = file.and_then(|mut file| file.write_all(line.as_bytes())) {
            panic!("failed to record a skipped test in {path}: {error}");
        }
    }
}
