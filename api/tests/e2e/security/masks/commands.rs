//! Every command of the reference, in every format.

use std::collections::BTreeSet;
use std::process::Output;

use parquet::file::reader::{FileReader, SerializedFileReader};

use super::{SECRET, Scene, User, assert_has_every_place};
use crate::harness::cluster::said_by;

/// Another test keeps this page equal to the program's commands.
const REFERENCE: &str = include_str!("../../../../../docs/reference/commands.md");

const STRUCTURED: &[&str] = &["", "-o json", "-o yaml"];
const WIDE: &[&str] = &["", "-o json", "-o yaml", "-o wide"];
const ALL: &[&str] = &["", "-o json", "-o yaml", "-o wide", "-o csv"];
const EXPORTS: &[&str] = &["--format jsonl", "--format audit", "--format parquet"];

/// The commands that print objects or their history, with their formats. Each succeeds for the administrator.
#[rustfmt::skip]
const READERS: &[(&str, &[&str])] = &[
    ("history -n shop --unfold", ALL),
    ("history secret/app -n shop", ALL),
    ("history configmap/app -n shop", STRUCTURED),
    ("history -n shop --field data", &["-o json"]),
    ("export -n shop", EXPORTS),
    ("get configmaps,pods,widgets -n shop --at FIRST", WIDE),
    ("get secrets -n shop --at FIRST", WIDE),
    ("get secret/app -n shop", STRUCTURED),
    ("diff -n shop --since FIRST --until SECOND --show-observed", STRUCTURED),
    ("diff secret/app -n shop --since FIRST", STRUCTURED),
    ("diff cronjob/app -n shop --since FIRST", STRUCTURED),
    ("blame secret/app -n shop --at FIRST", STRUCTURED),
    ("blame pod/app -n shop --at FIRST", STRUCTURED),
    ("why secret/app -n shop --revision SECRET_CHANGE", STRUCTURED),
    ("why configmap/app -n shop --revision MAP_CHANGE", STRUCTURED),
    ("why deployment/app -n shop", STRUCTURED),
    ("why -n shop --at SECOND", &["-o json"]),
    ("effects MAP_CHANGE -n shop", STRUCTURED),
    ("images -n shop --since FIRST", STRUCTURED),
    ("replay -n shop --since START --verbose", &["", "-o json"]),
    ("plan -n shop --at FIRST --delete statefulset/app", STRUCTURED),
    ("apply --atomic -n shop -f MANIFEST --dry-run", STRUCTURED),
    ("undo --since FIRST -n shop --dry-run", STRUCTURED),
    ("restore -n shop --at FIRST --dry-run", STRUCTURED),
];

/// These may fail, as over a conflict or a name that does not exist. None of them changes the scene.
const OTHERS: &[&str] = &[
    "undo MAP_CHANGE -n shop --dry-run",
    "undo MAP_CHANGE -n shop --dry-run -o json",
    "undo SECRET_CHANGE -n shop --dry-run -o json",
    "logs app -n shop --at FIRST",
    "access Viewer -o json",
    "status -o json",
    "member list -o json",
    "member can-stop server-1 -o json",
    "member history server-1 -o json",
    "member promote none",
    "member remove none",
    "member transfer-leader none",
    "token list -o json",
    "token delete none",
    "upgrade status -o json",
    "verify -o json",
    "checkpoint",
    "retention -o json",
    "hold --list -o json",
    "usage -o json",
    "certificate revocations -o json",
    "token-key list -o json",
    "token-key retire none",
    "secrets status -o json",
    "shred secret/none -n shop",
    "version -o json",
];

/// Whoever can read a backup needs no role, so only the administrator runs these.
const OF_THE_BACKUP: &[&str] = &[
    "backup list --backup BACKUP -o json",
    "backup verify --backup BACKUP -o json",
    "history secret/app -n shop --backup BACKUP -o json",
    "diff secret/app -n shop --since FIRST --backup BACKUP -o yaml",
    "export -n shop --backup BACKUP",
    "restore -n shop --at FIRST --backup BACKUP --dry-run -o json",
];

/// The commands that are not in the lists above, by the reason.
#[rustfmt::skip]
const NOT_RUN: &[(&str, &[&str])] = &[
    ("another part of this test runs it", &["mcp", "mirror", "kubeconfig", "backup create"]),
    ("it relays the routes, which this test tries", &["console"]),
    ("it carries values by design, and prints none", &["fork", "import", "recover"]),
    ("the tests of its bundle plant their own values", &["doctor"]),
    ("it runs or removes a member", &["up", "server", "agent", "uninstall"]),
    ("it reads no cluster", &["completion", "demo-image", "simulate", "secrets new-key"]),
    ("it changes the cluster's settings or keys, and prints no object", &[
        "member add", "token create", "upgrade finish", "clock correct", "backup expire", "backup restore-keys", "recovery-key create",
        "recovery-key replace", "retention set", "certificate revoke", "token-key rotate", "secrets enable", "secrets rotate",
    ]),
];

#[test]
fn every_command_is_known() {
    let headings = REFERENCE.lines().filter(|line| line.starts_with("##"));
    let commands =
        BTreeSet::from_iter(headings.filter_map(|it| Some(it.split_once(" reckon ")?.1)));
    assert!(commands.contains("member list"), "{commands:?}");

    let readers = READERS.iter().map(|(line, _)| line);
    let not_run = NOT_RUN.iter().flat_map(|(_, names)| *names);
    let known = Vec::from_iter(readers.chain(OTHERS).chain(OF_THE_BACKUP).chain(not_run));
    for command in commands {
        let prefix = format!("{command} ");
        assert!(
            known
                .iter()
                .any(|line| format!("{line} ").starts_with(&prefix)),
            "add a line that would make 'reckon {command}' print a masked value"
        );
    }
}

pub(super) fn check(scene: &Scene, user: User) {
    for (line, formats) in READERS {
        for format in *formats {
            let line = format!("{line} {format}");
            let output = scene.run(user, &line);
            let said = text_of(&line, &output);
            user.assert_no_leak(&line, &said);

            let is_refused = said.contains("forbidden") && user != User::Administrator;
            // A dry run exits with 1 if it would leave something, as the writer's leaves the Secret.
            let is_partial = user == User::Writer && said.contains("history/secrets");
            assert!(
                output.status.success() || is_refused || is_partial,
                "{user:?}: {line}: {said}"
            );
        }
    }

    for line in OTHERS {
        let said = said_by(&scene.run(user, line));
        user.assert_no_leak(line, &said);
        assert!(!said.contains("Usage:"), "{line}: {said}");
    }
    check_what_is_shown(scene, user);
}

/// A search that finds nothing would pass the checks above.
fn check_what_is_shown(scene: &Scene, user: User) {
    let text = |line: &str| text_of(line, &scene.run(user, line));
    for format in EXPORTS {
        let export = text(&format!("export -n shop {format}"));
        if user.sees_removed_values() {
            assert_has_every_place(format, &export);
        }
        assert!(export.contains("public-data-3"), "{user:?}: {format}");

        let with_secrets = text(&format!("export -n shop {format} --show-secrets"));
        assert_eq!(
            with_secrets.contains(SECRET[1]),
            user == User::Administrator,
            "{user:?}: {format}"
        );
    }

    let (before, after) = match user {
        User::Administrator | User::Auditor => ("vanished-data-1", "vanished-data-2"),
        User::Viewer | User::Writer => ("*** (before)", "*** (after)"),
    };
    for line in [
        "history configmap/app -n shop -o wide",
        "diff configmap/app -n shop --since FIRST --until SECOND",
        "why configmap/app -n shop --revision MAP_CHANGE -o json",
    ] {
        let said = text(line);
        let has_change = ["password", before, after]
            .iter()
            .all(|it| said.contains(it));
        assert!(has_change, "{user:?}: {line}: {said}");
    }
    for line in [
        "images -n shop --since FIRST",
        "get widgets -n shop --at FIRST",
    ] {
        let output = scene.run(user, line);
        assert!(
            output.status.success(),
            "{user:?}: {line}: {}",
            said_by(&output)
        );
    }
}

pub(super) fn check_the_backup(scene: &Scene) {
    for line in OF_THE_BACKUP {
        User::Administrator.assert_no_leak(line, &scene.reckon(line));
    }
    let shown = scene.reckon("export -n shop --backup BACKUP --show-secrets");
    assert!(shown.contains(SECRET[1]));
    assert_has_every_place("the backup", &shown);
}

/// Parquet is compressed, so its rows are read.
fn text_of(line: &str, output: &Output) -> String {
    if !line.contains("parquet") || !output.status.success() {
        return said_by(output);
    }
    let file = SerializedFileReader::new(bytes::Bytes::from(output.stdout.clone())).unwrap();
    let rows = file.get_row_iter(None).unwrap();
    rows.map(|row| row.unwrap().to_string()).collect()
}
