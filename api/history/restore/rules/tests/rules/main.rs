//! Runs the scripts of `tests/scripts`. No controller runs: a script makes their writes itself. `RECKON_UPDATE=1` rewrites the results.
//!
//! | Line | Meaning |
//! |---|---|
//! | `== TITLE` | a new cluster, which is a mirror if the title begins with `A mirror` |
//! | `WHO VERB KIND/NAME [YAML]` | `create`, `patch`, `status`, `delete`, `foreground` and `orphan` (its other policies), `remove` (no grace period) or `find` (as an import does) |
//! | `define GROUP KIND SCOPE`, `bind CLAIM VOLUME [YAML]` | a definition; a claim with a built-in or, if it is named `csi`, another volume |
//! | `mark NAME` | `$NAME` becomes the newest revision. `$command` is the last command's id, and `$owner(KIND/NAME)` a controller reference |
//! | `operation NAME` | `$NAME` becomes the id of the newest write's operation |
//! | `run YAML`, `yes`, `no`, `cure`, `afterwards` | a request for the namespace `default`; the last result's first answer, its cures, or its command for after git |
//! | `try YAML` | a `run` whose writes are forgotten afterwards |
//! | `preview YAML` | a dry run, whose token becomes `$token` |
//! | `meanwhile LINE` | runs when the next request waits or watches |
//! | `recover REVISION [running [POINTER…]]` | a recovery's notes and changes; with `--keep-running`, and these fields |
//! | `recover REVISION without-nodes` | the same with `--without-nodes` |
//! | `bound N`, `forbid RESOURCE` | from now on, a walk reads at most N versions; the caller may not read that resource |
//! | `prune RESOURCE` | from now on, a read of that resource's past versions fails with 410 |
//! | `ready pods/NAME [YAML]` | a ready pod on the node `n`, whose uid becomes `$uid` |
//! | `let NAME TEXT` | `$NAME` becomes the text, in this and all later clusters of the script |
//! | `show KIND/NAME POINTER…` | which of the name's uids the object has, and these fields |
//! | `> TEXT` | the result of the line before |
//!
//! WHO is a user, `sa:NAME`, `node:NAME` or `controller`, then optionally `+MANAGER` and `#SESSION`.
#![allow(clippy::unwrap_used, clippy::disallowed_methods)]

mod cluster;
mod faults;
mod memory;
mod requests;
mod unreadable_revocations;

/// With `fails_reads`, each read of history first fails in turn, and each failure must fail its request.
fn check(name: &str, fails_reads: bool) {
    let path = format!("{}/tests/scripts/{name}.txt", env!("CARGO_MANIFEST_DIR"));
    let (script, mut cluster, mut result) =
        (std::fs::read_to_string(&path).unwrap(), None, String::new());
    let mut texts = Vec::new();
    for line in script.lines().filter(|line| !line.starts_with('>')) {
        println!("{line}");
        result += &format!("{line}\n");
        if let Some((name, text)) = line.strip_prefix("let ").and_then(|it| it.split_once(' ')) {
            texts.push((format!("${name}"), text));
            continue;
        }

        let mut line = line.to_owned();
        for (name, text) in texts.iter().rev() {
            line = line.replace(name, text);
        }
        let line = line.as_str();
        match line.strip_prefix("== ") {
            Some(title) => {
                let new = cluster.insert(cluster::Cluster::new(eventstore::MAX_SUPPORTED_VERSION));
                new.is_mirror = title.starts_with("A mirror");
                new.caller.is_on_mirror = new.is_mirror;
                new.history.faults.enable(fails_reads);
            }
            None if line.is_empty() || line.starts_with('#') => {}
            None => result.extend(
                cluster
                    .as_mut()
                    .unwrap()
                    .line(line)
                    .iter()
                    .map(|it| format!("> {it}\n")),
            ),
        }
    }
    if std::env::var("RECKON_UPDATE").is_ok() {
        return std::fs::write(path, result).unwrap();
    }
    for (number, (is, expected)) in (1..).zip(result.split('\n').zip(script.split('\n'))) {
        assert_eq!(is, expected, "{name}.txt:{number}");
    }
    assert_eq!(result, script);
}

macro_rules! scripts {
    ($($name:ident),*) => {
        $(
            #[test]
            fn $name() {
                check(stringify!($name), false);
            }
        )*

        #[test]
        #[ignore = "long"]
        fn full_each_failed_read_of_every_script_fails_its_request() {
            $(check(stringify!($name), true);)*
        }
    };
}

#[test]
fn each_failed_read_fails_its_request() {
    check("unreadable_history", true);
}

scripts!(
    selection,
    operations,
    live_state,
    programs,
    identity,
    revoked,
    recovery_revoked,
    pending_deletions,
    cleanup,
    claims,
    snapshots,
    irreversible,
    keep_running,
    recovery_managers,
    answers,
    confirmations,
    merging,
    pods,
    second_writers,
    unchecked,
    argo_cd,
    flux,
    predecessors
);
