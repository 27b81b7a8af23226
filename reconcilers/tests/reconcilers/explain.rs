//! The scheduler's traces and the reasons for waiting, which `reckon why` shows.

use crate::testbed::{Bed, node, pod};
use eventstore::{Intent, Key};
use reconcilers::scheduler::Scheduler;
use reconcilers::{Limits, Waiting, run_round, waiting_for};
use serde_json::json;
use std::assert_matches;

fn put_pod(bed: &mut Bed, name: &str, cpu: &str) -> Key {
    let key = Key::new("pods", "default", name);
    bed.put(&key, &pod(name, &json!({}), cpu));
    key
}

#[test]
fn a_trace_follows_the_round_and_is_bounded() {
    let mut bed = Bed::new();
    for number in 0..70 {
        let name = format!("n{number:02}");
        let mut object = node(&name, if number < 15 { "100m" } else { "4" });
        if number >= 40 {
            object["spec"]["taints"] = json!([{"key": name, "effect": "NoSchedule"}]);
        }
        bed.put(&Key::new("nodes", "", name), &object);
    }
    bed.settle();
    let pods = ["a", "b", "c"].map(|name| put_pod(&mut bed, name, "3"));
    let limits = Limits::default();
    let outcome = run_round(
        &bed.reconcilers,
        &bed.world,
        &mut bed.queue,
        bed.now,
        limits,
    );
    let (round, scheduler) = (bed.record(&outcome), Scheduler::default());
    assert_eq!(outcome.drafts.len(), pods.len());
    for (earlier, decided) in outcome.drafts.iter().enumerate() {
        let intent = &decided.draft.intent;
        let trace = scheduler.trace_bind(&bed.world, &round, &decided.key, intent);
        let trace = trace.unwrap();
        let best = &trace.candidates[0];
        assert_matches!(intent, Intent::Bind { node, .. } if *node == best.node);
        assert_eq!((trace.nodes, trace.feasible), (70, 25 - earlier));
        let weighted = trace.weights.iter().zip(&best.scores);
        let total: i64 = weighted.map(|((_, weight), score)| weight * score).sum();
        assert_eq!((best.total, trace.candidates.len()), (total, 10));
        let first = &trace.rejections[1];
        assert_eq!(
            (first.plugin, &*first.reason, first.count, first.nodes.len()),
            ("NodeResourcesFit", "Insufficient cpu", 15 + earlier, 10)
        );
        assert_eq!((trace.rejections.len(), trace.omitted_rejections), (2, 0));
        assert_eq!(trace.rejections[0].count, 30);
    }
    let other_bind = &outcome.drafts[1].draft.intent;
    let first = &outcome.drafts[0].key;
    assert_eq!(
        scheduler.trace_bind(&bed.world, &round, first, other_bind),
        None
    );
}

#[test]
fn a_trace_omits_the_reasons_beyond_its_limit() {
    let mut bed = Bed::new();
    bed.put(&Key::new("nodes", "", "n1"), &node("n1", "4"));
    let (key, mut object) = (Key::new("pods", "default", "a"), pod("a", &json!({}), "1"));
    let requests = &mut object["spec"]["containers"][0]["resources"]["requests"];
    for number in 0..31 {
        requests[format!("example.com/device-{number}")] = json!("1");
    }
    bed.put(&key, &object);
    let trace = Scheduler::default().trace_pending(&bed.world, &key, bed.now);
    let trace = trace.unwrap();
    assert_eq!((trace.rejections.len(), trace.omitted_rejections), (20, 11));
}

#[test]
fn only_a_pending_pod_waits_and_has_a_trace() {
    let mut bed = Bed::new();
    bed.put(&Key::new("nodes", "", "n1"), &node("n1", "4"));
    let (small, large) = (
        put_pod(&mut bed, "small", "1"),
        put_pod(&mut bed, "large", "8"),
    );
    bed.settle();
    let waiting = |key| waiting_for(&bed.reconcilers, &bed.world, key, bed.now);
    let trace = |key| Scheduler::default().trace_pending(&bed.world, key, bed.now);
    assert_eq!((waiting(&small), trace(&small)), (Vec::new(), None));
    let unschedulable = Waiting::Unschedulable {
        nodes: 1,
        reasons: vec![("Insufficient cpu".to_owned(), 1)],
    };
    assert_eq!(waiting(&large), [("default-scheduler", unschedulable)]);
    assert_eq!(trace(&large).unwrap().rejections[0].nodes, ["n1"]);
}
