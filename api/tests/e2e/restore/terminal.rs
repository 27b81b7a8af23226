//! What `reckon restore` shows to an operator: the question before deletions, masked Secrets, escaped text and the hint at `-n`.

use std::process::{Command, Output};

use crate::harness::cluster::{Cluster, reckon, run, said_by};

/// Runs `reckon restore` on a pseudo-terminal, with util-linux's `script`, and types `input`.
fn on_terminal(cluster: &Cluster, arguments: &str, input: &str) -> Output {
    let mut script = Command::new("script");
    let command = format!(r#""$RECKON" restore {arguments}"#);
    script
        .args(["--quiet", "--return", "--command", &command, "/dev/null"])
        .env("SHELL", "/bin/sh")
        .env("RECKON", reckon())
        .env("KUBECONFIG", cluster.kubeconfig());
    run(&mut script, input)
}

#[test]
#[ignore = "system"]
fn restore_asks_before_deleting_and_prints_safe_text() {
    let mut cluster = Cluster::one_server();
    let version = "-o=jsonpath={.metadata.resourceVersion}";
    let at = cluster.kubectl(&[
        "create",
        "secret",
        "generic",
        "s",
        "--from-literal=k=first",
        version,
    ]);
    let exists = || {
        !cluster
            .kubectl(&["get", "cm", "new", "--ignore-not-found"])
            .is_empty()
    };

    // Flags, input, whether it asks, whether it restores. The first row leaves the object for the second.
    for (flags, input, asks, restores) in [
        ("", "\n", true, false),
        ("", "y\n", true, true),
        ("--yes", "", false, true),
    ] {
        if !exists() {
            cluster.kubectl(&["create", "configmap", "new"]);
        }
        let output = on_terminal(&cluster, &format!("-n default --at {at} {flags}"), input);
        let said = said_by(&output);
        let asked =
            said.contains("  configmaps/default/new\r\n") && said.contains("Continue? [y/N]");
        assert_eq!(
            (asked, output.status.success(), !exists()),
            (asks, restores, restores),
            "{said}"
        );
    }

    let patch =
        r#"{"stringData":{"k":"second"},"metadata":{"annotations":{"a":"\u001b[2K\nforged"}}}"#;
    cluster.kubectl(&["patch", "secret", "s", "-p", patch]);
    let first = "Zmlyc3Q=";
    for (flag, shows_value) in [
        ("--yes", false),
        ("--show-secrets", true),
        ("-ojson", false),
    ] {
        let said =
            said_by(&cluster.reckon(&["restore", "secret/s", "--at", &at, "--dry-run", flag]));
        assert_eq!(said.contains(first), shows_value, "{flag}: {said}");
        // A Secret's annotations are hidden with its values.
        assert_eq!(said.contains(r"[2K\nforged"), shows_value, "{flag}: {said}");
        assert!(!said.contains('\u{1b}'), "{said}");
    }
    // A restore that deletes nothing does not ask.
    let output = on_terminal(&cluster, &format!("secret/s --at {at}"), "");
    let said = said_by(&output);
    assert!(
        output.status.success() && said.contains("secrets/default/s reverted"),
        "{said}"
    );
    assert!(
        !said.contains(first) && !said.contains("Continue?"),
        "{said}"
    );

    let said = said_by(&cluster.reckon(&["restore", "ns/default", "--at", &at, "--dry-run"]));
    assert!(said.contains("use 'reckon restore -n default'"), "{said}");
    cluster.stop();
}
