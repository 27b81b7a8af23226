//! Runs the shell blocks of docs/operate/upgrade.md on the hosts. Directories are substituted, `apt-get` links the package's program
//! into the host's `bin`, and `systemctl` restarts a script that does what the packaged units do.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};

use super::{NODES, SERVERS};
use crate::harness::cluster::reckon;
use crate::harness::hosts::{Host, succeed};
use crate::harness::networked::Networked;

const PAGE: &str = include_str!("../../../../docs/operate/upgrade.md");
const RELEASED_PACKAGE: &str = "./reckon_0.6.0_amd64.deb";
const NEW_PACKAGE: &str = concat!("./reckon_", env!("CARGO_PKG_VERSION"), "_amd64.deb");
const UNIT: &str = r#"#!/bin/sh -a
here=$(dirname "$0")
. "$here/etc/$1.env"
exec "$here/bin/reckon" "$@" --config "$here/etc/$1.toml"
"#;

pub struct Page<'a> {
    cluster: &'a Networked,
    released: &'a str,
}

impl<'a> Page<'a> {
    /// Installs the released program on every host. `settings` is the servers' configuration file.
    pub fn install(cluster: &'a Networked, released: &'a str, settings: &str) -> Self {
        for name in [SERVERS, NODES].concat() {
            for file in ["server.env", "agent.env", "agent.toml"] {
                cluster.write(name, &format!("etc/{file}"), "");
            }
            cluster.write(name, "etc/server.toml", settings);
            cluster.write(name, "unit", UNIT);
            let host = cluster.hosts.host(name);
            fs::set_permissions(host.path("unit"), fs::Permissions::from_mode(0o755)).unwrap();
            fs::create_dir(host.path("bin")).unwrap();
            symlink(released, host.path("bin/reckon")).unwrap();
        }
        Self { cluster, released }
    }

    /// The program that starts a host's service.
    pub fn unit(&self, host: &str) -> String {
        self.cluster.hosts.host(host).path("unit")
    }

    /// Runs a section on every host that it names, and returns the output.
    pub fn follow(&self, heading: &str) -> String {
        self.follow_on(heading, &[SERVERS, NODES].concat())
    }

    pub fn follow_on(&self, heading: &str, hosts: &[&str]) -> String {
        let mut sections = PAGE.split("\n## ");
        let section = sections.find(|it| it.starts_with(heading)).unwrap();
        let mut output = String::new();
        for step in section.split("\nOn ").skip(1) {
            let (place, rest) = step.split_once(":\n\n```sh\n").unwrap();
            let names = match place {
                "any server" => &SERVERS[2..],
                "each server, one at a time" => &SERVERS[..],
                "each agent" => &NODES[..],
                _ => panic!("unknown place {place:?}"),
            };
            for name in names.iter().filter(|name| hosts.contains(name)) {
                for line in rest.split("```").next().unwrap().lines() {
                    // Every command must succeed, so `&&` adds nothing here.
                    let line = line.trim().trim_end_matches(" &&").replace("NAME", name);
                    let printed = self.run(self.cluster.hosts.host(name), &line);
                    print!("{name}$ {line}\n{printed}");
                    output += &printed;
                }
            }
        }
        output
    }

    fn run(&self, host: &Host, line: &str) -> String {
        match Vec::from_iter(line.split(' '))[..] {
            ["apt-get", "install", .., package] => {
                let program = match package {
                    RELEASED_PACKAGE => self.released,
                    NEW_PACKAGE => reckon(),
                    _ => panic!("unknown package {package}"),
                };
                fs::remove_file(host.path("bin/reckon")).unwrap();
                symlink(program, host.path("bin/reckon")).unwrap();
                String::new()
            }
            ["systemctl", "restart", service] => {
                self.restart(host, service);
                String::new()
            }
            ["reckon", ..] => self.shell(host, line),
            _ => panic!("unknown command {line:?}"),
        }
    }

    fn restart(&self, host: &Host, service: &str) {
        let is_server = SERVERS.contains(&host.name.as_str());
        let role = if is_server { "server" } else { "agent" };
        assert_eq!(service, format!("reckon-{role}"));
        if host.is_running("reckon") {
            host.stop("reckon", "TERM");
        }
        host.start_again("reckon");
        if is_server {
            let ready = ["--context", &host.name, "get", "--raw", "/readyz"];
            self.cluster.eventually(&ready);
        }
    }

    fn shell(&self, host: &Host, line: &str) -> String {
        let line = line.replace("/var/backups", &host.path("backups"));
        let path = format!("{}:{}", host.path("bin"), std::env::var("PATH").unwrap());
        let mut bash = host.command("bash");
        bash.env("PATH", path)
            .env("KUBECONFIG", self.cluster.hosts.kubeconfig());
        succeed(bash.args(["-ec", &line]), "")
    }
}
