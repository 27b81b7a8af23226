//! The format level of a release's stored data: after a start without flags, after a recovery, and in a fork.

use std::process::Command;
use std::thread;

use serde_json::{Value, json};

use super::{FLOOR, LEVEL, LOOK, levels, rises, says};
use crate::fork::Fork;
use crate::harness::cluster::{Cluster, Options};

const RELEASE_0_2: &str = "242065c4";
const RELEASE_0_6: &str = "6ac9190b";
/// The stored members have their addresses from this port on.
const STORED_PORT: u16 = 27443;

/// Not started yet.
fn unpacked(commit: &str) -> Cluster {
    let mut cluster = Cluster::prepare(Options {
        agents: 0,
        simulated_nodes: 0,
        flags: &[],
    });
    cluster.port = STORED_PORT;
    cluster.set("--api-port", &STORED_PORT.to_string());

    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/data/released");
    let mut tar = Command::new("tar");
    tar.args(["-xf", &format!("{folder}/{commit}.tar.xz")]);
    assert!(
        tar.current_dir(cluster.path(""))
            .status()
            .unwrap()
            .success()
    );
    cluster
}

#[test]
#[ignore = "system"]
fn the_data_of_0_6_keeps_its_level_until_the_upgrade_is_finished() {
    let mut cluster = unpacked(RELEASE_0_6);
    cluster.up();
    thread::sleep(LOOK);
    assert_eq!(levels(&cluster), [FLOOR; 3]);
    assert!(says(&cluster, "status").contains("An upgrade is unfinished"));

    let fork = Fork::start(&cluster, &[]);
    let status = fork.kubectl(&["get", "--raw", "/reckon/v1/status"]);
    let status: Value = serde_json::from_str(&status).unwrap();
    assert_eq!(status["level"], LEVEL);
    drop(fork);

    says(&cluster, "upgrade finish");
    rises(&cluster);
    cluster.stop();
}

#[test]
#[ignore = "system"]
fn the_data_of_0_2_rises_to_the_floor_and_says_what_it_lacks() {
    let mut cluster = unpacked(RELEASE_0_2);
    cluster.up();
    cluster.wait_until_level();
    assert_eq!(levels(&cluster), [FLOOR; 3]);
    cluster.reckon_json(&["verify"]);

    let refusals = says(&cluster, "history -A --verb denied");
    assert!(
        refusals.contains("sorts of refusal before 20"),
        "{refusals}"
    );
    assert!(says(&cluster, "retention").contains("has no policy"));
    let policy = cluster.reckon_json(&["retention", "set", "--defaults"]);
    assert_eq!(policy["renewals"], json!("1h"));
    assert!(policy["maxBytes"].is_u64(), "{policy}");
    cluster.stop();
}

#[test]
fn a_recovery_goes_no_higher_than_the_floor_and_names_the_last_step() {
    for commit in [RELEASE_0_2, RELEASE_0_6] {
        let cluster = unpacked(commit);
        let [backup, key, new, survivor] = ["backup", "pki/secrets.key", "new", "server-1"]
            .map(|name| cluster.path(name).display().to_string());

        for command in [
            format!("recover --backup file://{backup} --data-dir {new}"),
            format!("server --recover-from-disk --data-dir {survivor}"),
        ] {
            let said = says(&cluster, &format!("{command} --secrets-key-file {key}"));
            for part in ["The format level is 10,", "reckon upgrade finish"] {
                assert!(said.contains(part), "{commit}: {said}");
            }
        }
    }
}
