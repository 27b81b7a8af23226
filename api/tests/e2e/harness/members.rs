//! Servers and agents that a test starts itself, beside or in place of those of a `reckon up`.

use std::path::Path;
use std::process::Command;

use nix::sys::signal::Signal;
use serde_json::Value;

use super::cluster::{Cluster, reckon};
use super::process::Process;
use super::wait;

impl Process {
    /// `reckon server` with these arguments. Its log is beside its directory.
    pub fn start(data_dir: &Path, arguments: &[&str]) -> Self {
        let mut command = Command::new(reckon());
        command
            .args(["server", "--data-dir"])
            .arg(data_dir)
            .args(arguments);
        Self::spawn(command, data_dir.with_extension("log"))
    }

    /// As `reckon up` starts one of three first members.
    pub fn start_first(cluster: &Cluster, number: u16, folder: &str) -> Self {
        let address = |number: u16| format!("127.0.0.1:{}", cluster.port + number - 1);
        let members = [1, 2, 3].map(|number| format!("server-{number}={}", address(number)));
        let mut command = cluster.member(reckon(), "server", &format!("server-{number}"), folder);
        command.args([
            "--listen",
            &address(number),
            "--initial-cluster",
            &members.join(","),
        ]);
        command.arg("--ca-key").arg(cluster.path("pki/ca.key"));
        Self::spawn(command, cluster.path(folder).with_extension("log"))
    }

    /// As `reckon member add` says, with the key for signing the next one's certificate.
    pub fn join(cluster: &Cluster, folder: &str, listen: &str, added: &Value) -> Self {
        let servers: Vec<&str> = added["servers"]
            .as_array()
            .unwrap()
            .iter()
            .map(|server| server.as_str().unwrap())
            .collect();
        let (servers, ca_key) = (servers.join(","), cluster.path("pki/ca.key"));
        let arguments = [
            "--listen",
            listen,
            "--join",
            &servers,
            "--token",
            added["token"].as_str().unwrap(),
            "--ca-key",
            &ca_key.to_string_lossy(),
        ];
        Self::start(&cluster.path(folder), &arguments)
    }

    /// `agent-1`, with the first server. When it is dropped, it leaves its pods for `reckon up` to remove.
    pub fn agent(program: &str, cluster: &Cluster, flags: &[&str]) -> Self {
        let mut command = cluster.member(program, "agent", "agent-1", "agent-1");
        command.arg(format!("--server=https://127.0.0.1:{}", cluster.port));
        command
            .arg("--images")
            .arg(cluster.path("images"))
            .args(flags);
        Self::spawn(command, cluster.path("agent-1.log")).on_drop(Signal::SIGTERM)
    }
}

impl Cluster {
    /// Stops a member of a cluster with `--no-restart`, and returns the arguments with which a test can start it again.
    pub fn stop_member(&self, name: &str) -> Vec<String> {
        let pid = self.pid(name).unwrap();
        let mut arguments = procfs::process::Process::new(pid)
            .unwrap()
            .cmdline()
            .unwrap()
            .split_off(1);
        self.signal(pid, Signal::SIGTERM);
        wait::until("the member to end", 30, || {
            self.pid(name).map_or(Ok(()), Err)
        });
        if let Some(at) = arguments.iter().position(|it| it == "--follow-parent") {
            arguments.drain(at..at + 2);
        }
        arguments
    }

    pub fn start_member(&self, name: &str, program: &str, arguments: &[String]) -> Process {
        let mut command = Command::new(program);
        command.args(arguments);
        Process::spawn(command, self.path(&format!("{name}.log")))
    }

    fn member(&self, program: &str, role: &str, name: &str, folder: &str) -> Command {
        let mut command = Command::new(program);
        command.args([role, "--name", name]);
        for (flag, path) in [
            ("--data-dir", folder),
            ("--ca", "pki/ca.crt"),
            ("--cert", &format!("pki/{name}.crt")),
            ("--key", &format!("pki/{name}.key")),
        ] {
            command.arg(flag).arg(self.path(path));
        }
        command
    }
}
