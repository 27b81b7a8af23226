//! A command of `reckon` on a pseudo-terminal, with util-linux's `script`, whose questions a test answers one by one.

use std::fs::{self, File};
use std::io::Write;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use super::cluster::{Cluster, reckon};
use super::wait;

const PROMPT: &str = "[y/N] ";

pub struct Terminal {
    script: Child,
    log: PathBuf,
    answered: usize,
}

impl Terminal {
    pub fn start(cluster: &Cluster, arguments: &str) -> Self {
        let log = cluster.path("terminal.log");
        let command = format!(r#""$RECKON" {arguments}"#);
        let script = Command::new("script")
            .args(["--quiet", "--return", "--command", &command, "/dev/null"])
            .env("SHELL", "/bin/sh")
            .env("RECKON", reckon())
            .env("KUBECONFIG", cluster.kubeconfig())
            .stdin(Stdio::piped())
            .stdout(File::create(&log).unwrap())
            .spawn();
        Self {
            script: script.unwrap(),
            log,
            answered: 0,
        }
    }

    /// Waits for the next question, and returns what was printed since the one before.
    pub fn question(&self) -> String {
        wait::until("a question", 60, || {
            let parts = self.parts();
            if parts.len() > self.answered + 1 {
                Ok(parts[self.answered].clone())
            } else {
                Err(parts)
            }
        })
    }

    pub fn answer(&mut self, answer: &str) {
        self.question();
        writeln!(self.script.stdin.as_mut().unwrap(), "{answer}").unwrap();
        self.answered += 1;
    }

    /// Waits for the command's end. Returns whether it succeeded, and what it printed after its last question.
    pub fn end(mut self) -> (bool, String) {
        let status = wait::until("the command to end", 120, || {
            let status = self.script.try_wait().unwrap();
            status.ok_or_else(|| self.parts())
        });
        (status.success(), self.parts().pop().unwrap())
    }

    fn parts(&self) -> Vec<String> {
        let printed = fs::read(&self.log).unwrap();
        let printed = String::from_utf8_lossy(&printed);
        printed.split(PROMPT).map(str::to_owned).collect()
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        let _ = self.script.kill();
        let _ = self.script.wait();
    }
}
