//! Scripts with golden output: `tests/scripts/*.txt`. A block is commands, `----`, and what they print; UPDATE_GOLDEN=1 writes the output anew.
//! SCRIPTS=PREFIX,… runs only the scripts whose names start with one of the prefixes. `commands.rs` lists the commands.

// The scripts are files, and a variable says whether to write them; the reconcilers themselves may do neither.
#![allow(clippy::disallowed_methods)]

mod autoscaling;
mod batch;
mod commands;
mod devices;
mod endpoints;
mod nodes;
mod scheduling;
mod show;
mod storage;

use crate::testbed::Bed;
use eventstore::Digest;
use reconcilers::LOGIC;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;

#[test]
fn scripts() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/scripts");
    let mut paths: Vec<_> = std::fs::read_dir(folder)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "txt"))
        .collect();
    paths.sort();
    assert!(paths.len() >= 8, "the scripts are gone");
    let selected = std::env::var("SCRIPTS").ok();
    if let Some(prefixes) = &selected {
        paths.retain(|path| {
            let name = path.file_name().unwrap().to_string_lossy();
            prefixes.split(',').any(|prefix| name.starts_with(prefix))
        });
        assert!(!paths.is_empty(), "no script starts with {prefixes}");
    }
    let update = std::env::var_os("UPDATE_GOLDEN").is_some();
    let mut wrong = Vec::new();
    let mut levelled = BTreeSet::new();
    let mut decisions = String::new();
    for path in paths {
        let written = std::fs::read_to_string(&path).unwrap();
        eprintln!("{}", path.display());
        let (played, bed) = play(&written);
        levelled.extend(bed.levelled);
        let name = path.file_stem().unwrap().to_string_lossy();
        writeln!(
            decisions,
            "{name} {} {}",
            commands_digest(&written),
            short(bed.decisions)
        )
        .unwrap();
        if update {
            std::fs::write(&path, &played).unwrap();
        } else if played != written {
            let first = written
                .lines()
                .zip(played.lines())
                .enumerate()
                .find(|(_, (written, played))| written != played);
            let (line, (expected, got)) =
                first.unwrap_or((written.lines().count(), ("(the end)", "(more)")));
            wrong.push(format!(
                "{}:{}\n  expected {expected}\n  got      {got}",
                path.display(),
                line + 1
            ));
        }
    }
    assert!(
        wrong.is_empty(),
        "{}\nUPDATE_GOLDEN=1 writes them anew",
        wrong.join("\n")
    );
    if selected.is_some() {
        return;
    }
    let every: BTreeSet<&str> = reconcilers::all(&reconcilers::Config::default())
        .iter()
        .map(|reconciler| reconciler.name())
        .collect();
    assert_eq!(
        levelled, every,
        "every reconciler proposes something in some script, and decides nothing on its own result"
    );
    check_logic_version(&format!("{folder}/DECISIONS"), &decisions, update);
}

/// Replay trusts that one logic version always makes the same decisions. The file holds that version, and for each script a digest of its
/// commands and one of its decisions. Even UPDATE_GOLDEN accepts other decisions for the same commands only under a new version.
fn check_logic_version(path: &str, decisions: &str, update: bool) {
    let (pinned, header) = (
        std::fs::read_to_string(path).unwrap(),
        format!("LOGIC {LOGIC}\n"),
    );
    let same_logic = pinned.strip_prefix(&header).unwrap_or_default();
    let by_script = same_logic.lines().filter_map(|line| line.rsplit_once(' '));
    let by_script: BTreeMap<&str, &str> = by_script.collect();
    for (script, digest) in decisions.lines().filter_map(|line| line.rsplit_once(' ')) {
        assert!(
            by_script.get(script).is_none_or(|pinned| *pinned == digest),
            "the decisions of the script {script} have changed: raise LOGIC in src/runtime/round.rs, then run with UPDATE_GOLDEN=1"
        );
    }
    let current = header + decisions;
    if update {
        std::fs::write(path, &current).unwrap();
    } else {
        assert_eq!(
            pinned, current,
            "{path} is out of date: run with UPDATE_GOLDEN=1"
        );
    }
}

/// Of a script without its output and comments.
fn commands_digest(script: &str) -> String {
    let blocks = script.split("\n\n");
    let lines = blocks.flat_map(|block| block.lines().take_while(|line| *line != "----"));
    let commands = lines.filter(|line| !line.is_empty() && !line.starts_with('#'));
    short(Digest::of(&Vec::from_iter(commands.map(str::as_bytes))))
}

fn short(digest: Digest) -> String {
    digest.to_string()[..16].to_owned()
}

/// The script with its output as it is now, and the testbed after it.
fn play(script: &str) -> (String, Bed) {
    let mut bed = Bed::new();
    // Scripts keep their objects in `default`, so it stands for an ordinary namespace.
    bed.admission.default_is_deletable = true;
    bed.settle();
    bed.told.clear();
    let mut out = String::new();
    let mut printed = String::new();
    let mut lines = script.lines().peekable();
    while let Some(line) = lines.next() {
        writeln!(out, "{line}").unwrap();
        if line == "----" {
            for old in lines.by_ref() {
                if old.is_empty() {
                    break;
                }
            }
            out.push_str(&std::mem::take(&mut printed));
            out.push('\n');
        } else if !line.is_empty() && !line.starts_with('#') {
            let mut command = line.to_owned();
            while let Some(more) = lines.next_if(|next| next.starts_with(' ')) {
                writeln!(out, "{more}").unwrap();
                command.push_str(more);
            }
            commands::run(&mut bed, &command, &mut printed);
        }
    }
    // This ends with a resync, which fails if it writes something that no trigger had woken.
    bed.settle();
    out.truncate(out.trim_end().len());
    out.push('\n');
    (out, bed)
}
