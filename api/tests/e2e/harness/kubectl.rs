//! The real kubectl, which only the system tests have.

use std::path::Path;
use std::process::Command;

use serde_json::Value;

use super::unwell;

pub fn program() -> String {
    std::env::var("RECKON_KUBECTL").unwrap_or_else(|_| "kubectl".to_string())
}

/// With a home of its own, so that no discovery of another cluster is cached.
pub(super) fn command(home: &Path, kubeconfig: &Path, arguments: &[&str]) -> Command {
    let mut command = Command::new(program());
    command
        .env("HOME", home)
        .env("KUBECONFIG", kubeconfig)
        .env_remove("KUBERC")
        .args(arguments);
    command
}

/// Runs while a test panics, so it must not panic itself.
pub(super) fn print_unhealthy(home: &Path, kubeconfig: &Path) {
    let list = |kind: &str| -> Value {
        let arguments = ["get", kind, "-A", "-o", "json", "--request-timeout=5s"];
        let output = command(home, kubeconfig, &arguments).output();
        serde_json::from_slice(&output.map_or_default(|it| it.stdout)).unwrap_or_default()
    };
    if kubeconfig.exists() {
        let unhealthy = unwell::say(&list("nodes"), &list("pods"));
        eprintln!("--- unhealthy nodes and pods:\n{unhealthy}");
    }
}
