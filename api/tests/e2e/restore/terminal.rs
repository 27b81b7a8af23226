//! What `reckon restore` shows to an operator: the question before deletions, masked Secrets, escaped text and the hint at `-n`.

use crate::harness::cluster::{Cluster, said_by};
use crate::harness::terminal::Terminal;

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

    // Flags, the answer if it asks, whether it restores. The first row leaves the object for the second.
    for (flags, answer, restores) in [
        ("", Some(""), false),
        ("", Some("y"), true),
        ("--yes", None, true),
    ] {
        if !exists() {
            cluster.kubectl(&["create", "configmap", "new"]);
        }
        let arguments = format!("restore -n default --at {at} {flags}");
        let mut terminal = Terminal::start(&cluster, &arguments);
        if let Some(answer) = answer {
            let asked = terminal.question();
            let is_named = asked.ends_with("  configmaps/default/new\r\nContinue? ");
            assert!(is_named, "{asked}");
            terminal.answer(answer);
        }

        let (has_succeeded, said) = terminal.end();
        assert_eq!((has_succeeded, !exists()), (restores, restores), "{said}");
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
    let terminal = Terminal::start(&cluster, &format!("restore secret/s --at {at}"));
    let (has_succeeded, said) = terminal.end();
    assert!(
        has_succeeded && said.contains("secrets/default/s reverted"),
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
