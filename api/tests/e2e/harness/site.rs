//! Machines as directories with a loopback address each, and the commands that run on them.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use nix::sys::signal::Signal;
use serde_json::Value;
use tempfile::TempDir;

use crate::harness::cluster::{free_ports, reckon, run, said_by};
use crate::harness::process::Process;
use crate::harness::wait;

/// A temporary directory, outside the checkout, in which all commands run.
pub struct Site {
    folder: TempDir,
    pub program: PathBuf,
    port: u16,
}

impl Site {
    pub fn new() -> Self {
        Self {
            folder: TempDir::with_prefix("reckon-").unwrap(),
            program: fs::canonicalize(reckon()).unwrap(),
            port: free_ports(),
        }
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    pub fn read(&self, name: &str) -> String {
        wait::until(name, 60, || fs::read_to_string(self.path(name)))
            .trim()
            .to_owned()
    }

    pub fn address(&self, machine: u8) -> String {
        format!("127.0.0.{}:{}", 10 + machine, self.port)
    }

    pub fn url(&self, machine: u8) -> String {
        format!("https://{}", self.address(machine))
    }

    /// `line` is split at blanks.
    pub fn command(&self, program: &Path, line: &str) -> Command {
        let mut command = Command::new(program);
        command
            .args(line.split_whitespace())
            .current_dir(self.folder.path())
            .env("HOME", self.folder.path())
            .env_remove("KUBECONFIG");
        command
    }

    /// `reckon LINE`, with its output in `NAME.log`.
    pub fn start(&self, name: &str, line: &str) -> Process {
        let log = self.path(&format!("{name}.log"));
        fs::write(&log, "").unwrap();
        let is_agent = line.split_whitespace().any(|word| word == "agent");
        let signal = if is_agent {
            Signal::SIGUSR1
        } else {
            Signal::SIGTERM
        };
        Process::spawn(self.command(&self.program, line), log).on_drop(signal)
    }

    /// `server-N`, on machine N and in the directory of its name.
    pub fn server(&self, machine: u8, flags: &str) -> Process {
        let (name, listen) = (format!("server-{machine}"), self.address(machine));
        let line = format!("server --name {name} --data-dir {name} --listen {listen} {flags}");
        self.start(&name, &line)
    }

    pub fn run(&self, line: &str) -> Output {
        run(&mut self.command(&self.program, line), "")
    }

    /// The standard output of `reckon LINE` with the admin kubeconfig of a server. It must succeed.
    #[track_caller]
    pub fn admin(&self, machine: u8, line: &str) -> String {
        stdout(self.run(&format!("{line} {}", admin_of(machine))))
    }

    #[track_caller]
    pub fn admin_json(&self, machine: u8, line: &str) -> Value {
        serde_json::from_str(&self.admin(machine, &format!("{line} -o json"))).unwrap()
    }

    /// `reckon LINE` must fail, and say this.
    #[track_caller]
    pub fn refused(&self, line: &str, cause: &str) {
        let output = self.run(line);
        let said = said_by(&output);
        assert!(!output.status.success() && said.contains(cause), "{said}");
    }

    pub fn kubectl(&self, line: &str) -> Output {
        let kubectl = crate::harness::kubectl::program();
        run(&mut self.command(Path::new(&kubectl), line), "")
    }

    /// Until `kubectl LINE` prints `expected`.
    pub fn wait_for_kubectl(&self, line: &str, expected: &str) {
        wait::until(&format!("kubectl {line}: {expected}"), 120, || {
            let output = self.kubectl(line);
            let is_there = String::from_utf8_lossy(&output.stdout).contains(expected);
            is_there.then_some(()).ok_or_else(|| said_by(&output))
        });
    }

    /// Until a server reports that this many voters answer the leader.
    pub fn wait_for_voters(&self, machine: u8, count: usize) {
        wait::until(&format!("{count} voters"), 60, || {
            let output = self.run(&format!("member list -o json {}", admin_of(machine)));
            let listed: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
            let members = listed["members"].as_array().into_iter().flatten();
            let voters = members.filter(|member| {
                member["answers"] == true
                    && (member["role"] == "voter" || member["role"] == "leader")
            });
            (voters.count() == count)
                .then_some(())
                .ok_or_else(|| said_by(&output))
        });
    }
}

pub fn admin_of(machine: u8) -> String {
    format!("--kubeconfig server-{machine}/admin.kubeconfig")
}

#[track_caller]
pub fn stdout(output: Output) -> String {
    assert!(output.status.success(), "{}", said_by(&output));
    String::from_utf8(output.stdout).unwrap()
}
