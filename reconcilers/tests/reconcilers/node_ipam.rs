//! Node IPAM with thousands of nodes, and with writes that race a round.

use crate::testbed::{Bed, node};
use eventstore::Key;
use reconcilers::{Limits, run_round};
use serde_json::json;
use std::collections::BTreeSet;

fn bed(cluster_cidr: &str) -> Bed {
    let mut bed = Bed::new();
    bed.configure(|config| config.cluster_cidr = Some(cluster_cidr.parse().unwrap()));
    bed.settle();
    bed
}

fn add_node(bed: &mut Bed, name: &str) -> Key {
    let key = Key::new("nodes", "", name);
    bed.put(&key, &node(name, "4"));
    key
}

fn distinct_cidrs(bed: &Bed) -> BTreeSet<String> {
    let nodes = bed.list("nodes");
    let cidrs = nodes.iter().map(|node| node["spec"]["podCIDR"].as_str());
    cidrs.flatten().map(str::to_owned).collect()
}

#[test]
fn thousands_of_nodes_are_served_in_one_round_and_one_more_wakes_no_other() {
    let mut bed = bed("10.32.0.0/12");
    bed.check_level = false;
    for number in 0..3_000 {
        add_node(&mut bed, &format!("n{number}"));
    }
    assert_eq!(bed.round(), 3_000);
    assert_eq!(distinct_cidrs(&bed).len(), 3_000);
    bed.settle();

    let last = add_node(&mut bed, "last");
    for _ in 0..2 {
        let limits = Limits::default();
        let outcome = run_round(
            &bed.reconcilers,
            &bed.world,
            &mut bed.queue,
            bed.now,
            limits,
        );
        assert!(outcome.decided.iter().all(|(_, key)| *key == last));
        for decided in outcome.drafts {
            bed.accept(decided.reconciler, 0, decided.draft).unwrap();
        }
    }
    assert_eq!(distinct_cidrs(&bed).len(), 3_001);
}

#[test]
fn a_write_that_races_the_allocation_is_kept_and_no_range_is_given_twice() {
    let mut bed = bed("10.44.0.0/14");
    let keys = ["labelled", "own-cidr", "quiet"].map(|name| add_node(&mut bed, name));
    let limits = Limits::default();
    let outcome = run_round(
        &bed.reconcilers,
        &bed.world,
        &mut bed.queue,
        bed.now,
        limits,
    );
    bed.patch(&keys[0], &json!({"metadata": {"labels": {"a": "b"}}}));
    bed.patch(&keys[1], &json!({"spec": {"podCIDR": "10.200.0.0/24"}}));
    let mut accepted = Vec::new();
    for decided in outcome.drafts {
        let result = bed.accept(decided.reconciler, 0, decided.draft);
        if result.is_err() {
            let (name, key) = (decided.reconciler, &decided.key);
            bed.queue.requeue(&bed.reconcilers, name, key, 0, bed.now);
        }
        accepted.push(result.is_ok());
    }
    assert_eq!(accepted, [false, false, true]);
    add_node(&mut bed, "later");
    bed.settle();
    let expected = [
        "10.200.0.0/24",
        "10.44.2.0/24",
        "10.44.3.0/24",
        "10.44.4.0/24",
    ];
    assert_eq!(distinct_cidrs(&bed), expected.map(str::to_owned).into());
    assert_eq!(bed.get(&keys[0]).unwrap()["metadata"]["labels"]["a"], "b");
}
