//! Disks that fill up and are emptied again: real servers, the directory of each on a small disk of its own.

mod database;
mod history;
pub mod small_cluster;
mod steady_state;

use std::fs::{self, File};
use std::io::Write;

use http::Method;
use serde_json::json;

use crate::harness::api::Answer;
use crate::harness::cluster::{Cluster, Options, said_by};
use crate::harness::disks::Disk;
use crate::harness::wait;
use crate::harness::writes::Writes;

const MAPS: &str = "/api/v1/namespaces/default/configmaps";
const RESERVE: &str = "100MiB";
/// What is left when it is filled: below the reserve, and enough for the log to go on.
const LEFT: u64 = 60 << 20;
/// The servers look every 2 s, and ask each other then.
const NOTICED_S: u64 = 15;

impl Disk {
    fn fill(&self) {
        let free = self.free();
        let zeros = vec![0; 1 << 20];
        let mut file = File::create(self.0.join("filler")).unwrap();
        for _ in 0..(free - LEFT) >> 20 {
            file.write_all(&zeros).unwrap();
        }
    }

    /// To the last page.
    fn fill_up(&self) {
        let mut options = File::options();
        let options = options.create(true).append(true);
        let mut file = options.open(self.0.join("filler")).unwrap();
        for len in [64 << 10, 1 << 10] {
            while file.write_all(&vec![0; len]).is_ok() {}
        }
    }

    fn clear(&self) {
        fs::remove_file(self.0.join("filler")).unwrap();
    }
}

fn create(cluster: &Cluster, server: u16, name: &str) -> Answer {
    let map = json!({"metadata": {"name": name}, "data": {"n": "1"}}).to_string();
    let kind = "application/json";
    let api = cluster.api(server);
    api.send(Method::POST, MAPS, kind, map.into_bytes(), 30)
        .unwrap()
}

/// Writes through each server, until all of them take it; what they took. Whose disk is full decides, so it is seen to who leads.
fn taken(cluster: &Cluster, leader: &str, what: &str) -> Vec<String> {
    let write = |server: u16| {
        let name = format!("{what}-{server}");
        wait::until(&format!("{name} to be taken"), NOTICED_S, || {
            cluster.lead(leader);
            let answer = create(cluster, server, &name);
            if answer.code == 201 {
                Ok(())
            } else {
                Err(answer)
            }
        });
        name
    };
    (1..=3).map(write).collect()
}

/// Until each server refuses, saying this.
fn refused(cluster: &Cluster, leader: &str, what: &str, says: &[&str]) {
    for server in 1..=3 {
        let mut taken = 0;
        let answer = wait::until("a write to be refused", NOTICED_S, || {
            taken += 1;
            cluster.lead(leader);
            let answer = create(cluster, server, &format!("{what}-{server}-{taken}"));
            if answer.code == 507 {
                Ok(answer)
            } else {
                Err(answer)
            }
        });
        assert_eq!(answer.body["reason"], "InsufficientStorage", "{answer:?}");
        let message = answer.body["message"].as_str().unwrap();
        for part in says {
            assert!(message.contains(part), "{part:?} is not in {message:?}");
        }
        let read = cluster.api(server).get(MAPS);
        assert_eq!(read.code, 200, "{read:?}");
    }
}

#[test]
#[ignore = "system"]
fn users_writes_stop_at_the_reserve_and_go_on_when_there_is_room() {
    let mut cluster = Cluster::prepare(Options {
        agents: 0,
        simulated_nodes: 2,
        flags: &[],
    });
    cluster.environment(&[("RECKON_DISK_RESERVE", RESERVE)]);
    // After the cluster, so that it goes before the cluster's folder does.
    let disks: Vec<Disk> = (1..=3)
        .map(|number| Disk::in_memory(cluster.path(&format!("server-{number}"))))
        .collect();
    cluster.up();
    let leader = cluster.leader();
    let mut there = taken(&cluster, &leader, "before");
    let number: usize = leader.trim_start_matches("server-").parse().unwrap();
    let followers: Vec<usize> = (1..=3).filter(|other| *other != number).collect();
    let disk = |number: usize| &disks[number - 1];

    // One follower: the others are a majority.
    disk(followers[0]).fill();
    let short = format!("server-{}", followers[0]);
    let status = wait::until("the status to show it", NOTICED_S, || {
        let output = cluster.reckon(&["status"]);
        let said = said_by(&output);
        if said.contains("below its reserve of 100.0 MiB") {
            Ok(said)
        } else {
            Err(said)
        }
    });
    assert!(status.contains(&format!("{short} has ")), "{status}");
    there.extend(taken(&cluster, &leader, "one-follower"));
    disk(followers[0]).clear();

    // The leader, with another or not.
    disk(number).fill();
    let says = format!("{leader} has ");
    refused(
        &cluster,
        &leader,
        "leader",
        &[&says, "free of 400.0 MiB, below its reserve of 100.0 MiB"],
    );
    let output = cluster.kubectl_with(&["create", "configmap", "by-kubectl"], "");
    let said = said_by(&output);
    assert!(
        !output.status.success() && said.contains("below its reserve"),
        "{said}"
    );
    let output = cluster.kubectl_with(&["delete", "configmap", &there[0]], "");
    assert!(!output.status.success(), "{}", said_by(&output));
    let metrics = cluster.api(number as u16);
    let free = metrics.metric("reckon_disk_free_bytes");
    assert!(free < metrics.metric("reckon_disk_reserve_bytes"), "{free}");
    assert!(metrics.metric("reckon_proposals_total{outcome=\"no_room\"}") > 0.0);
    disk(number).clear();
    there.extend(taken(&cluster, &leader, "leader-again"));

    followers.iter().for_each(|follower| disk(*follower).fill());
    let says = &["only 1 of 3 servers have enough space"];
    refused(&cluster, &leader, "majority", says);
    followers
        .iter()
        .for_each(|follower| disk(*follower).clear());
    there.extend(taken(&cluster, &leader, "majority-again"));

    // Leadership went to nobody for it: this was the reserve, and not the last of the disk. No node was lost, nothing is lost.
    for server in 1..=3 {
        let log = fs::read_to_string(cluster.path(&format!("server-{server}.log")));
        assert!(!log.unwrap().contains("transferring leadership to a server"));
    }
    let nodes = cluster.kubectl(&["get", "nodes", "--no-headers"]);
    assert_eq!(nodes.matches(" Ready ").count(), 2, "{nodes}");
    cluster.wait_until_level();
    for server in 1..=3 {
        for name in &there {
            let map = cluster.api(server).get(&format!("{MAPS}/{name}"));
            assert_eq!(map.code, 200, "{map:?}");
        }
    }
    cluster.reckon_json(&["verify"]);
    cluster.stop();
}

/// A server whose disk is full takes no more of the log, and goes on running: the others are a majority. It says so, and with room it
/// catches up by itself. If it leads, another takes over first.
#[test]
#[ignore = "system"]
fn a_server_whose_disk_is_full_lags_and_catches_up_when_there_is_room() {
    const LARGE_ONES: usize = 150;
    let mut cluster = Cluster::prepare(Options {
        agents: 0,
        simulated_nodes: 0,
        flags: &["--disk-reserve", RESERVE],
    });
    let disks: Vec<Disk> = (1..=3)
        .map(|number| Disk::in_memory(cluster.path(&format!("server-{number}"))))
        .collect();
    cluster.up();
    let leader = cluster.leader();
    let mut there = taken(&cluster, &leader, "before");
    let number: u16 = leader.trim_start_matches("server-").parse().unwrap();
    let full = (1..=3).find(|other| *other != number).unwrap();
    let name = format!("server-{full}");
    let before = cluster.pid(&name).unwrap();
    let disk = &disks[usize::from(full) - 1];
    disk.fill_up();

    // Far more than what its log has set aside would take.
    let writes = Writes::start(&cluster, "meanwhile");
    for large in 0..LARGE_ONES {
        let map = format!("large-{large}");
        let text = "x".repeat(200 << 10);
        let body = json!({"metadata": {"name": map}, "data": {"text": text}}).to_string();
        let kind = "application/json";
        let answer = cluster
            .api(number)
            .send(Method::POST, MAPS, kind, body.into_bytes(), 30)
            .unwrap();
        assert_eq!(answer.code, 201, "the others go on: {answer:?}");
        there.push(map);
    }
    wait::until("the status to say so", 60, || {
        let said = said_by(&cluster.reckon(&["status"]));
        let says = format!("{name} is lagging behind the other servers");
        if said.contains(&says) {
            Ok(())
        } else {
            Err(said)
        }
    });
    let refused = create(&cluster, full, "there");
    assert_eq!(refused.code, 503, "{refused:?}");
    let acknowledged = writes.finish();
    let gap = acknowledged.longest_gap.as_secs_f32();
    println!(
        "{} and {LARGE_ONES} large writes were acknowledged, longest gap {gap:.2} s",
        acknowledged.names.len()
    );
    assert!(gap < 5.0, "nothing was acknowledged for {gap} s");

    disk.clear();
    cluster.wait_until_serving(full);
    cluster.wait_until_level();
    let log = std::fs::read_to_string(cluster.path(&format!("{name}.log"))).unwrap_or_default();
    assert_eq!(cluster.pid(&name), Some(before), "it has ended: {log}");
    acknowledged.check_present(&cluster);
    for map in &there {
        let map = cluster.api(full).get(&format!("{MAPS}/{map}"));
        assert_eq!(map.code, 200, "{map:?}");
    }

    let leads = cluster.leader();
    let (before, number) = (cluster.pid(&leads), leads.trim_start_matches("server-"));
    let disk = &disks[number.parse::<usize>().unwrap() - 1];
    disk.fill_up();
    wait::until("another to lead", 30, || match cluster.leader() {
        leader if leader == leads => Err(leader),
        _ => Ok(()),
    });
    let leader = cluster.leader();
    let other = leader.trim_start_matches("server-").parse().unwrap();
    let answer = create(&cluster, other, "another-leads");
    assert_eq!(answer.code, 201, "{answer:?}");
    disk.clear();
    cluster.wait_until_level();
    assert_eq!(cluster.pid(&leads), before, "it has ended");
    cluster.reckon_json(&["verify"]);
    cluster.stop();
}
