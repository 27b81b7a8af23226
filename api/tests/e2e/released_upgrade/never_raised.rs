//! A running cluster of 0.6 below format level 10 is upgraded one server at a time, and rolled back.

use std::fs;

use nix::sys::signal::Signal;
use serde_json::Value;

use crate::harness::cluster::{Cluster, Options, reckon};
use crate::harness::process::Process;
use crate::harness::wait;
use crate::harness::writes::Writes;

/// The highest format level of 0.6.
const RELEASED_LEVEL: u64 = 10;

/// Servers with empty disks, which have the certificates and the flags of `reckon up`.
pub(super) struct Servers {
    running: [Option<Process>; 3],
    commands: [Vec<String>; 3],
    pub cluster: Cluster,
}

impl Servers {
    pub fn new() -> Self {
        let cluster = Cluster::start(Options {
            agents: 0,
            simulated_nodes: 0,
            flags: &["--no-restart", "--manual-upgrade"],
        });
        let names = [1, 2, 3].map(|number| format!("server-{number}"));
        let commands = names.each_ref().map(|name| cluster.stop_member(name));
        for name in &names {
            fs::remove_dir_all(cluster.path(name)).unwrap();
        }
        Self {
            running: [None, None, None],
            commands,
            cluster,
        }
    }

    /// Stops the server first, if it runs.
    pub fn start(&mut self, number: u16, program: &str, flags: &[&str]) {
        let index = usize::from(number - 1);
        if let Some(mut process) = self.running[index].take() {
            assert!(process.stop(Signal::SIGTERM).success());
        }

        let mut command = self.commands[index].clone();
        command.extend(flags.iter().map(ToString::to_string));
        let name = format!("server-{number}");
        self.running[index] = Some(self.cluster.start_member(&name, program, &command));
    }

    pub fn replace(&mut self, number: u16, program: &str) {
        self.start(number, program, &[]);
        self.cluster.wait_until_serving(number);
    }

    /// Of the members that answer.
    fn levels_become(&self, expected: &[u64]) {
        wait::until(&format!("the levels {expected:?}"), 30, || {
            let status = self.cluster.status();
            let members = status["members"].as_array().into_iter().flatten();
            let levels = Vec::from_iter(members.filter_map(|it: &Value| it["level"].as_u64()));
            (levels == expected).then_some(()).ok_or(levels)
        });
    }
}

#[test]
#[ignore = "long"]
fn full_a_cluster_of_0_6_that_holds_level_2_is_upgraded_and_rolled_back() {
    let Some(released) = &prerequisites::build("released", "RECKON_RELEASED_0_6") else {
        return;
    };
    let mut servers = Servers::new();
    for number in 1..=3 {
        servers.start(number, released, &["--max-level=2"]);
    }
    servers.levels_become(&[2; 3]);
    for number in 1..=3 {
        servers.replace(number, released);
    }
    servers.cluster.lead("server-3");
    servers.levels_become(&[2; 3]);

    // The first upgraded server is a follower, and raises the level for the others.
    let writes = Writes::start(&servers.cluster, "rolling");
    for program in [reckon(), released] {
        for number in 1..=3 {
            servers.replace(number, program);
            servers.levels_become(&[RELEASED_LEVEL; 3]);
            writes.check_go_on(&format!("once server-{number} runs {program}"));
        }
    }

    let acknowledged = writes.finish();
    acknowledged.check_nothing_stopped();
    servers.cluster.wait_until_level();
    acknowledged.check_present(&servers.cluster);
    servers.cluster.reckon_json(&["verify"]);
}

#[test]
#[ignore = "long"]
fn full_a_cluster_of_0_6_whose_third_server_never_started_is_upgraded_and_rolled_back() {
    let Some(released) = &prerequisites::build("released", "RECKON_RELEASED_0_6") else {
        return;
    };
    let mut servers = Servers::new();
    for number in 1..=2 {
        servers.start(number, released, &[]);
    }
    servers.cluster.wait_until_serving(1);
    servers.levels_become(&[1; 2]);
    servers.cluster.kubectl(&["create", "configmap", "early"]);

    for program in [reckon(), released] {
        for number in 1..=2 {
            servers.replace(number, program);
            servers.levels_become(&[RELEASED_LEVEL; 2]);
        }
    }

    servers.replace(3, released);
    let cluster = &servers.cluster;
    cluster.kubectl(&["create", "job", "once", "--image=busybox"]);
    cluster.kubectl(&["get", "configmap", "early"]);
    cluster.wait_until_level();
    cluster.reckon_json(&["verify"]);
}
