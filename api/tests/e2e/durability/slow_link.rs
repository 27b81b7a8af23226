//! Real servers behind links that have little bandwidth.

use hyper::Method;
use serde_json::json;

use super::lab::{Lab, MAPS, call, noise, revision_of};

/// Returns the last revision.
fn write_large(lab: &Lab, count: usize) -> u64 {
    let api = lab.api(1);
    let mut revision = 0;
    for _ in 0..count {
        let map = json!({"metadata": {"generateName": "large-"}, "data": {"v": noise(800_000)}});
        let answer = call(&api, Method::POST, MAPS, &map);
        assert_eq!(answer.code, 201, "{answer:?}");
        revision = revision_of(&answer.body);
    }
    revision
}

fn wait_for_revision(lab: &Lab, machine: u8, revision: u64) {
    lab.wait_for_status(machine, "the revision", |it| {
        it["revision"].as_u64() >= Some(revision)
    });
}

#[test]
#[ignore = "long"]
fn full_a_new_server_catches_up_over_a_slow_link_and_reports_no_lost_key() {
    let lab = Lab::new(2, "").form(1);
    lab.sh("kubectl create secret generic db --from-literal=v=1");
    write_large(&lab, 20);
    lab.sh("cp s1/data/pki/secrets.key old.key; reckon secrets new-key s1/data/pki/secrets.key; reckon secrets rotate");
    lab.sh(
        "grep -vFf old.key s1/data/pki/secrets.key > new.key; cp new.key s1/data/pki/secrets.key",
    );
    let revision = write_large(&lab, 1);

    lab.host(2).limit_bandwidth(8);
    lab.join(2);
    wait_for_revision(&lab, 2, revision);
    let log = lab.host(2).log("server");
    assert!(
        !log.contains("the key file of the Secrets is lost"),
        "{log}"
    );
}

#[test]
#[ignore = "long"]
fn full_a_large_entry_crosses_two_megabits_and_the_leader_stays() {
    let lab = Lab::new(3, "").form(3);
    lab.lead(1);
    let map = |number| json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": format!("part-{number}")}, "data": {"v": noise(950_000)}});
    let list =
        json!({"apiVersion": "v1", "kind": "List", "items": Vec::from_iter((0..3).map(map))});
    std::fs::write(lab.hosts.path("large.json"), list.to_string()).unwrap();
    let term = lab.status(1)["term"].clone();

    for follower in [2, 3] {
        lab.host(follower).limit_bandwidth(2);
    }
    lab.sh("reckon apply -f large.json");
    let revision = write_large(&lab, 1);
    for follower in [2, 3] {
        wait_for_revision(&lab, follower, revision);
    }
    assert_eq!(lab.status(1)["term"], term, "{}", lab.host(1).log("server"));
}
