//! `reckon doctor` names each staged fault with a remedy, and none on a healthy host or cluster.
//!
//! The site's directory `root` stands for `/`, and programs in its `bin` replace the host's.

mod bundle;
mod cluster;
mod host;

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use serde_json::Value;

use crate::harness::cluster::{run, said_by};
use crate::harness::site::Site;
use crate::harness::wait;

/// Writes a file of the site, with its directories.
pub fn write(site: &Site, name: &str, text: &str) {
    let path = site.path(name);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, text).unwrap();
}

/// Puts a shell script before the host's program of that name, for commands of [`on_root`].
pub fn fake_program(site: &Site, name: &str, script: &str) {
    let name = format!("bin/{name}");
    write(site, &name, &format!("#!/bin/sh\n{script}\n"));
    fs::set_permissions(site.path(&name), fs::Permissions::from_mode(0o755)).unwrap();
}

pub fn path_with_fakes(site: &Site) -> String {
    let path = std::env::var("PATH").unwrap();
    format!("{}:{path}", site.path("bin").display())
}

/// `reckon COMMAND --root root LINE`, not yet started.
pub fn on_root(site: &Site, command: &str, line: &str) -> Command {
    let mut command = site.command(&site.program, &format!("{command} --root root {line}"));
    command.env("PATH", path_with_fakes(site));
    command
}

/// Each row as `RESULT CHECK: MESSAGE`.
#[derive(Debug)]
struct Report(Vec<String>);

impl Report {
    fn of(site: &Site, line: &str) -> Self {
        Self::of_command(&mut on_root(site, "doctor", line))
    }

    /// Also checks the exit code, and that each finding has a remedy.
    fn of_command(command: &mut Command) -> Self {
        let output = run(command.args(["-o", "json"]), "");
        let said = said_by(&output);
        let json: Value = serde_json::from_slice(&output.stdout).expect(&said);
        let rows = ["host", "cluster"].map(|scope| json[scope].as_array().unwrap().clone());
        let line = |row: &Value| {
            let [result, check, message] =
                ["result", "check", "message"].map(|field| row[field].as_str().unwrap());
            let remedy = row["remedy"].as_str().unwrap_or_default();
            assert!(result != "finding" || remedy.len() > 10, "{row}");
            format!("{result} {check}: {message}")
        };
        let report = Self(rows.iter().flatten().map(line).collect());
        let findings = report.starting("finding").len();
        assert_eq!(json["findings"], findings);
        let code = if findings == 0 { 0 } else { 4 };
        assert_eq!(output.status.code(), Some(code), "{said}");
        report
    }

    fn starting(&self, start: &str) -> Vec<&String> {
        self.0.iter().filter(|row| row.starts_with(start)).collect()
    }

    /// `expected` is `RESULT CHECK: PART OF THE MESSAGE`.
    fn has(&self, expected: &str) -> bool {
        let (start, part) = expected.split_once(':').unwrap();
        let rows = self.starting(&format!("{start}:"));
        rows.iter().any(|row| row.contains(part.trim()))
    }

    /// It has these rows, and no finding beyond them.
    fn is(&self, expected: &[&str]) -> bool {
        let findings = expected.iter().filter(|row| row.starts_with("finding"));
        expected.iter().all(|row| self.has(row))
            && self.starting("finding").len() == findings.count()
    }

    #[track_caller]
    fn assert(&self, expected: &[&str]) {
        assert!(self.is(expected), "expected {expected:#?}, got {self:#?}");
    }
}

#[track_caller]
fn wait_for(site: &Site, line: &str, expected: &[&str]) {
    wait::until(&format!("{expected:?}"), 90, || {
        let report = Report::of(site, line);
        report.is(expected).then_some(()).ok_or(report)
    });
}
