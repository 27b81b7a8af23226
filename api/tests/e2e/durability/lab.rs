//! Machines `s1`, `s2` and so on, each with its server's data in `sN/data`, and a shell on the workstation.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::{Command, Output};
use std::sync::Mutex;

use hyper::Method;
use seams::{Entropy, SystemEntropy};
use serde_json::{Value, json};

use crate::harness::api::{Answer, Api};
use crate::harness::cluster::{reckon, run, said_by};
use crate::harness::hosts::{Host, Hosts};
use crate::harness::{kubectl, wait};

pub const MAPS: &str = "/api/v1/namespaces/default/configmaps";
pub const VIRTUAL_IP: &str = "198.51.100.100";
pub const ARCHIVE: &str = "--archive $URL";

pub struct Lab {
    pub hosts: Hosts,
    /// Of every server that is started from now on.
    pub flags: String,
    /// Shell commands that precede each command and each server.
    pub prelude: String,
    own_flags: Mutex<BTreeMap<u8, String>>,
}

/// Code 0: no answer.
pub fn call(api: &Api, method: Method, path: &str, body: &Value) -> Answer {
    let content_type = if method == Method::PATCH {
        "application/merge-patch+json"
    } else {
        "application/json"
    };
    let body = if body.is_null() {
        Vec::new()
    } else {
        body.to_string().into_bytes()
    };
    api.send(method, path, content_type, body, 120)
        .unwrap_or_else(|why| Answer {
            code: 0,
            body: why.into(),
        })
}

pub fn revision_of(object: &Value) -> u64 {
    object["metadata"]["resourceVersion"]
        .as_str()
        .unwrap()
        .parse()
        .unwrap()
}

/// Hexadecimal text that compresses only to half.
pub fn noise(bytes: usize) -> String {
    (0..bytes.div_ceil(32))
        .map(|_| {
            format!(
                "{:016x}{:016x}",
                SystemEntropy.next_u64(),
                SystemEntropy.next_u64()
            )
        })
        .collect()
}

impl Lab {
    pub fn new(machines: usize, flags: &str) -> Self {
        Self {
            hosts: Hosts::new(&["s1", "s2", "s3", "s4"][..machines]),
            flags: flags.to_owned(),
            prelude: String::new(),
            own_flags: Mutex::default(),
        }
    }

    /// A cluster on the first machines. `recovery.key` is its recovery key.
    pub fn form(self, servers: u8) -> Self {
        self.start_with(1, "--init");
        self.eventually(
            "test -s s1/data/server-token && cp s1/data/admin.kubeconfig kubeconfig && echo done",
            "done",
        );
        self.sh("mv s1/data/pki/recovery.key .");
        self.wait_until_ready(1);
        (2..=servers).for_each(|machine| self.join(machine));
        self
    }

    pub fn join(&self, machine: u8) {
        self.start_with(
            machine,
            "--join https://198.51.100.1:6443 --token-file s1/data/server-token",
        );
        self.eventually(
            &format!("reckon member list | grep ' s{machine} \\|^s{machine} '"),
            "voter",
        );
        self.wait_until_ready(machine);
    }

    pub fn host(&self, machine: u8) -> &Host {
        self.hosts.host(&format!("s{machine}"))
    }

    /// `$URL` is the archive, and `$BACKUP` the flags that read it.
    fn script(&self, line: &str) -> String {
        let folder = |program: &Path| program.parent().unwrap().display().to_string();
        let (own, tools, root) = (
            folder(Path::new(reckon())),
            folder(Path::new(&kubectl::program())),
            self.hosts.path(""),
        );
        let variables = "HOME=$PWD KUBECONFIG=$PWD/kubeconfig URL=file://$PWD/archive";
        format!(
            "set -e; cd {}; export PATH={own}:{tools}:$PATH {variables}\n{}\nBACKUP=\"--backup $URL --recovery-key-file recovery.key\"\n{line}",
            root.display(),
            self.prelude
        )
    }

    pub fn run(&self, line: &str) -> Output {
        run(Command::new("bash").args(["-c", &self.script(line)]), "")
    }

    #[track_caller]
    pub fn sh(&self, line: &str) -> String {
        let output = self.run(line);
        assert!(output.status.success(), "{line}: {}", said_by(&output));
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
    }

    #[track_caller]
    pub fn says(&self, line: &str, expected: &str) {
        let said = self.sh(line);
        assert!(said.contains(expected), "{line}: {said}");
    }

    #[track_caller]
    pub fn refused(&self, line: &str, cause: &str) {
        let output = self.run(line);
        assert!(
            !output.status.success() && said_by(&output).contains(cause),
            "{line}: {}",
            said_by(&output)
        );
    }

    pub fn eventually(&self, line: &str, expected: &str) {
        wait::until(&format!("{line}: {expected}"), 180, || {
            let said = said_by(&self.run(line));
            said.contains(expected)
                .then_some(())
                .ok_or(said)
                .inspect_err(|_| std::thread::sleep(std::time::Duration::from_millis(500)))
        });
    }

    /// Runs a shell line in the background on a machine, with mounts of its own.
    pub fn spawn(&self, machine: u8, name: &str, line: &str) {
        self.host(machine).start(
            name,
            &["unshare", "--mount", "bash", "-c", &self.script(line)],
        );
    }

    pub fn start_with(&self, machine: u8, flags: &str) {
        self.own_flags
            .lock()
            .unwrap()
            .insert(machine, flags.to_owned());
        self.start(machine);
    }

    pub fn start(&self, machine: u8) {
        let own = self.own_flags.lock().unwrap()[&machine].clone();
        self.spawn(
            machine,
            "server",
            &format!(
                "exec reckon server --data-dir s{machine}/data --election-timeout 1500 {own} {}",
                self.flags
            ),
        );
    }

    /// Starts a real agent, whose data directory is `sN/agent`.
    pub fn start_agent(&self, machine: u8) {
        self.eventually("ls s1/data", "agent-token");
        let (host, token) = (self.host(machine), self.host(1).path("data/agent-token"));
        host.start(
            "agent",
            &[
                reckon(),
                "agent",
                "--server",
                "https://198.51.100.1:6443",
                "--token-file",
                &token,
                "--data-dir",
                &host.path("agent"),
            ],
        );
        self.eventually(&format!("kubectl get node s{machine}"), " Ready");
    }

    pub fn kill(&self, machine: u8) {
        self.host(machine).kill("server");
    }

    pub fn stop(&self, machine: u8) {
        self.host(machine).stop("server", "TERM");
    }

    /// Until the server has exited, and has logged this last.
    pub fn wait_for_exit(&self, machine: u8, cause: &str) {
        wait::until("the server's exit", 60, || {
            (!self.host(machine).is_running("server"))
                .then_some(())
                .ok_or(())
        });
        self.says(&format!("tail -1 s{machine}/server.log"), cause);
    }

    /// What a hypervisor's snapshot of the disk has.
    pub fn snapshot(&self, machine: u8, to: &str) {
        self.host(machine).signal("server", "STOP");
        self.sh(&format!("sleep 0.3; cp -a s{machine}/data {to}"));
        self.host(machine).signal("server", "CONT");
    }

    /// Of the server at 198.51.100.`machine`.
    pub fn api(&self, machine: u8) -> Api {
        Api::new(
            &self.hosts.kubeconfig(),
            &format!("https://198.51.100.{machine}:6443"),
        )
    }

    pub fn get(&self, machine: u8, path: &str) -> Answer {
        call(&self.api(machine), Method::GET, path, &Value::Null)
    }

    pub fn status(&self, machine: u8) -> Value {
        self.get(machine, "/reckon/v1/status").body
    }

    pub fn wait_for_status(
        &self,
        machine: u8,
        what: &str,
        holds: impl Fn(&Value) -> bool,
    ) -> Value {
        let api = self.api(machine);
        wait::until(what, 180, || {
            let status = call(&api, Method::GET, "/reckon/v1/status", &Value::Null).body;
            if holds(&status) {
                Ok(status)
            } else {
                Err(status.to_string())
            }
        })
    }

    pub fn wait_until_ready(&self, machine: u8) {
        wait::until(&format!("s{machine} is ready"), 120, || {
            let answer = self.get(machine, "/readyz");
            (answer.code == 200).then_some(()).ok_or(answer)
        });
    }

    /// Until all that was written is proved to be recoverable. Returns its revision.
    pub fn proved(&self, machine: u8) -> u64 {
        self.wait_until_ready(machine);
        let revision = self.status(machine)["revision"].as_u64();
        self.wait_for_status(machine, "the proof", |it| {
            it["recovery"]["revision"].as_u64() >= revision
        });
        revision.unwrap()
    }

    pub fn lead(&self, machine: u8) {
        wait::until("the transfer", 60, || {
            (self.status(machine)["role"] == "leader")
                .then_some(())
                .ok_or_else(|| {
                    said_by(&self.run(&format!("reckon member transfer-leader s{machine}")))
                })
        });
    }

    /// Creates the ConfigMaps `PREFIX-0` and so on.
    pub fn write(&self, machine: u8, prefix: &str, count: usize) {
        self.wait_until_ready(machine);
        let api = self.api(machine);
        for number in 0..count {
            let body = json!({"metadata": {"name": format!("{prefix}-{number}"), "labels": {"set": prefix}}, "data": {"v": noise(2_000)}});
            let answer = call(&api, Method::POST, MAPS, &body);
            assert_eq!(answer.code, 201, "{answer:?}");
        }
    }

    pub fn count(&self, machine: u8, prefix: &str) -> usize {
        self.wait_until_ready(machine);
        self.get(machine, &format!("{MAPS}?labelSelector=set={prefix}"))
            .body["items"]
            .as_array()
            .unwrap()
            .len()
    }

    /// Replaces the first server by a recovery from the archive.
    pub fn recover(&self, flags: &str) {
        self.kill(1);
        self.sh(&format!(
            "rm -rf s1/data; reckon recover $BACKUP --data-dir s1/data {flags}"
        ));
        self.start(1);
        self.wait_until_ready(1);
    }
}
