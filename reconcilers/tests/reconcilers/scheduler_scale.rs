//! The scheduler under load: sampling of large clusters, waking and back-off, and random histories against its invariants.

use crate::testbed::{Bed, merge, node, pod};
use eventstore::{Change, Intent, Key, Mutation};
use reconcilers::scheduler::{NAME, Scheduler};
use reconcilers::{Limits, RoundOutcome, run_round};
use serde_json::{Value, json};
use std::collections::BTreeMap;

const ZONE: &str = "topology.kubernetes.io/zone";
const HOST: &str = "kubernetes.io/hostname";
const GROUP: &str = "pod-group.scheduling.sigs.k8s.io/name";
const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";

fn put_node(bed: &mut Bed, number: u64, cpu: &str) {
    let name = format!("n{number}");
    let mut object = node(&name, cpu);
    object["metadata"]["labels"][ZONE] = json!(format!("z{}", number % 3));
    bed.put(&Key::new("nodes", "", name), &object);
}

fn put_pod(bed: &mut Bed, name: &str, cpu: &str, patch: &Value) -> Key {
    let (key, mut object) = (
        Key::new("pods", "default", name),
        pod(name, &json!({}), cpu),
    );
    merge(&mut object, patch);
    bed.put(&key, &object);
    key
}

fn remove(bed: &mut Bed, key: Key) {
    let what = Mutation::Remove;
    bed.objects(vec![Change { key, what }]);
}

/// A round whose drafts are not applied.
fn decide(bed: &mut Bed) -> RoundOutcome {
    let limits = Limits::default();
    run_round(
        &bed.reconcilers,
        &bed.world,
        &mut bed.queue,
        bed.now,
        limits,
    )
}

/// Runs a round, and returns the pods that the scheduler decided about.
fn woken(bed: &mut Bed) -> Vec<String> {
    let outcome = decide(bed);
    for decided in outcome.drafts {
        assert!(bed.accept(decided.reconciler, 0, decided.draft).is_ok());
    }
    let decided = outcome.decided.iter().filter(|(name, _)| *name == NAME);
    decided.map(|(_, key)| key.name.to_string()).collect()
}

fn group(name: &str, minimum: u64) -> Value {
    json!({"metadata": {"labels": {GROUP: name, "pod-group.scheduling.sigs.k8s.io/min-available": minimum.to_string()}}})
}

#[test]
fn a_large_cluster_is_sampled_and_every_bind_can_be_traced() {
    let mut bed = Bed::new();
    bed.check_level = false;
    for number in 0..250 {
        put_node(&mut bed, number, "4");
    }
    bed.settle();
    let pods = [("a", json!({})), ("b", group("g", 2)), ("c", group("g", 2))];
    let pods = pods.map(|(name, patch)| put_pod(&mut bed, name, "1", &patch));
    let outcome = decide(&mut bed);
    let round = bed.record(&outcome);
    let drafts = Vec::from_iter(outcome.drafts.iter().map(|decided| &decided.draft));
    assert_eq!(drafts.len(), 2);
    // The adaptive percentage is 48.
    let sampled = "120 of 120 nodes fit, in a sample of all 250";
    assert!(
        matches!(&drafts[0].intent, Intent::Bind { reason, .. } if reason.starts_with(sampled))
    );
    for (pod, draft) in pods.iter().zip([drafts[0], drafts[1], drafts[1]]) {
        let trace = Scheduler::default().trace_bind(&bed.world, &round, pod, &draft.intent);
        let (trace, mut writes) = (trace.unwrap(), draft.writes.iter());
        let (_, bind) = writes.find(|(key, _)| key == pod).unwrap();
        let node = &bind.object().unwrap()["spec"]["nodeName"];
        assert_eq!((trace.nodes, trace.feasible), (120, 120));
        assert_eq!(node, trace.candidates[0].node.as_str());
    }
}

#[test]
fn a_profile_sets_the_size_of_the_sample() {
    let mut bed = Bed::new();
    for number in 0..250 {
        put_node(&mut bed, number, "4");
    }
    let pod = put_pod(&mut bed, "a", "1", &json!({}));
    let key = Key::new(types::scheduler_config::RESOURCE, "", "default");
    for (overall, own, expected) in [(80, None, 200), (80, Some(100), 250), (1, None, 100)] {
        let profiles = json!([{"percentageOfNodesToScore": own}]);
        let object = json!({"metadata": {"name": "default"}, "percentageOfNodesToScore": overall, "profiles": profiles});
        bed.put(&key, &object);
        let trace = Scheduler::default().trace_pending(&bed.world, &pod, bed.now);
        assert_eq!(trace.unwrap().feasible, expected);
    }
}

#[test]
fn a_change_wakes_only_the_pods_that_it_helps_and_outdated_reasons_back_off() {
    let mut bed = Bed::new();
    bed.check_level = false;
    put_node(&mut bed, 0, "1");
    let holder = put_pod(&mut bed, "holder", "1", &json!({}));
    bed.settle();
    for number in 0..100 {
        put_pod(&mut bed, &format!("huge-{number:03}"), "64", &json!({}));
        put_pod(&mut bed, &format!("small-{number:03}"), "1", &json!({}));
    }
    bed.settle();
    remove(&mut bed, holder);
    assert_eq!(woken(&mut bed), ["small-000"]);
    assert!(woken(&mut bed).is_empty());

    // A new node outdates every reason. They are rewritten at once for the first one, and then only after a pause.
    put_node(&mut bed, 1, "1");
    assert_eq!(woken(&mut bed).len(), 199);
    woken(&mut bed);
    for number in 2..5 {
        put_node(&mut bed, number, "1");
        assert_eq!(woken(&mut bed), [format!("small-{number:03}")]);
    }
    bed.settle();
    let status = &bed.get(&Key::new("pods", "default", "huge-000")).unwrap()["status"];
    let message = status["conditions"][0]["message"].as_str().unwrap();
    assert!(message.starts_with("0/5 nodes"), "{message}");
}

/// The testbed checks each round's replay, the world's counts, and that no pod is left asleep.
#[test]
fn random_histories_keep_the_invariants() {
    for seed in 1..=12_u64 {
        let mut state = seed;
        let mut below = move |end: u64| {
            state = (state.wrapping_mul(6_364_136_223_846_793_005)).wrapping_add(1);
            (state >> 33) % end
        };
        eprintln!("seed {seed}");
        let mut bed = Bed::new();
        for step in 0..40 {
            match (below(8), bed.pod_keys()) {
                (0, _) => put_node(&mut bed, below(5), "3"),
                (1, _) => bed.confirm_gone(),
                (2, pods) if !pods.is_empty() => {
                    remove(&mut bed, pods[below(pods.len() as u64) as usize].clone());
                }
                _ => {
                    let patch = random_pod(&mut below);
                    put_pod(&mut bed, &format!("p{step}"), ["1", "2"][step % 2], &patch);
                }
            }
            if below(2) == 0 {
                bed.settle();
                assert_invariants(&bed);
            }
        }
    }
}

fn random_pod(below: &mut impl FnMut(u64) -> u64) -> Value {
    let apps = ["a", "b", "c"];
    let mut term = json!({
        "topologyKey": ([ZONE, HOST][below(2) as usize]),
        "labelSelector": {"matchLabels": {"app": apps[below(3) as usize]}},
    });
    let mut patch = match below(6) {
        0 => json!({"spec": {"affinity": {"podAffinity": {REQUIRED: [term]}}}}),
        1 => json!({"spec": {"affinity": {"podAntiAffinity": {REQUIRED: [term]}}}}),
        2 => {
            merge(
                &mut term,
                &json!({"maxSkew": 1, "whenUnsatisfiable": "DoNotSchedule"}),
            );
            json!({"spec": {"topologySpreadConstraints": [term]}})
        }
        3 => group("g", 2),
        _ => json!({}),
    };
    patch["metadata"]["labels"]["app"] = json!(apps[below(3) as usize]);
    patch["spec"]["priority"] = json!(below(3));
    patch
}

/// No node is overcommitted, and required anti-affinity holds between all bound pods.
fn assert_invariants(bed: &Bed) {
    let mut bound = bed.list("pods");
    bound.retain(|pod| pod["spec"]["nodeName"].is_string());
    let node_of = |pod: &Value| pod["spec"]["nodeName"].as_str().unwrap().to_owned();
    let domain = |pod: &Value, key: &Value| {
        let node = bed.get(&Key::new("nodes", "", node_of(pod))).unwrap();
        node["metadata"]["labels"][key.as_str().unwrap()].clone()
    };
    let mut used: BTreeMap<String, u64> = BTreeMap::new();
    for pod in &bound {
        let cpu = pod["spec"]["containers"][0]["resources"]["requests"]["cpu"].as_str();
        *used.entry(node_of(pod)).or_default() += cpu.unwrap().parse::<u64>().unwrap();
        let term = &pod["spec"]["affinity"]["podAntiAffinity"][REQUIRED][0];
        let (app, key) = (
            &term["labelSelector"]["matchLabels"]["app"],
            &term["topologyKey"],
        );
        for other in bound.iter().filter(|other| *other != pod) {
            let is_selected = other["metadata"]["labels"]["app"] == *app;
            assert!(!is_selected || domain(pod, key) != domain(other, key));
        }
    }
    assert!(used.values().all(|cpu| *cpu <= 3), "{used:?}");
}
