//! The program without a cluster: its help, its completion, and how it refuses what needs the full program.
//!
//! Because this test exists, cargo builds the program with the tests, and the end-to-end tests run it too.

#![allow(
    clippy::unwrap_used,
    reason = "clippy does not count the functions of an integration test as test code"
)]

use std::process::Command;

const PROGRAM: &str = env!("CARGO_BIN_EXE_kubectl-reckon");

/// The exit code, and both streams.
fn run(line: &str) -> (i32, String) {
    let mut command = Command::new(PROGRAM);
    command
        .env("KUBECONFIG", "/nonexistent")
        .args(line.split(' '));
    let output = command.output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    (output.status.code().unwrap(), text)
}

#[test]
fn what_needs_the_full_program_says_so() {
    for (line, usage) in [
        ("up", "up"),
        ("server --init --data-dir d", "server"),
        (
            "--context a -n b backup create --backup file:///b",
            "backup",
        ),
        ("fork --help", "fork"),
        ("history pods --backup file:///b", "history --backup"),
        ("diff --since 1 --backup file:///b", "diff --backup"),
        ("export --backup file:///b", "export --backup"),
        ("export --to-etcd http://etcd.invalid", "export --to-etcd"),
        ("replay --backup file:///b", "replay --backup"),
        ("restore --backup file:///b -n shop", "restore --backup"),
        (
            "verify --checkpoint c --backup file:///b",
            "verify --backup",
        ),
        ("secrets new-key /nonexistent/key", "secrets new-key"),
    ] {
        let (code, text) = run(line);
        let expected = format!("error: '{usage}' needs the full program");
        assert!(
            code == 1 && text.starts_with(&expected),
            "{line}: {code} {text}"
        );
    }
}

#[test]
fn help_lists_only_the_commands_that_work() {
    let (code, help) = run("--help");
    assert!(
        code == 0 && help.contains("Usage: kubectl reckon <COMMAND>"),
        "{help}"
    );
    let lists = |name: &str| help.contains(&format!("\n  {name} "));
    for name in [
        "history", "diff", "why", "undo", "restore", "export", "console", "status", "upgrade",
        "verify",
    ] {
        assert!(lists(name), "{name}: {help}");
    }
    assert!(
        !lists("server") && !lists("backup") && !help.contains("Adopt"),
        "{help}"
    );
    let (code, text) = run("histroy");
    assert!(code == 2 && text.contains("'history'"), "{text}");
}

#[test]
fn bash_completes_the_flags_of_a_command() {
    let script = r#"source <("$0" completion bash); COMP_WORDS=(kubectl-reckon restore --dry); COMP_CWORD=2
        function=$(complete -p kubectl-reckon); function=${function#*-F }
        ${function%% *} kubectl-reckon --dry restore; echo "${COMPREPLY[@]}""#;
    let output = Command::new("bash")
        .args(["-c", script, PROGRAM])
        .output()
        .unwrap();
    assert_eq!(
        String::from_utf8_lossy(&output.stdout),
        "--dry-run\n",
        "{output:?}"
    );
}
