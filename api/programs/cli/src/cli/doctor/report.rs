//! The results of the checks, and their text form.

use std::fmt;

use clap::ValueEnum;
use client::output::escape;
use serde::Serialize;

/// In the order of the output.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum Check {
    Configuration,
    Programs,
    Kernel,
    Ports,
    Firewall,
    Routes,
    Servers,
    Majority,
    Health,
    TimeSync,
    Clock,
    DiskSpace,
    DiskLatency,
    History,
    Certificates,
    Recovery,
    Nodes,
    Source,
}

impl fmt::Display for Check {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let value = self.to_possible_value().ok_or(fmt::Error)?;
        f.write_str(value.get_name())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Outcome {
    Ok,
    /// Worth knowing, and possibly intended.
    Note,
    /// A fault to repair.
    Finding,
    /// The check could not run.
    Skipped,
}

#[derive(Clone, Debug, Serialize)]
pub struct Row {
    pub check: Check,
    pub result: Outcome,
    pub message: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub remedy: Option<String>,
}

impl Check {
    fn row(self, result: Outcome, message: String, remedy: Option<String>) -> Row {
        Row {
            check: self,
            result,
            message,
            remedy,
        }
    }

    pub fn ok(self, message: impl Into<String>) -> Row {
        self.row(Outcome::Ok, message.into(), None)
    }

    pub fn note(self, message: impl Into<String>, remedy: impl Into<String>) -> Row {
        self.row(Outcome::Note, message.into(), Some(remedy.into()))
    }

    pub fn finding(self, message: impl Into<String>, remedy: impl Into<String>) -> Row {
        self.row(Outcome::Finding, message.into(), Some(remedy.into()))
    }

    pub fn skipped(self, why: impl Into<String>) -> Row {
        self.row(Outcome::Skipped, why.into(), None)
    }
}

/// The command's output.
#[derive(Serialize)]
pub struct Report {
    pub findings: usize,
    notes: usize,
    skipped: usize,
    host: Vec<Row>,
    cluster: Vec<Row>,
}

impl Report {
    /// The rows of each check in `skip` become one that says so.
    pub fn new(mut host: Vec<Row>, mut cluster: Vec<Row>, skip: &[Check]) -> Self {
        for rows in [&mut host, &mut cluster] {
            for row in rows.iter_mut().filter(|row| skip.contains(&row.check)) {
                *row = row.check.skipped("excluded by --skip");
            }
            rows.sort_by_key(|row| row.check);
            rows.dedup_by(|one, other| one.check == other.check && one.message == other.message);
        }
        let all = host.iter().chain(&cluster);
        let count = |result| all.clone().filter(|row| row.result == result).count();
        Self {
            findings: count(Outcome::Finding),
            notes: count(Outcome::Note),
            skipped: count(Outcome::Skipped),
            host,
            cluster,
        }
    }

    pub fn text(&self) -> String {
        let mut text = String::new();
        for (title, rows) in [("This host", &self.host), ("The cluster", &self.cluster)] {
            if !rows.is_empty() {
                text += &format!("{title}\n{}\n", String::from_iter(rows.iter().map(lines)));
            }
        }
        let (findings, notes, skipped) = (self.findings, self.notes, self.skipped);
        text + &format!("Findings: {findings}. Notes: {notes}. Not checked: {skipped}.\n")
    }
}

fn lines(row: &Row) -> String {
    let result = match row.result {
        Outcome::Ok => "ok",
        Outcome::Note => "note",
        Outcome::Finding => "FINDING",
        Outcome::Skipped => "not checked",
    };
    let (check, message) = (row.check.to_string(), escape(&row.message));
    let remedy = row.remedy.as_deref().map(escape);
    let remedy = remedy.map(|remedy| format!("{:30}Remedy: {remedy}\n", ""));
    format!(
        "  {result:13}{check:15}{message}\n{}",
        remedy.unwrap_or_default()
    )
}
