//! A rolling upgrade from one level of the log to the next, server by server, under writes; and a server that is too old for it, or is
//! there from the beginning.

mod manual;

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
/// Every 5 s the leader looks whether all can read the next level, and asks each for 2 s at the most.
const LOOK: Duration = Duration::from_secs(8);

#[test]
fn server_by_server_to_the_next_level() {
    let mut cluster = Cluster::start(Options {
        agents: 0,
        simulated_nodes: 0,
        flags: &["--no-restart", "--max-level", "1"],
    });
    assert_eq!(levels(&cluster), [1, 1, 1]);
    let early = cluster.reckon(&["hold", "early", "--at", "oldest"]);
    let said = said_by(&early);
    assert!(
        !early.status.success() && said.contains("every server must be upgraded first"),
        "{said}"
    );

    let writes = Writes::start(&cluster, "rolling");
    let mut servers = Vec::new();
    for number in 1..=3 {
        if number > 1 {
            thread::sleep(LOOK);
        }
        assert_eq!(
            levels(&cluster),
            [1, 1, 1],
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
    cluster.reckon_json(&["hold", "late", "--at", "now"]);
    cluster.reckon_json(&["verify"]);

    // An old program on the new log stops before it applies any of it, and says what to do.
    let third = servers.pop().unwrap();
    let command = third.end();
    let old = Command::new(reckon())
        .args(&command)
        .args(["--max-level", "1"])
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

/// A new cluster of old and new servers: a new one founds it, and not so that the old one can't take part.
#[test]
#[ignore = "system"]
fn a_new_cluster_begins_at_what_its_oldest_server_reads() {
    let (mut cluster, commands, mut servers) = two_of_three_on_empty_disks();
    let leader = cluster.leader();
    let old = ["--max-level", "1"].map(str::to_owned);
    servers.push(Server::start(&cluster, &[&commands[2][..], &old].concat()));
    for number in 1..=3 {
        cluster.wait_until_serving(number);
    }
    thread::sleep(LOOK);
    assert_eq!(levels(&cluster), [1, 1, 1], "{leader} founded it");
    cluster.kubectl(&["create", "configmap", "early"]);
    cluster.wait_until_level();

    servers.pop().unwrap().end();
    servers.push(Server::start(&cluster, &commands[2]));
    rises(&cluster);
    cluster.kubectl(&["get", "configmap", "early"]);
    cluster.wait_until_level();
    for server in servers {
        server.end();
    }
    cluster.stop();
}

#[test]
#[ignore = "system"]
fn a_new_cluster_with_a_late_member_gets_the_default_retention() {
    let (mut cluster, commands, mut servers) = two_of_three_on_empty_disks();
    let policy = || {
        let output = cluster.reckon(&["retention", "-o", "json"]);
        serde_json::from_slice::<Value>(&output.stdout).unwrap_or_default()
    };
    cluster.wait_until_serving(1);
    cluster.kubectl(&["create", "configmap", "early"]);
    assert_eq!(policy()["recorded"], false);

    // Only the log can tell the next leader that the cluster is new.
    for server in servers {
        server.end();
    }
    servers = Vec::from_iter(
        commands
            .iter()
            .map(|command| Server::start(&cluster, command)),
    );
    let recorded = wait::until("the default retention", 60, || match policy() {
        policy if policy["recorded"] == true => Ok(policy),
        policy => Err(policy),
    });
    assert_eq!(recorded["renewals"], "1h");
    assert!(recorded["maxBytes"].is_u64(), "{recorded}");
    for server in servers {
        server.end();
    }
    cluster.stop();
}

/// Also returns the start commands of all three servers.
fn two_of_three_on_empty_disks() -> (Cluster, Vec<Vec<String>>, Vec<Server>) {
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
    (cluster, commands, servers)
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
        .position(|word| word == "--max-level")
        .unwrap();
    [&command[..at], &command[at + 2..]].concat()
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
