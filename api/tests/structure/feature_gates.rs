//! Checks the table of Kubernetes' feature gates, and that the compatibility page follows from it. UPDATE_GOLDEN=1 rewrites the page.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

const TABLE: &str = "api/tests/compatibility/feature_gates.txt";
const PAGE: &str = "docs/reference/compatibility.md";
const MARK: &str = "<!-- generated from feature_gates.txt -->\n";
const STATES: [&str; 4] = ["absent", "untested", "irrelevant", "done"];

fn path(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../../..")
        .join(name)
}

fn read(name: &str) -> String {
    fs::read_to_string(path(name)).expect(name)
}

/// Each has the gates, their state, and the evidence or the reason.
fn rows(table: &str) -> impl Iterator<Item = (&str, &str, &str)> {
    table
        .lines()
        .filter(|it| !it.is_empty() && !it.starts_with('#'))
        .map(|line| {
            let (gates, rest) = line.split_once(" = ").expect(line);
            let (state, detail) = rest.split_once(' ').expect(line);
            (gates, state, detail)
        })
}

#[test]
fn each_gate_has_one_state_with_its_evidence() {
    let (table, mut names) = (read(TABLE), BTreeSet::new());
    for (gates, state, detail) in rows(&table) {
        assert!(
            STATES.contains(&state) && gates.split(' ').all(|it| names.insert(it)),
            "{gates}"
        );
        if matches!(state, "done" | "untested") {
            let (file, text) = detail.split_once(' ').expect(gates);
            assert!(read(file).contains(text), "{gates}: {file} lacks {text}");
        }
    }
    let title = format!(
        "# The {} feature gates that are on by default in Kubernetes 1.{}.",
        names.len(),
        types::kubernetes_minor()
    );
    assert_eq!(table.lines().next(), Some(&*title));
}

#[test]
fn the_compatibility_page_has_the_absent_gates() {
    let table = read(TABLE);
    let absent = Vec::from_iter(rows(&table).filter(|(_, state, _)| *state == "absent"));
    let names = absent.iter().flat_map(|(gates, ..)| gates.split(' '));
    let mut text = format!("\n### Absent, in whole or in part ({})\n\n", names.count());
    text += "| Gates | In Reckon |\n|---|---|\n";
    for (gates, _, reason) in absent {
        text += &format!("| {} | {reason} |\n", gates.replace(' ', ", "));
    }

    let page = read(PAGE);
    let parts = Vec::from_iter(page.split(MARK));
    let wanted = [parts[0], &(text + "\n"), parts[2]].join(MARK);
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        fs::write(path(PAGE), &wanted).unwrap();
    }
    assert!(
        read(PAGE) == wanted,
        "{PAGE} is out of date; run 'make reference'"
    );
}
