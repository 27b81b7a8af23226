//! Three servers on hosts of their own, and the ways to break and repair them.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use http::Method;
use serde_json::Value;

use crate::five_hosts::install::{PROCESS, SERVERS, data_file};
use crate::harness::api::Api;
use crate::harness::cluster::{reckon, run, said_by};
use crate::harness::faketime::WallClock;
use crate::harness::hosts::{Host, Hosts};
use crate::harness::wait;

/// The servers' indexes in [`SERVERS`].
pub const ALL: [usize; 3] = [0, 1, 2];
/// Small snapshots, so that a server that was away must often be sent one.
const FLAGS: [&str; 3] = [
    "--election-timeout=1500",
    "--snapshot-log-bytes=1Mi",
    "--snapshot-keep-entries=50",
];

pub struct Servers {
    pub hosts: Hosts,
    clocks: [WallClock; 3],
    token: String,
    /// The servers that a fault has killed. Any other must still be running.
    killed: RefCell<BTreeSet<usize>>,
}

impl Servers {
    pub fn start() -> Self {
        let hosts = Hosts::new(&SERVERS);
        let mut servers = Self {
            clocks: SERVERS.map(|name| WallClock::new(hosts.host(name).path("clock").into(), 0)),
            hosts,
            token: String::new(),
            killed: RefCell::default(),
        };
        fs::create_dir(servers.hosts.path("archive")).unwrap();
        servers.run(0, &["--init".to_owned()]);
        servers.token = data_file(servers.host(0), "server-token").trim().to_owned();
        let admin = data_file(servers.host(0), "admin.kubeconfig");
        fs::write(servers.hosts.kubeconfig(), admin).unwrap();
        servers.wait_until_voter(0);
        servers.join(1, 0);
        servers.join(2, 0);
        // This one names all servers, and stays valid when the first is replaced.
        let user = ["kubeconfig", "--user=tester", "--group=system:masters"];
        fs::write(servers.hosts.kubeconfig(), servers.reckon(&user).unwrap()).unwrap();
        servers
    }

    pub fn archive(&self) -> String {
        format!("file://{}", self.hosts.path("archive").display())
    }

    pub fn api(&self, server: usize) -> Api {
        Api::new(&self.hosts.kubeconfig(), &self.url(server))
    }

    /// The body of a 200 response, or what came instead.
    pub fn get(&self, server: usize, path: &str) -> Result<Value, String> {
        match self.api(server).send(Method::GET, path, "", Vec::new(), 6) {
            Ok(answer) if answer.code == 200 => Ok(answer.body),
            other => Err(format!("{path} on {}: {other:?}", SERVERS[server])),
        }
    }

    /// The standard output of one of Reckon's commands, or all its output if it fails.
    pub fn reckon(&self, arguments: &[&str]) -> Result<String, String> {
        let mut command = Command::new(reckon());
        command.env("KUBECONFIG", self.hosts.kubeconfig());
        let output = run(command.args(arguments), "");
        match output.status.success() {
            true => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
            false => Err(said_by(&output)),
        }
    }

    pub fn leader(&self) -> usize {
        wait::until("a leader", 90, || {
            let leads = |server: &usize| {
                self.status(*server, "role")
                    .is_ok_and(|role| role == "leader")
            };
            ALL.into_iter().find(leads).ok_or("none")
        })
    }

    pub fn wait_for_equal_digests(&self) {
        wait::until("equal digests", 90, || {
            let digests = ALL.map(|server| self.status(server, "digest"));
            let is_equal = |digest: &Result<Value, String>| *digest == digests[0];
            let is_known = digests[0].as_ref().is_ok_and(Value::is_string);
            (is_known && digests.iter().all(is_equal))
                .then_some(())
                .ok_or(format!("{digests:?}"))
        });
    }

    /// Sends all signals first, so that no server sees another die.
    pub fn kill(&self, servers: &[usize]) {
        servers
            .iter()
            .for_each(|server| self.host(*server).signal(PROCESS, "KILL"));
        servers
            .iter()
            .for_each(|server| self.host(*server).kill(PROCESS));
        self.killed.borrow_mut().extend(servers);
    }

    pub fn pause(&self, server: usize) {
        self.host(server).signal(PROCESS, "STOP");
    }

    /// Drops the packets from these servers to those that `matching` selects. Clients still reach every server.
    pub fn drop_packets(&self, from: &[usize], to: &[usize], matching: &str) {
        for target in to {
            for source in from.iter().filter(|source| *source != target) {
                let source = self.host(*source).address;
                let rules = format!(
                    "add table ip cut; add chain ip cut input {{ type filter hook input priority 0; }}; \
                     add rule ip cut input ip saddr {source} {matching} drop"
                );
                self.host(*target).run(&["nft", &rules]);
            }
        }
    }

    /// Shifts the wall clock that one server's process reads. The machine's clock is not touched.
    pub fn set_clock(&self, server: usize, offset_s: i64) {
        self.clocks[server].set(offset_s);
    }

    /// Removes a server from the cluster, and joins it again with an empty directory.
    pub fn replace(&self, server: usize) {
        self.host(server).kill(PROCESS);
        wait::until("the server's removal", 90, || {
            self.reckon(&["member", "remove", SERVERS[server]])
        });
        fs::remove_dir_all(self.host(server).path("data")).unwrap();
        self.join(server, self.leader());
    }

    /// Overwrites 16 bytes in a server's largest file with this extension. The server then serves clients if it starts at all, and is replaced.
    pub fn damage(&self, server: usize, extension: &str) {
        let host = self.host(server);
        host.stop(PROCESS, "TERM");
        let file = largest_file(Path::new(&host.path("data")), extension);
        let mut content = fs::read(&file).unwrap();
        let middle = content.iter().rposition(|byte| *byte != 0).unwrap() / 2;
        content[middle..middle + 16]
            .iter_mut()
            .for_each(|byte| *byte ^= 0xa5);
        fs::write(&file, content).unwrap();
        host.start_again(PROCESS);
        let serves = wait::until("the damaged server to serve or to exit", 120, || match host
            .is_running(PROCESS)
        {
            true => self.get(server, "/readyz").map(|_| true),
            false => Ok(false),
        });
        if serves {
            std::thread::sleep(super::FAULT_DURATION);
        } else {
            assert!(
                host.log(PROCESS).contains("corrupt"),
                "it exited for another reason"
            );
        }
        println!(
            "  {}: the server {}",
            file.display(),
            if serves { "serves" } else { "exits" }
        );
        self.replace(server);
    }

    /// Ends all faults. Fails if a server has exited by itself.
    pub fn heal(&self) {
        for server in ALL {
            let host = self.host(server);
            host.run(&["nft", "flush ruleset"]);
            self.set_clock(server, 0);
            if self.killed.borrow_mut().remove(&server) {
                host.start_again(PROCESS);
            } else {
                host.signal(PROCESS, "CONT");
            }
        }
    }

    fn join(&self, server: usize, through: usize) {
        let (url, token) = (self.url(through), &self.token);
        self.run(
            server,
            &[format!("--join={url}"), format!("--token={token}")],
        );
        self.wait_until_voter(server);
    }

    fn wait_until_voter(&self, server: usize) {
        wait::until("the server to vote", 120, || {
            self.get(server, "/readyz")?;
            let role = self.status(server, "role")?;
            (role == "follower" || role == "leader")
                .then_some(())
                .ok_or(role.to_string())
        });
    }

    fn run(&self, server: usize, membership: &[String]) {
        let host = self.host(server);
        let mut line = vec!["env".to_owned()];
        let variables = self.clocks[server].environment().into_iter();
        line.extend(variables.map(|(name, value)| format!("{name}={value}")));
        line.extend([
            reckon().to_owned(),
            "server".to_owned(),
            format!("--name={}", host.name),
            format!("--data-dir={}", host.path("data")),
            format!("--listen={}:6443", host.address),
            format!("--archive={}", self.archive()),
        ]);
        line.extend(FLAGS.map(str::to_owned));
        line.extend_from_slice(membership);
        host.start(PROCESS, &line);
    }

    fn status(&self, server: usize, field: &str) -> Result<Value, String> {
        Ok(self.get(server, "/reckon/v1/status")?[field].take())
    }

    fn url(&self, server: usize) -> String {
        format!("https://{}:6443", self.host(server).address)
    }

    fn host(&self, server: usize) -> &Host {
        self.hosts.host(SERVERS[server])
    }
}

/// Looks in the log and the live database, and not in snapshots.
fn largest_file(data: &Path, extension: &str) -> PathBuf {
    let folders = fs::read_dir(data).unwrap().flatten();
    let folders =
        folders.filter(|folder| !folder.file_name().to_string_lossy().starts_with("snapshot"));
    let files = folders
        .flat_map(|folder| fs::read_dir(folder.path()))
        .flatten()
        .flatten();
    let files = files.filter(|file| file.path().extension().is_some_and(|it| it == extension));
    // Segments are preallocated, so only the bytes that are not zero count.
    let used = |file: &PathBuf| fs::read(file).unwrap().iter().rposition(|byte| *byte != 0);
    let largest = files.map(|file| file.path()).max_by_key(used);
    largest.unwrap_or_else(|| panic!("{} has no .{extension} file", data.display()))
}
