//! Several hosts on one link. Each is a network namespace with its own host name; a bridge in the test's namespace joins them, so the
//! test is one more machine on that link. They share the file system, and each has a directory in it.
//!
//! Dropping `Hosts` removes the agents' containers and ends all processes. If the test failed, it prints their logs.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::net::{Ipv4Addr, Ipv6Addr};
use std::path::PathBuf;
use std::process::Command;
use std::sync::{Mutex, MutexGuard};

use nix::sys::signal::Signal;
use serde_json::Value;
use tempfile::TempDir;

use crate::harness::cluster::{alone, run, said_by};
use crate::harness::process::Process;
use crate::harness::{kubectl, wait};

/// The test's own address on the link, and the hosts' default gateway. No route leads on from it.
pub const WORKSTATION: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 254);
const WORKSTATION_IPV6: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 0xfe);
const BRIDGE: &str = "hosts";

pub struct Hosts {
    hosts: Vec<Host>,
    folder: TempDir,
    _alone: MutexGuard<'static, ()>,
}

pub struct Host {
    pub name: String,
    /// On its interface `eth0`.
    pub address: Ipv4Addr,
    folder: PathBuf,
    daemons: Mutex<BTreeMap<String, Daemon>>,
}

/// A process that was started in the background, and may have ended since.
struct Daemon {
    command_line: Vec<String>,
    process: Process,
}

impl Hosts {
    /// One host for each name, at 198.51.100.1, .2 and so on.
    pub fn new(names: &[&str]) -> Self {
        prerequisites::require_isolation();

        let mut all = Self {
            _alone: alone(),
            hosts: Vec::new(),
            folder: tempfile::Builder::new().prefix("hosts-").tempdir().unwrap(),
        };
        ip(
            Command::new("ip"),
            &format!(
                "link add {BRIDGE} type bridge
                 address add {WORKSTATION}/24 dev {BRIDGE}
                 link set {BRIDGE} up"
            ),
        );
        for (number, name) in (1..).zip(names) {
            all.hosts.push(Host {
                name: name.to_string(),
                address: Ipv4Addr::new(198, 51, 100, number),
                folder: all.folder.path().join(name),
                daemons: Mutex::default(),
            });
            all.host(name).create();
        }
        all
    }

    /// Hosts that have no IPv4 address but loopback. Each is at its [`Host::ipv6`].
    pub fn with_ipv6_only(names: &[&str]) -> Self {
        let all = Self::new(names);
        let own = format!("address add {WORKSTATION_IPV6}/64 dev {BRIDGE} nodad");
        ip(Command::new("ip"), &own);
        for host in &all.hosts {
            let (ipv4, ipv6) = (host.address, host.ipv6());
            let batch = format!(
                "address delete {ipv4}/24 dev eth0
                 address add {ipv6}/64 dev eth0 nodad
                 route add ::/0 via {WORKSTATION_IPV6}"
            );
            ip(host.command("ip"), &batch);
        }
        all
    }

    pub fn host(&self, name: &str) -> &Host {
        let found = self.hosts.iter().find(|host| host.name == name);
        found.unwrap_or_else(|| panic!("there is no host {name}"))
    }

    /// A path on the workstation.
    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// The workstation's kubeconfig. The test writes it.
    pub fn kubeconfig(&self) -> PathBuf {
        self.path("kubeconfig")
    }

    /// kubectl on the workstation, not yet started.
    pub fn kubectl_command(&self, arguments: &[&str]) -> Command {
        kubectl::command(self.folder.path(), &self.kubeconfig(), arguments)
    }

    /// The standard output of a kubectl that must succeed.
    pub fn kubectl(&self, arguments: &[&str]) -> String {
        succeed(&mut self.kubectl_command(arguments), "")
    }

    pub fn kubectl_json(&self, arguments: &[&str]) -> Value {
        serde_json::from_str(&self.kubectl(&[arguments, &["-o", "json"]].concat())).unwrap()
    }

    /// `kubectl apply -f -`
    pub fn apply(&self, manifest: &str) {
        succeed(&mut self.kubectl_command(&["apply", "-f", "-"]), manifest);
    }
}

impl Drop for Hosts {
    fn drop(&mut self) {
        if std::thread::panicking() {
            kubectl::print_unhealthy(self.folder.path(), &self.kubeconfig());
        }
        std::thread::scope(|scope| {
            for host in &self.hosts {
                scope.spawn(|| host.destroy());
            }
        });
        let _ = Command::new("ip").args(["link", "delete", BRIDGE]).status();
    }
}

impl Host {
    /// Its address among [`Hosts::with_ipv6_only`]: 2001:db8::1, ::2 and so on.
    pub fn ipv6(&self) -> Ipv6Addr {
        let mut octets = WORKSTATION_IPV6.octets();
        octets[15] = self.address.octets()[3];
        octets.into()
    }

    /// A path in this host's directory.
    pub fn path(&self, name: &str) -> String {
        self.folder.join(name).display().to_string()
    }

    /// A program to run on this host as root, not yet started. `ip netns exec` would hide /sys/fs/cgroup from runc.
    pub fn command(&self, program: &str) -> Command {
        let mut command = Command::new("nsenter");
        command.args(self.namespaces()).arg(program);
        command
    }

    /// The standard output of a command line that must succeed.
    pub fn run(&self, command_line: &[&str]) -> String {
        succeed(self.command(command_line[0]).args(&command_line[1..]), "")
    }

    /// Starts a process in the background under this name. Its output is appended to `NAME.log`.
    pub fn start(&self, name: &str, command_line: &[impl AsRef<str>]) {
        let command_line: Vec<String> = command_line.iter().map(|w| w.as_ref().into()).collect();
        assert!(!self.is_running(name), "{name} still runs on {}", self.name);
        let mut command = self.command(&command_line[0]);
        command.args(&command_line[1..]);
        let process = Process::spawn(command, self.folder.join(format!("{name}.log")));
        fs::write(
            self.path(&format!("{name}.pid")),
            format!("{}\n", process.pid()),
        )
        .unwrap();
        self.daemons().insert(
            name.to_string(),
            Daemon {
                command_line,
                process,
            },
        );
    }

    /// Starts a process that has ended with the command line that it had.
    pub fn start_again(&self, name: &str) {
        let command_line = self.daemons()[name].command_line.clone();
        self.start(name, &command_line);
    }

    /// Sends a signal (`TERM`, `KILL`) to a running process and waits for its end.
    pub fn stop(&self, name: &str, signal: &str) {
        self.signal(name, signal);
        self.daemons().get_mut(name).unwrap().process.wait();
    }

    /// Sends a signal (`STOP`, `CONT`) to a running process, and does not wait.
    pub fn signal(&self, name: &str, signal: &str) {
        assert!(self.is_running(name), "{name} has ended on {}", self.name);
        let signal = format!("SIG{signal}").parse().unwrap();
        self.daemons().get_mut(name).unwrap().process.signal(signal);
    }

    pub fn is_running(&self, name: &str) -> bool {
        self.daemons()
            .get_mut(name)
            .is_some_and(|it| it.process.is_running())
    }

    /// Kills a process if it still runs, and never panics.
    pub fn kill(&self, name: &str) {
        if let Some(daemon) = self.daemons().get_mut(name) {
            daemon.process.kill_9();
        }
    }

    pub fn log(&self, name: &str) -> String {
        fs::read_to_string(self.path(&format!("{name}.log"))).unwrap_or_default()
    }

    /// Limits what this host receives, behind a queue of 100 ms.
    pub fn limit_bandwidth(&self, mbit_per_s: u32) {
        let port = self.port();
        let arguments = format!(
            "qdisc replace dev {port} root tbf rate {mbit_per_s}mbit burst 64k latency 100ms"
        );
        succeed(Command::new("tc").args(arguments.split(' ')), "");
    }

    fn daemons(&self) -> MutexGuard<'_, BTreeMap<String, Daemon>> {
        let locked = self.daemons.lock();
        locked.unwrap_or_else(|poisoned| poisoned.into_inner())
    }

    /// The options of both `unshare` and `nsenter` for the files that keep the namespaces alive.
    fn namespaces(&self) -> [String; 2] {
        ["net", "uts"].map(|kind| format!("--{kind}={}", self.path(kind)))
    }

    /// The bridge's end of this host's cable.
    fn port(&self) -> String {
        format!("host{}", self.address.octets()[3])
    }

    fn create(&self) {
        fs::create_dir(&self.folder).unwrap();
        for kind in ["net", "uts"] {
            File::create(self.path(kind)).unwrap();
        }
        let mut unshare = Command::new("unshare");
        unshare.args(self.namespaces());
        succeed(unshare.args(["hostname", &self.name]), "");
        let (port, namespace, address) = (self.port(), self.path("net"), self.address);
        ip(
            Command::new("ip"),
            &format!(
                "link add {port} type veth peer name eth0 netns {namespace}
                 link set {port} master {BRIDGE} up"
            ),
        );
        ip(
            self.command("ip"),
            &format!(
                "link set lo up
                 address add {address}/24 dev eth0
                 link set eth0 up
                 route add default via {WORKSTATION}"
            ),
        );
    }

    /// May run while the test panics, so it must not panic itself.
    fn destroy(&self) {
        for daemon in self.daemons().values_mut() {
            let (program, arguments) = (daemon.command_line[0].clone(), &daemon.command_line[1..]);
            let arguments = arguments.to_vec();
            if arguments.first().is_none_or(|command| command != "agent") {
                daemon.process.kill_9();
            } else if !daemon.process.is_running()
                || !daemon.process.stop(Signal::SIGUSR1).success()
            {
                let mut remove = self.command(&program);
                let _ = remove.args(arguments).arg("--remove").output();
            }
        }
        let _ = Command::new("ip")
            .args(["link", "delete", &self.port()])
            .output();
        let namespaces = [self.path("net"), self.path("uts")];
        let _ = Command::new("umount").args(namespaces).output();
    }
}

/// The standard output of a command that must succeed.
pub fn succeed(command: &mut Command, input: &str) -> String {
    let output = run(command, input);
    assert!(output.status.success(), "{command:?}: {}", said_by(&output));
    String::from_utf8(output.stdout).unwrap()
}

fn ip(mut ip: Command, batch: &str) {
    succeed(ip.args(["-batch", "-"]), &format!("{batch}\n"));
}

#[test]
#[ignore = "system"]
fn hosts_have_their_own_names_and_reach_each_other() {
    let hosts = Hosts::new(&["one", "two"]);
    let (one, two) = (hosts.host("one"), hosts.host("two"));
    assert_eq!(two.run(&["hostname"]), "two\n");
    fs::write(one.path("index.html"), "hello").unwrap();
    one.start("web", &["busybox", "httpd", "-f", "-h", &one.path("")]);
    let url = format!("http://{}/", one.address);
    let get = || run(two.command("busybox").args(["wget", "-qO-", &url]), "").stdout;
    let answers = || {
        wait::until("an answer", 30, || {
            (get() == b"hello").then_some(()).ok_or(())
        })
    };
    answers();
    one.stop("web", "KILL");
    assert_eq!(get(), b"");
    one.start_again("web");
    answers();
}
