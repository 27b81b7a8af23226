//! A `reckon up` in a temporary directory on free ports, and what a user does with it.
//!
//! Dropping it stops it; when the test has failed, what is not well with its nodes and pods is printed, and its logs.

use std::fs;
use std::io::Write;
use std::net::TcpStream;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixListener};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};
use std::sync::{LazyLock, Mutex, MutexGuard};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;
use tempfile::TempDir;

use crate::harness::api::Api;
use crate::harness::process::{Process, print_end_of};
use crate::harness::{kubectl, wait};

static MACHINE: Mutex<()> = Mutex::new(());
static PROGRAM: LazyLock<String> = LazyLock::new(|| {
    let named = std::env::var("RECKON_PROGRAM").ok();
    named.unwrap_or_else(|| env!("CARGO_BIN_EXE_reckon").to_owned())
});

/// The program under test: what was built with the tests, or what RECKON_PROGRAM names (the release build, in `make verify`).
pub fn reckon() -> &'static str {
    &PROGRAM
}

/// Held while a cluster runs. Under `cargo test` all tests share one process, and so one network namespace.
pub fn alone() -> MutexGuard<'static, ()> {
    MACHINE
        .lock()
        .unwrap_or_else(|poisoned| poisoned.into_inner())
}

pub struct Options<'a> {
    pub agents: u32,
    pub simulated_nodes: u32,
    /// More flags for `reckon up`.
    pub flags: &'a [&'a str],
}

pub struct Cluster {
    folder: TempDir,
    pub port: u16,
    arguments: Vec<String>,
    environment: Vec<(String, String)>,
    up: Option<Process>,
    _alone: MutexGuard<'static, ()>,
}

impl Cluster {
    /// For a test of the API alone.
    pub fn one_server() -> Self {
        Self::start(Options {
            agents: 0,
            simulated_nodes: 0,
            flags: &["--servers=1"],
        })
    }

    /// Without nodes.
    pub fn three_servers() -> Self {
        Self::start(Options {
            agents: 0,
            simulated_nodes: 0,
            flags: &[],
        })
    }

    pub fn start(options: Options) -> Self {
        let mut cluster = Self::prepare(options);
        cluster.up();
        cluster
    }

    /// All but starting it: images may be put into `DIR/images` first.
    pub fn prepare(options: Options) -> Self {
        let alone = alone();
        let folder = tempfile::Builder::new()
            .prefix("reckon-")
            .tempdir()
            .unwrap();
        fs::create_dir_all(folder.path().join("data/images")).unwrap();
        let port = free_ports();
        let mut arguments = vec![
            "up".to_string(),
            "--data-dir".into(),
            folder.path().join("data").to_string_lossy().into(),
        ];
        arguments.extend([
            "--agents".into(),
            options.agents.to_string(),
            "--api-port".into(),
            port.to_string(),
        ]);
        arguments.extend([
            "--simulated-nodes".into(),
            options.simulated_nodes.to_string(),
        ]);
        arguments.extend(options.flags.iter().map(|flag| flag.to_string()));
        Self {
            folder,
            port,
            arguments,
            environment: Vec::new(),
            up: None,
            _alone: alone,
        }
    }

    /// Another value for one of its flags, from the next start on.
    pub fn set(&mut self, flag: &str, value: &str) {
        let at = self.arguments.iter().position(|argument| argument == flag);
        self.arguments[at.unwrap() + 1] = value.to_string();
    }

    /// For it and for reckon's own commands, from the next start on.
    pub fn environment(&mut self, variables: &[(&str, &str)]) {
        let variables = variables.iter();
        self.environment
            .extend(variables.map(|(name, value)| (name.to_string(), value.to_string())));
    }

    /// Starts it, with what the directory holds, and waits for `ready:`.
    pub fn up(&mut self) {
        self.up_as(|_| ());
    }

    /// As a shell starts it in a terminal: in a process group of its own, which Ctrl-C goes to.
    pub fn up_in_foreground(&mut self) {
        self.up_as(|command| {
            command.process_group(0);
        });
    }

    fn up_as(&mut self, how: impl FnOnce(&mut Command)) {
        let mut command = Command::new(reckon());
        how(&mut command);
        command
            .args(&self.arguments)
            .envs(self.environment.iter().cloned());
        let log = self.folder.path().join("up.log");
        fs::write(&log, "").unwrap();
        self.up
            .insert(Process::spawn(command, log).on_drop(Signal::SIGTERM))
            .wait_until_ready();
    }

    /// What `up` printed, both streams.
    pub fn said(&self) -> String {
        fs::read_to_string(self.folder.path().join("up.log")).unwrap_or_default()
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join("data").join(name)
    }

    pub fn kubeconfig(&self) -> PathBuf {
        self.path("admin.kubeconfig")
    }

    /// kubectl, whose standard output is returned; it must succeed.
    pub fn kubectl(&self, arguments: &[&str]) -> String {
        let output = self.kubectl_with(arguments, "");
        assert!(
            output.status.success(),
            "kubectl {arguments:?}: {}",
            said_by(&output)
        );
        String::from_utf8(output.stdout).unwrap()
    }

    /// The same with an input, however it ends.
    pub fn kubectl_with(&self, arguments: &[&str], input: &str) -> Output {
        run(&mut self.kubectl_command(arguments), input)
    }

    /// Not yet started.
    pub fn kubectl_command(&self, arguments: &[&str]) -> Command {
        kubectl::command(self.folder.path(), &self.kubeconfig(), arguments)
    }

    pub fn kubectl_json(&self, arguments: &[&str]) -> Value {
        serde_json::from_str(&self.kubectl(&[arguments, &["-o", "json"]].concat())).unwrap()
    }

    /// `kubectl apply -f -`
    pub fn apply(&self, manifest: &str) {
        let output = self.kubectl_with(&["apply", "-f", "-"], manifest);
        assert!(
            output.status.success(),
            "kubectl apply: {}\n{manifest}",
            said_by(&output)
        );
    }

    /// One of reckon's own commands, however it ends.
    pub fn reckon(&self, arguments: &[&str]) -> Output {
        run(
            Command::new(reckon())
                .env("KUBECONFIG", self.kubeconfig())
                .envs(self.environment.iter().cloned())
                .args(arguments),
            "",
        )
    }

    pub fn reckon_json(&self, arguments: &[&str]) -> Value {
        let output = self.reckon(&[arguments, &["-o", "json"]].concat());
        assert!(
            output.status.success(),
            "reckon {arguments:?}: {}",
            said_by(&output)
        );
        serde_json::from_slice(&output.stdout).unwrap()
    }

    /// The API of server 1 to 3, without kubectl.
    pub fn api(&self, server: u16) -> Api {
        Api::new(
            &self.kubeconfig(),
            &format!("https://127.0.0.1:{}", self.port + server - 1),
        )
    }

    /// `reckon status -o json`; nothing when no server answers.
    pub fn status(&self) -> Value {
        serde_json::from_slice(&self.reckon(&["status", "-o", "json"]).stdout).unwrap_or_default()
    }

    pub fn leader(&self) -> String {
        wait::until("a leader", 30, || {
            let status = self.status();
            status["leader"].as_str().map(str::to_string).ok_or(status)
        })
    }

    /// Until this server leads: one that stands still for a moment leads no more.
    pub fn lead(&self, leader: &str) {
        wait::until("it to lead", 30, || match self.leader() {
            leads if leads == leader => Ok(()),
            leads => {
                self.reckon(&["member", "transfer-leader", leader]);
                Err(leads)
            }
        });
    }

    pub fn pid(&self, member: &str) -> Option<i32> {
        fs::read_to_string(self.path(&format!("{member}.pid")))
            .ok()?
            .trim()
            .parse()
            .ok()
    }

    pub fn signal(&self, pid: i32, signal: Signal) {
        // The process may have ended already.
        let _ = kill(Pid::from_raw(pid), signal);
    }

    /// SIGKILL to these members, one right after the other.
    pub fn kill_9(&self, members: &[&str]) {
        let pids: Vec<i32> = members
            .iter()
            .map(|member| self.pid(member).unwrap())
            .collect();
        for pid in pids {
            self.signal(pid, Signal::SIGKILL);
        }
    }

    /// Until one server answers reads that a majority confirms.
    pub fn wait_until_serving(&self, server: u16) {
        let api = self.api(server);
        wait::until("the server to serve", 60, || {
            match api.send(http::Method::GET, "/readyz", "", Vec::new(), 5) {
                Ok(answer) if answer.code == 200 => Ok(()),
                other => Err(other),
            }
        });
    }

    /// Until every server answers, and one of them leads. Returns that status.
    pub fn wait_until_back(&self) -> Value {
        wait::until("all servers to be back", 90, || {
            let status = self.status();
            let back = status["members"]
                .as_array()
                .is_some_and(|members| members.iter().all(|member| member["error"].is_null()));
            if back && !status["leader"].is_null() {
                Ok(status)
            } else {
                Err(status)
            }
        })
    }

    /// Until every server answers for itself, at one revision and with one digest. Returns that status.
    pub fn wait_until_level(&self) -> Value {
        wait::until("all servers at one revision with one digest", 60, || {
            let status = self.status();
            let members = status["members"].as_array().cloned().unwrap_or_default();
            let of = |field: &str| {
                members
                    .iter()
                    .map(|member| member[field].clone())
                    .collect::<Vec<_>>()
            };
            let (revisions, digests) = (of("revision"), of("digest"));
            let known = members.len() == 3 && revisions.iter().all(Value::is_u64);
            if !known || revisions.iter().any(|revision| *revision != revisions[0]) {
                return Err(status);
            }
            // Not a matter of waiting: at one revision there is one digest.
            assert!(
                digests
                    .iter()
                    .all(|digest| digest.is_string() && *digest == digests[0]),
                "the servers have diverged: {status}"
            );
            Ok(status)
        })
    }

    /// SIGTERM to `up`, and its end. It must be clean.
    pub fn stop(&mut self) {
        if let Some(mut up) = self.up.take() {
            let status = up.stop(Signal::SIGTERM);
            assert!(status.success(), "reckon up ended with {status}");
        }
    }

    /// Ctrl-C where `up_in_foreground` runs.
    pub fn interrupt(&mut self) {
        let mut up = self.up.take().unwrap();
        self.signal(-(up.pid() as i32), Signal::SIGINT);
        let status = up.wait();
        assert!(status.success(), "reckon up ended with {status}");
    }

    /// SIGKILL to `up` itself, which then cannot stop its members.
    pub fn kill_up(&mut self) {
        self.up.take().unwrap().kill_9();
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            kubectl::print_unhealthy(self.folder.path(), &self.kubeconfig());
            let files = fs::read_dir(self.path("")).into_iter().flatten().flatten();
            let logs = files
                .map(|file| file.path())
                .filter(|path| path.extension() == Some("log".as_ref()));
            logs.for_each(|log| print_end_of(&log));
        }
        // Before the directory is deleted.
        self.up = None;
    }
}

pub fn said_by(output: &Output) -> String {
    format!(
        "{}: {}{}",
        output.status,
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    )
}

/// Runs to its end with this input.
pub fn run(command: &mut Command, input: &str) -> Output {
    prerequisites::require_isolation();

    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut stdin = child.stdin.take().unwrap();
    let input = input.to_string();
    // It may answer without reading all of it.
    let writing = std::thread::spawn(move || drop(stdin.write_all(input.as_bytes())));
    let output = child.wait_with_output().unwrap();
    writing.join().unwrap();
    output
}

/// The first of ten free ports, below those that the kernel gives to outgoing connections. An abstract socket reserves them among all
/// tests until this process ends, also while their server is down. `lab/processes.py` follows the same convention.
pub fn free_ports() -> u16 {
    let reserve = |first: u16| {
        let name = SocketAddr::from_abstract_name(format!("reckon-test-ports-{first}")).ok()?;
        std::mem::forget(UnixListener::bind_addr(&name).ok()?);
        // A listener that tried the port could live on in a child that another thread is starting.
        let is_free = |port| TcpStream::connect(("127.0.0.1", port)).is_err();
        (first..first + 10).all(is_free).then_some(first)
    };
    (20_000..26_000).step_by(10).find_map(reserve).unwrap()
}

#[test]
fn ports_are_given_once() {
    assert_ne!(free_ports(), free_ports());
}
