//! Runs the commands of docs/operate/recovery.md on three hosts, compares their output with the page's, and checks the data.
//!
//! Each host has its own /var/lib and /etc/reckon, and all share /srv. Only the addresses and the token are substituted, `scp` copies
//! locally, and the unit's command stands for its start.

use std::fs;
use std::os::unix::fs::symlink;

use serde_json::Value;

use crate::harness::cluster::{reckon, run, said_by};
use crate::harness::hosts::{Host, Hosts};
use crate::harness::wait;

const PAGE: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../../../docs/operate/recovery.md"
);
const SERVERS: [&str; 3] = ["server-1", "server-2", "server-3"];
const ARCHIVE: &str = "--archive file:///srv/backups";
/// The page's addresses, and those of the hosts.
const NETWORKS: (&str, &str) = ("10.0.0.", "198.51.100.");
const PROCESS: &str = "reckon";
const START_UNIT: &str = "systemctl enable --now reckon-server";
const UNIT_COMMAND: &str = "reckon server --config /etc/reckon/server.toml";
const OBJECTS: &str = "kubectl get secret/db configmap/settings deployment/web -n shop -o json";

struct Machines {
    hosts: Hosts,
    token: String,
}

impl Machines {
    /// Three voters with some objects, all of which are in the backup.
    fn with_cluster() -> Self {
        let hosts = Hosts::new(&SERVERS);
        for folder in ["bin", "srv"] {
            fs::create_dir(hosts.path(folder)).unwrap();
        }
        for name in SERVERS {
            for folder in ["lib", "etc/reckon", "over-etc/reckon"] {
                fs::create_dir_all(hosts.host(name).path(folder)).unwrap();
            }
        }
        symlink(
            fs::canonicalize(reckon()).unwrap(),
            hosts.path("bin/reckon"),
        )
        .unwrap();
        if let Ok(kubectl) = std::env::var("RECKON_KUBECTL") {
            symlink(kubectl, hosts.path("bin/kubectl")).unwrap();
        }
        let mut all = Self {
            hosts,
            token: String::new(),
        };
        all.start("server-1", &format!("reckon server --init {ARCHIVE}"));
        all.token = all.eventually("server-1", "cat /var/lib/reckon/server-token");
        for name in &SERVERS[1..] {
            all.start(
                name,
                "reckon server --join https://10.0.0.1:6443 --token $SERVER_TOKEN",
            );
            // The page lists the servers in the order of their joins.
            all.eventually("server-1", &format!("reckon member list | grep {name}"));
        }
        all.wait_for_three_voters();
        for command in [
            "mv /var/lib/reckon/pki/recovery.key .",
            "cp /var/lib/reckon/admin.kubeconfig /srv/old.kubeconfig",
            "kubectl create namespace shop",
            "kubectl create -n shop secret generic db --from-literal=password=swordfish",
            "kubectl create -n shop configmap settings --from-literal=color=green",
            "kubectl create -n shop deployment web --image=web:1 --replicas=2",
        ] {
            all.run("server-1", command).unwrap();
        }
        let revision =
            all.json("server-1", "kubectl get --raw /reckon/v1/revision")["revision"].as_u64();
        wait::until("the backup and all servers to have the objects", 90, || {
            let status = all.json("server-1", "reckon status -o json");
            let mut parts = status["members"]
                .as_array()
                .unwrap()
                .iter()
                .chain([&status["recovery"]]);
            let has_them = parts.all(|part| part["revision"].as_u64() >= revision);
            has_them.then_some(()).ok_or(status.clone())
        });
        all
    }

    /// The command line that runs a script in a host's home, with the host's view of the file system.
    fn shell(&self, host: &Host, script: &str) -> Vec<String> {
        let shared = self.hosts.path("");
        let (shared, home, token) = (shared.display(), host.path(""), self.token.trim());
        let script = script.replace(NETWORKS.0, NETWORKS.1);
        let script = script.replace("server-1:/var/lib", &format!("{shared}/server-1/lib"));
        let script = format!(
            "exec 2>&1; cd {home}; mount --bind lib /var/lib; mount --bind {shared}/srv /srv
             mount -t overlay overlay -o lowerdir={home}/over-etc:/etc /etc; mount --bind etc/reckon /etc/reckon
             export HOME={home} PATH={shared}/bin:$PATH KUBECONFIG=/var/lib/reckon/admin.kubeconfig SERVER_TOKEN='{token}'
             scp() {{ cp \"$@\"; }}
             {script}"
        );
        ["unshare", "--mount", "bash", "-ec", &script]
            .map(str::to_owned)
            .into()
    }

    fn start(&self, name: &str, command: &str) {
        let host = self.hosts.host(name);
        host.start(PROCESS, &self.shell(host, &format!("exec {command}")));
    }

    fn run(&self, name: &str, command: &str) -> Result<String, String> {
        let host = self.hosts.host(name);
        let line = self.shell(host, command);
        let output = run(host.command(&line[0]).args(&line[1..]), "");
        let printed = String::from_utf8_lossy(&output.stdout).replace(NETWORKS.1, NETWORKS.0);
        output
            .status
            .success()
            .then_some(printed)
            .ok_or_else(|| said_by(&output))
    }

    fn eventually(&self, name: &str, command: &str) -> String {
        wait::until(command, 60, || self.run(name, command))
    }

    fn json(&self, name: &str, command: &str) -> Value {
        serde_json::from_str(&self.eventually(name, &format!("{command} 2>/dev/null"))).unwrap()
    }

    fn wait_for_three_voters(&self) {
        wait::until("three voters", 90, || {
            let listed = self.json("server-1", "reckon member list -o json");
            let members = listed["members"].as_array().unwrap().iter();
            let voters = members.filter(|it| {
                it["answers"] == true && (it["role"] == "voter" || it["role"] == "leader")
            });
            (voters.count() == 3).then_some(()).ok_or(listed.clone())
        });
    }

    /// Kills all servers, and deletes the data of these.
    fn lose(&self, disks: &[&str]) {
        SERVERS
            .iter()
            .for_each(|name| self.hosts.host(name).stop(PROCESS, "KILL"));
        for name in disks {
            fs::remove_dir_all(self.hosts.host(name).path("lib/reckon")).unwrap();
        }
    }

    /// Runs each block of a section on the hosts that were last named, as in "On `server-1`". An `sh` block starts a server.
    fn follow(&mut self, heading: &str) {
        let page = fs::read_to_string(PAGE).unwrap();
        let section = page
            .split("\n## ")
            .find(|it| it.starts_with(heading))
            .unwrap();
        let parts = Vec::from_iter(section.split("```"));
        let mut hosts = Vec::new();
        for [text, block] in parts.as_chunks().0 {
            let paragraph = text.trim_end().rsplit("\n\n").next().unwrap();
            let is_named = |name: &&str| paragraph.contains(&format!("n `{name}`"));
            let named = Vec::from_iter(SERVERS.into_iter().filter(is_named));
            if !named.is_empty() {
                hosts = named;
            }
            for host in &hosts {
                self.run_block(host, block);
            }
        }
    }

    fn run_block(&mut self, host: &str, block: &str) {
        match block.split_once('\n').unwrap() {
            ("sh", command) => self.start(host, &command.replace(START_UNIT, UNIT_COMMAND)),
            ("toml", text) => {
                let path = self.hosts.host(host).path("etc/reckon/server.toml");
                fs::write(path, text.replace(NETWORKS.0, NETWORKS.1)).unwrap();
            }
            ("console", session) => {
                for step in format!("\n{session}").split("\n$ ").skip(1) {
                    let (command, shown) = step.split_once('\n').unwrap_or((step, ""));
                    self.step(host, command, shown);
                }
            }
            (language, _) => panic!("a block of {language} is not run"),
        }
    }

    fn step(&mut self, host: &str, command: &str, shown: &str) {
        // The other commands may be repeated while a server starts.
        let limit_s = if command.contains("recover") { 0 } else { 60 };
        let printed = wait::until(
            &format!("{command} to print what the page shows"),
            limit_s,
            || {
                let printed = self.run(host, command)?;
                println!("{host}$ {command}\n{printed}");
                agrees(shown, &printed)
                    .then_some(printed)
                    .ok_or(shown.to_owned())
            },
        );
        if command.contains("token create") {
            self.token = printed.lines().last().unwrap().to_owned();
        }
    }

    /// What a recovery must keep of each object.
    fn objects(&self, name: &str) -> Vec<Value> {
        let list = self.json(name, OBJECTS);
        let objects = list["items"].as_array().unwrap().iter();
        let kept = [
            "/metadata/uid",
            "/metadata/creationTimestamp",
            "/data",
            "/spec",
        ];
        Vec::from_iter(
            objects.flat_map(|object| {
                kept.map(|path| object.pointer(path).cloned().unwrap_or_default())
            }),
        )
    }

    fn check_recovered(&self, before: &[Value]) {
        assert_eq!(before[2]["password"], "c3dvcmRmaXNo");
        self.wait_for_three_voters();
        self.run(
            "server-2",
            "kubectl create configmap after --kubeconfig /srv/old.kubeconfig",
        )
        .unwrap();
        for name in SERVERS {
            assert_eq!(self.objects(name), before, "{name}");
            self.run(name, "kubectl get configmap after").unwrap();
        }
    }
}

/// Whether the lines are the page's. A line `…` stands for any lines; without one, the order of the lines may differ, as that of joins does.
fn agrees(shown: &str, printed: &str) -> bool {
    let shapes = |text: &str| {
        let lines = text
            .lines()
            .map(|line| Vec::from_iter(line.split_whitespace().map(shape)).join(" "));
        Vec::from_iter(lines)
    };
    let (mut shown, mut printed) = (shapes(shown), shapes(printed));
    if let Some(gap) = shown.iter().position(|line| line == "…") {
        return printed.starts_with(&shown[..gap]) && printed.ends_with(&shown[gap + 1..]);
    }
    shown.sort();
    printed.sort();
    printed == shown
}

/// Ids, times, counts and the leader differ from run to run.
fn shape(word: &str) -> &str {
    let is_fixed = ["--", "server-", NETWORKS.0]
        .iter()
        .any(|it| word.starts_with(it));
    match word {
        "leader" => "voter",
        _ if !is_fixed && word.contains(|c: char| c.is_ascii_digit()) => "#",
        _ => word,
    }
}

#[test]
#[ignore = "system"]
fn all_servers_are_recovered_from_a_backup() {
    let mut machines = Machines::with_cluster();
    let before = machines.objects("server-1");
    machines.lose(&SERVERS);
    machines.follow("Recover from a backup\n");
    machines.check_recovered(&before);
}

#[test]
#[ignore = "system"]
fn all_servers_are_recovered_from_a_surviving_disk() {
    let mut machines = Machines::with_cluster();
    let before = machines.objects("server-1");
    machines.lose(&SERVERS[1..]);
    machines.follow("Recover from a surviving disk\n");
    machines.check_recovered(&before);
}
