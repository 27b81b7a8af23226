//! A rolling upgrade from one format level to the next, under writes; a server that is too old for it; and the level of a new cluster.

mod manual;
mod released_data;

use std::fs;
use std::process::Command;
use std::thread;
use std::time::Duration;

use nix::sys::signal::Signal;
use serde_json::Value;

use crate::harness::cluster::{Cluster, Options, reckon, said_by};
use crate::harness::process::Process;
use crate::harness::wait;
use crate::harness::writes::Writes;

/// The highest format level of this program.
const LEVEL: u64 = eventstore::MAX_SUPPORTED_VERSION as u64;
const FLOOR: u64 = replica::level_floor::FLOOR as u64;
/// Every 5 s the leader looks whether all can read the next level, and asks each for 2 s at the most.
const LOOK: Duration = Duration::from_secs(8);

#[test]
fn without_manual_upgrade_the_level_rises_after_the_last_server() {
    let mut cluster = Cluster::start(Options {
        agents: 0,
        simulated_nodes: 0,
        flags: &[
            "--no-restart",
            "--max-level",
            "10",
            "--manual-upgrade=false",
        ],
    });
    assert_eq!(levels(&cluster), [FLOOR; 3]);

    let writes = Writes::start(&cluster, "rolling");
    let mut servers = Vec::new();
    for number in 1..=3 {
        if number > 1 {
            thread::sleep(LOOK);
        }
        assert_eq!(
            levels(&cluster),
            [FLOOR; 3],
            "the level rose while an old server was there"
        );
        writes.check_go_on(&format!("before server-{number} is upgraded"));
        let command = stop(&cluster, number);
        writes.check_go_on(&format!("while server-{number} is away"));
        servers.push(Server::start(&cluster, &without_max_level(&command)));
        cluster.wait_until_serving(number);
    }
    rises(&cluster);
    writes.check_go_on("at the next level");
    let acknowledged = writes.finish();
    println!(
        "{} writes during the upgrade, the longest gap {:?}",
        acknowledged.count, acknowledged.longest_gap
    );
    acknowledged.check_nothing_stopped();
    cluster.wait_until_level();
    acknowledged.check_present(&cluster);
    cluster.reckon_json(&["verify"]);

    // An old program on the new log stops before it applies any of it, and says what to do.
    let third = servers.pop().unwrap();
    let command = third.end();
    let old = Command::new(reckon())
        .args(&command)
        .args(["--max-level", "10"])
        .output()
        .unwrap();
    let said = said_by(&old);
    assert!(
        !old.status.success()
            && said.contains(&format!("the format level is {LEVEL}"))
            && said.contains("upgrade this server"),
        "{said}"
    );
    servers.push(Server::start(&cluster, &command));
    cluster.wait_until_serving(3);
    cluster.wait_until_level();
    acknowledged.check_present(&cluster);
    for server in servers {
        server.end();
    }
    cluster.stop();
}

#[test]
#[ignore = "system"]
fn a_new_cluster_without_its_third_server_refuses_nothing() {
    let (mut cluster, servers) = two_of_three_on_empty_disks();
    cluster.wait_until_serving(1);
    cluster.wait_until_serving(2);
    assert_eq!(levels(&cluster), [LEVEL; 2]);

    cluster.kubectl(&["create", "job", "once", "--image=busybox"]);
    assert_eq!(cluster.reckon_json(&["retention"])["renewals"], "1h");
    says(&cluster, "retention set --all 90d --yes");
    wait::until("the first recovery key", 30, || {
        let status = cluster.status();
        let has_key = status["recovery"]["keyId"].is_string();
        has_key.then_some(()).ok_or(status)
    });
    let key = cluster.path("new.key");
    says(&cluster, &format!("recovery-key replace {}", key.display()));
    drop(servers);
    cluster.stop();
}

/// The output of a command that must succeed.
fn says(cluster: &Cluster, line: &str) -> String {
    let output = cluster.reckon(&Vec::from_iter(line.split(' ')));
    assert!(output.status.success(), "{line}: {}", said_by(&output));
    said_by(&output)
}

fn two_of_three_on_empty_disks() -> (Cluster, Vec<Server>) {
    let cluster = Cluster::start(Options {
        agents: 0,
        simulated_nodes: 0,
        flags: &["--no-restart"],
    });
    let commands: Vec<_> = (1..=3).map(|number| stop(&cluster, number)).collect();
    // Its certificates are all that is left of it.
    for number in 1..=3 {
        fs::remove_dir_all(cluster.path(&format!("server-{number}"))).unwrap();
    }
    let servers: Vec<_> = commands[..2]
        .iter()
        .map(|command| Server::start(&cluster, command))
        .collect();
    (cluster, servers)
}

fn rises(cluster: &Cluster) {
    wait::until("the level to rise", 60, || match levels(cluster) {
        levels if levels == [LEVEL; 3] => Ok(()),
        levels => Err(levels),
    });
}

fn levels(cluster: &Cluster) -> Vec<u64> {
    let status = cluster.status();
    let members = status["members"].as_array().cloned().unwrap_or_default();
    members
        .iter()
        .filter_map(|member: &Value| member["level"].as_u64())
        .collect()
}

/// Asks one of `up`'s servers to stop, and tells how it was started.
fn stop(cluster: &Cluster, number: u16) -> Vec<String> {
    cluster.stop_member(&format!("server-{number}"))
}

fn without_max_level(command: &[String]) -> Vec<String> {
    let at = command
        .iter()
        .position(|word| word.starts_with("--max-level="))
        .unwrap();
    [&command[..at], &command[at + 1..]].concat()
}

struct Server {
    command: Vec<String>,
    process: Process,
}

impl Server {
    fn start(cluster: &Cluster, command: &[String]) -> Self {
        let name = command
            .iter()
            .skip_while(|it| *it != "--name")
            .nth(1)
            .unwrap();
        Self {
            command: command.to_vec(),
            process: cluster.start_member(name, reckon(), command),
        }
    }

    fn end(mut self) -> Vec<String> {
        assert!(self.process.stop(Signal::SIGTERM).success());
        self.command
    }
}
