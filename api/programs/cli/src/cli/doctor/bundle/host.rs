//! A bundle's files from this machine: settings, logs and firewall rules. It takes no file from a data directory.

use std::fs::{self, File};
use std::io::{ErrorKind, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

use anyhow::Result;

use super::contents::Contents;
use super::redact::MASK;
use crate::cli::doctor::program;
use crate::installation::{Installation, Part};

const MAX_LOG_BYTES: u64 = 4 << 20;
const JOURNAL_LINES: &str = "--lines=10000";

pub async fn collect(contents: &mut Contents, installation: &Installation, parts: &[Part]) {
    for part in parts {
        let role = part.role;
        let mut config = part.config.clone();
        if let Some(token) = config.get_mut("token") {
            contents
                .known
                .add(token.as_str().unwrap_or_default().as_bytes());
            *token = MASK.into();
        }
        contents.json(
            &format!("host/{role}-settings.json"),
            Ok(serde_json::json!(config)),
        );
        let name = format!("host/{role}-environment.txt");
        match fs::read_to_string(installation.config_file(role).with_extension("env")) {
            Ok(text) => {
                let names = variables(&text, contents);
                contents.text(&name, Ok(names));
            }
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => contents.lacks(&name, error),
        }
        let name = format!("logs/{role}-journal.log");
        if installation.has_systemd() {
            let unit = format!("--unit={}", role.unit());
            let arguments = [
                unit.as_str(),
                JOURNAL_LINES,
                "--output=short-iso",
                "--no-pager",
            ];
            let journal = program::output("journalctl", &arguments).await;
            contents.text(&name, journal.map_err(Into::into));
        } else {
            contents.lacks(&name, "the host does not run systemd; name logs with --log");
        }
    }
    if !parts.is_empty() {
        let rules = program::output("nft", &["--terse", "list", "ruleset"]).await;
        contents.text("host/nftables.txt", rules.map_err(Into::into));
    }
}

/// The names in a unit's environment file. Values that look like credentials are masked in all other files too.
fn variables(text: &str, contents: &mut Contents) -> String {
    let mut names = String::new();
    for (name, value) in text.lines().filter_map(|line| line.trim().split_once('=')) {
        // A line within a quoted value may end in base64's padding.
        let is_name = |c: char| c.is_ascii_uppercase() || c.is_ascii_digit() || c == '_';
        let name = name.trim();
        if !name.chars().all(is_name) && !name.ends_with("_proxy") {
            continue;
        }
        if ["KEY", "SECRET", "TOKEN", "PASS"]
            .iter()
            .any(|it| name.contains(it))
        {
            contents
                .known
                .add(value.trim().trim_matches(['"', '\'']).as_bytes());
        }
        names += &format!("{name}\n");
    }
    names
}

pub fn logs(contents: &mut Contents, paths: &[PathBuf]) {
    for (number, path) in (1..).zip(paths) {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        contents.text(&format!("logs/{number}-{name}"), tail(path));
    }
}

/// Whole lines only, because half a credential would not be recognized.
fn tail(path: &Path) -> Result<String> {
    let (mut file, mut bytes) = (File::open(path)?, Vec::new());
    let start = file.metadata()?.len().saturating_sub(MAX_LOG_BYTES);
    if start > 0 {
        file.seek(SeekFrom::Start(start))?;
    }
    file.take(MAX_LOG_BYTES).read_to_end(&mut bytes)?;
    let text = String::from_utf8_lossy(&bytes);
    let whole = text.split_once('\n').filter(|_| start > 0);
    Ok(whole.map_or(&*text, |(_, rest)| rest).to_owned())
}
