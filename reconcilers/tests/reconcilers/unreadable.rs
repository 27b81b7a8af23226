//! An object that can't be read as its kind, or whose decision panics, is set aside with a reason; everything else goes on.

use crate::testbed::{Bed, deployment, node, pod};
use eventstore::{Key, Time};
use reconcilers::{
    Decision, Limits, Reconciler, Reconcilers, RoundState, Triggers, WorkQueue, World, resource,
    run_round,
};
use serde_json::json;

#[test]
fn skips_what_it_cannot_read() {
    let mut bed = Bed::new();
    bed.put(&Key::new("nodes", "", "n1"), &node("n1", "4"));
    let mut broken = pod("broken", &json!({}), "1");
    broken["spec"]["containers"] = json!("none");
    bed.put(&Key::new("pods", "default", "broken"), &broken);
    let mut odd = deployment("odd", 1, "img:1");
    odd["spec"]["replicas"] = json!("many");
    bed.put(&Key::new("apps/deployments", "default", "odd"), &odd);
    let mut no_quantity = node("n2", "lots");
    no_quantity["metadata"]["labels"] = json!(null);
    bed.put(&Key::new("nodes", "", "n2"), &no_quantity);
    bed.put(
        &Key::new("pods", "default", "sound"),
        &pod("sound", &json!({}), "1"),
    );
    bed.settle();
    assert_eq!(
        bed.get(&Key::new("pods", "default", "sound")).unwrap()["spec"]["nodeName"],
        "n1"
    );
    assert!(bed.get(&Key::new("pods", "default", "broken")).unwrap()["spec"]["nodeName"].is_null());
    let waiting = &bed.waiting[&(
        "deployment-controller".to_owned(),
        Key::new("apps/deployments", "default", "odd"),
    )];
    assert!(
        waiting.starts_with("failed to decode the object: invalid type: string \"many\""),
        "{waiting}"
    );
    // Mended, it is decided like any other.
    bed.put(
        &Key::new("apps/deployments", "default", "odd"),
        &deployment("odd", 1, "img:1"),
    );
    bed.settle();
    assert_eq!(bed.list("apps/replicasets").len(), 1);
}

/// Of pods and of Events, and at length.
struct Panics;

impl Reconciler for Panics {
    fn name(&self) -> &'static str {
        "panics"
    }

    fn triggers(&self) -> Triggers {
        Triggers::for_resource(resource::ANY)
            .only(|cached, _| matches!(&*cached.object.key.resource, "pods" | "events"))
    }

    fn decide(&self, _: &World, _: &Key, _: &mut RoundState, _: Time) -> Decision {
        panic!("no luck {}", "é".repeat(1_000))
    }
}

#[test]
fn a_panic_is_told_by_one_event() {
    let mut bed = Bed::new();
    bed.put(
        &Key::new("pods", "default", "a"),
        &pod("a", &json!({}), "1"),
    );
    let reconcilers = Reconcilers::new(vec![Box::new(Panics)]);
    // decisions that panic, and what they propose: the second time there is the Event too
    for expected in [(1, 1), (2, 0)] {
        let mut queue = WorkQueue::default();
        queue.enqueue_all(&reconcilers, &bed.world);
        let outcome = run_round(
            &reconcilers,
            &bed.world,
            &mut queue,
            bed.now,
            Limits::default(),
        );
        assert_eq!((outcome.waiting.len(), outcome.drafts.len()), expected);
        for decided in outcome.drafts {
            bed.accept(decided.reconciler, 0, decided.draft).unwrap();
        }
    }
    let [event] = &bed.list("events")[..] else {
        panic!("one Event")
    };
    assert_eq!(event["involvedObject"]["name"], "a");
    assert_eq!(
        [&event["type"], &event["reason"]],
        ["Warning", "FailedReconcile"]
    );
    let message = event["message"].as_str().unwrap();
    assert!(
        message.starts_with("the controller panicked: no luck é"),
        "{message}"
    );
    assert_eq!(message.len(), 1_023);
}
