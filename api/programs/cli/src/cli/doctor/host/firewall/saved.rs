//! Whether the files from which the host loads its firewall have an agent's tables, and how to save a ruleset without them.

use std::fs;
use std::path::PathBuf;

use crate::cli::doctor::report::{Check, Row};
use crate::installation::Installation;

/// Prints the ruleset without the agents' tables. docs/operate/networking.md has the same command.
const SAVE: &str =
    r"(echo 'flush ruleset'; nft list ruleset | sed -E '/^table \w+ reckon\S*[0-9a-f]{8}/,/^}/d')";
/// What the distributions' nftables services load.
const FILES: [&str; 3] = [
    "/etc/nftables.conf",
    "/etc/nftables.nft",
    "/etc/sysconfig/nftables.conf",
];
/// Where those files usually include others from.
const DIRECTORIES: [&str; 2] = ["/etc/nftables", "/etc/nftables.d"];

/// `has_agent_tables`: the kernel has some, so a ruleset that is saved now would too.
pub(super) fn check(installation: &Installation, has_agent_tables: bool) -> Vec<Row> {
    let mut rows = Vec::new();
    for file in files(installation) {
        let content = match fs::read(&file) {
            Ok(content) => content,
            Err(error) => {
                let why = format!("failed to read {}: {error}", file.display());
                rows.push(Check::Firewall.skipped(why));
                continue;
            }
        };
        let content = String::from_utf8_lossy(&content);
        let tables = Vec::from_iter(declared_tables(&content).filter(|name| is_agents(name)));
        if tables.is_empty() {
            continue;
        }

        let harm = if tables.iter().any(|name| name.contains("-guard-")) {
            "loading it fails while a NetworkPolicy is in force, or brings back old rules"
        } else {
            "loading it brings back old rules, which stay while the agent is down"
        };
        rows.push(Check::Firewall.finding(
            format!(
                "{} has Reckon's tables ({}); {harm}",
                file.display(),
                tables.join(", ")
            ),
            format!("delete them from the file, or replace it with the output of {SAVE}"),
        ));
    }

    if rows.is_empty() && has_agent_tables {
        rows.push(Check::Firewall.ok(format!(
            "the usual nftables files have none of Reckon's tables; to save the ruleset without them, use the output of {SAVE}"
        )));
    }
    rows
}

fn files(installation: &Installation) -> Vec<PathBuf> {
    let mut files = Vec::from(FILES.map(|file| installation.path(file)));
    for directory in DIRECTORIES {
        let entries = fs::read_dir(installation.path(directory));
        files.extend(entries.into_iter().flatten().flatten().map(|it| it.path()));
    }

    files.retain(|file| file.is_file());
    files.sort();
    files
}

/// The names in lines such as `table inet filter {`.
pub(super) fn declared_tables(content: &str) -> impl Iterator<Item = &str> {
    content.lines().filter_map(|line| {
        let declaration = line.trim_start().strip_prefix("table ")?;
        declaration.split_whitespace().nth(1)
    })
}

/// `reckon-services-ID`, `reckonID-guard-PID` and the like: the names that [`SAVE`] leaves out.
pub(super) fn is_agents(table: &str) -> bool {
    let Some(rest) = table.strip_prefix("reckon") else {
        return false;
    };
    let is_id = |part: &str| part.len() == 8 && part.bytes().all(|byte| byte.is_ascii_hexdigit());
    rest.split('-').any(is_id)
}
