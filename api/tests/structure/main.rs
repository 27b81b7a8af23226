//! The structure that docs/internals/architecture.md describes: packages depend on each other in one direction, and so do their folders.

#![allow(
    clippy::unwrap_used,
    reason = "clippy does not count the functions of an integration test as test code"
)]

mod feature_gates;
mod folders;
mod hot_code;
mod module_tree;
mod packages;
mod tour;

use serde_json::Value;
use std::process::Command;

/// The workspace's packages, as `cargo metadata` lists them.
fn workspace_packages() -> Vec<Value> {
    let output = Command::new(env!("CARGO"))
        .args(["metadata", "--no-deps", "--offline", "--format-version=1"])
        .output()
        .unwrap();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    let mut metadata: Value = serde_json::from_slice(&output.stdout).unwrap();
    serde_json::from_value(metadata["packages"].take()).unwrap()
}

#[test]
fn tests_and_seeds_run_with_the_assertions_of_raft() {
    let manifest: toml::Table = include_str!("../../../Cargo.toml").parse().unwrap();
    for profile in ["dev", "seeds"] {
        for package in ["openraft", "validit"] {
            let setting = &manifest["profile"][profile]["package"][package]["debug-assertions"];
            assert_eq!(setting.as_bool(), Some(true), "{package} in {profile}");
        }
    }
}

#[test]
fn hidden_resources_are_named_only_in_their_table() {
    let sources = workspace_packages().into_iter().map(|it| {
        it["manifest_path"]
            .as_str()
            .unwrap()
            .replace("Cargo.toml", "src")
    });
    let found = Command::new("grep")
        .args([
            "-rl",
            "--exclude=tests.rs",
            "--exclude-dir=tests",
            "\"~[a-z]",
        ])
        .args(sources)
        .output()
        .unwrap();
    let found = String::from_utf8(found.stdout).unwrap();
    assert!(
        found.lines().count() == 1 && found.contains("eventstore/src/hidden.rs"),
        "{found}"
    );
}
