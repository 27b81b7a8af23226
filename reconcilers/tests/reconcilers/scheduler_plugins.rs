//! The scheduler's plugin interface: a plugin defined here filters, scores and reserves beside the built-in ones.

use crate::testbed::{Bed, merge, node, pod};
use eventstore::{Intent, Key};
use reconcilers::scheduler::{
    Caching, Cycle, MAX_SCORE, NodeInfo, Plugin, PreFilter, Profile, Scheduler, Unfit,
};
use reconcilers::{Reconciler, RoundState};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// Needs the node label `rack`, prefers the highest rack, and gives each node one pod a round. Pods labelled `exempt` skip the filter.
#[derive(Clone, Default)]
struct Racks {
    reserved: BTreeSet<String>,
}

impl Plugin for Racks {
    fn name(&self) -> &'static str {
        "Racks"
    }

    fn pre_filter(&mut self, cycle: &Cycle<'_>) -> PreFilter {
        if cycle.cached.meta.labels.contains_key("exempt") {
            PreFilter::Skip
        } else {
            PreFilter::Run
        }
    }

    fn filter(&self, _: &Cycle<'_>, node: &NodeInfo) -> Result<(), Unfit> {
        if !node.cached.meta.labels.contains_key("rack") {
            return Err(Unfit::because("node(s) had no rack"));
        }
        if self.reserved.contains(&*node.name) {
            return Err(Unfit::because("node(s) were reserved"));
        }
        Ok(())
    }

    fn score(&self, _: &Cycle<'_>, node: &NodeInfo) -> i64 {
        let rack = node.cached.meta.labels.get("rack");
        rack.map_or(0, |rack| rack.parse().unwrap())
    }

    fn normalize(&self, scores: &mut [i64]) {
        let highest = scores.iter().copied().max();
        for score in scores {
            *score = if Some(*score) == highest {
                MAX_SCORE
            } else {
                0
            };
        }
    }

    fn reserve(&mut self, _: &Cycle<'_>, node: &NodeInfo) {
        self.reserved.insert(node.name.to_string());
    }
}

/// Counts the calls of its filter.
#[derive(Clone)]
struct Counting(Caching, Arc<AtomicUsize>);

impl Plugin for Counting {
    fn name(&self) -> &'static str {
        "Counting"
    }

    fn caching(&self) -> Caching {
        self.0
    }

    fn filter(&self, _: &Cycle<'_>, _: &NodeInfo) -> Result<(), Unfit> {
        self.1.fetch_add(1, Relaxed);
        Ok(())
    }
}

/// A pod of 500m leaves most room on `large`, then on `medium`, and fits on `small` once.
fn three_nodes() -> Bed {
    let mut bed = Bed::new();
    for (name, cpu, labels) in [
        ("large", "16", json!({})),
        ("medium", "2", json!({ "rack": "1" })),
        ("small", "800m", json!({ "rack": "2" })),
    ] {
        let mut node = node(name, cpu);
        merge(&mut node, &json!({ "metadata": { "labels": labels } }));
        bed.put(&Key::new("nodes", "", name), &node);
    }
    bed
}

fn add_pod(bed: &mut Bed, name: &str, patch: &Value) -> Key {
    let key = Key::new("pods", "default", name);
    let mut pod = pod(name, &json!({}), "500m");
    merge(&mut pod, patch);
    bed.put(&key, &pod);
    key
}

/// The node that the pod is bound to, or why it waits.
fn decide(scheduler: &Scheduler, bed: &Bed, round: &mut RoundState, pod: &Key) -> String {
    let decision = scheduler.decide(&bed.world, pod, round, bed.now);
    match (&decision.waiting, &decision.drafts[0].intent) {
        (None, Intent::Bind { node, .. }) => node.to_string(),
        (waiting, _) => waiting.as_ref().unwrap().to_string(),
    }
}

#[test]
fn an_added_plugin_filters_and_scores() {
    let mut bed = three_nodes();
    let pod = add_pod(&mut bed, "a", &json!({}));
    let racks = |weight| Profile::default().with(Racks::default(), weight);
    for (profile, expected) in [
        (Profile::default(), "large"),
        (racks(0), "medium"),
        (racks(1), "small"),
        // The second row of one name replaces the first.
        (racks(1).with(Racks::default(), 0), "medium"),
    ] {
        let scheduler = Scheduler::new(profile);
        let node = decide(&scheduler, &bed, &mut RoundState::default(), &pod);
        assert_eq!(node, expected, "{scheduler:?}");
    }
}

#[test]
fn reservations_last_one_round_and_pre_filter_can_skip_the_filter() {
    let mut bed = three_nodes();
    let scheduler = Scheduler::new(Profile::default().with(Racks::default(), 1));
    let exempt = json!({ "metadata": { "labels": { "exempt": "yes" } }, "spec": { "nodeSelector": { "kubernetes.io/hostname": "large" } } });
    let rows = [
        ("a", json!({}), "small"),
        ("b", json!({}), "medium"),
        // On `small`, NodeResourcesFit comes first and gives the reason.
        (
            "c",
            json!({}),
            "0/3 nodes are available: 1 Insufficient cpu, 1 node(s) had no rack, 1 node(s) were reserved",
        ),
        ("d", exempt, "large"),
    ];
    let rows = rows.map(|(name, patch, expected)| (add_pod(&mut bed, name, &patch), expected));
    for _ in 0..2 {
        let mut round = RoundState::default();
        for (pod, expected) in &rows {
            assert_eq!(
                decide(&scheduler, &bed, &mut round, pod),
                *expected,
                "{pod}"
            );
        }
    }
}

#[test]
fn equal_pods_share_the_results_of_plugins_that_declare_it() {
    let owned = |owner: u128, priority: i64| {
        let uid = uuid::Uuid::from_u128(owner).to_string();
        let owner = json!({ "apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "web", "uid": uid, "controller": true });
        json!({ "metadata": { "ownerReferences": [owner] }, "spec": { "priority": priority } })
    };
    let by_priority = Caching::PerTemplate(|a, b| a.priority == b.priority);
    let per_node = Caching::PerNode(|a, b| a.priority == b.priority);
    let (equal, different) = ([owned(1, 0), owned(2, 0)], [owned(1, 0), owned(1, 5)]);
    // How often the filter runs for two pods on three nodes.
    for (what, caching, patches, expected) in [
        ("equal pods", by_priority, &equal, 3),
        ("only the first pod's node changes", per_node, &equal, 4),
        ("not declared", Caching::Never, &equal, 6),
        ("a compared field differs", by_priority, &different, 6),
    ] {
        let mut bed = three_nodes();
        let pods = [
            add_pod(&mut bed, "a", &patches[0]),
            add_pod(&mut bed, "b", &patches[1]),
        ];
        let calls = Arc::new(AtomicUsize::new(0));
        let scheduler = Scheduler::new(Profile::empty().with(Counting(caching, calls.clone()), 0));
        let mut round = RoundState::default();
        for pod in &pods {
            decide(&scheduler, &bed, &mut round, pod);
        }
        assert_eq!(calls.load(Relaxed), expected, "{what}");
    }
}

#[test]
fn try_reserve_runs_the_filters_on_one_node_and_counts_the_pod() {
    let mut bed = three_nodes();
    let in_rack_2 = json!({ "spec": { "nodeSelector": { "rack": "2" } } });
    let [a, b] = ["a", "b"].map(|name| add_pod(&mut bed, name, &in_rack_2));
    let bound = add_pod(
        &mut bed,
        "bound",
        &json!({ "spec": { "nodeName": "large" } }),
    );
    let gone = Key::new("pods", "default", "gone");
    let (scheduler, mut round) = (Scheduler::default(), RoundState::default());
    for (pod, node, expected) in [
        (&gone, "small", false),
        (&bound, "small", false),
        (&a, "missing", false),
        (&a, "medium", false),
        (&a, "small", true),
        (&b, "small", false),
    ] {
        let reserved = scheduler.try_reserve(&bed.world, &mut round, &[(pod, node)], bed.now);
        assert_eq!(reserved, expected, "{pod} on {node}");
    }
    assert_eq!(
        decide(&scheduler, &bed, &mut round, &b),
        "0/3 nodes are available: 1 Insufficient cpu, 2 node(s) didn't match Pod's node affinity/selector"
    );
}
