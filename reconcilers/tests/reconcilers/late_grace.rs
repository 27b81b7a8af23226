//! Pods with a finalizer that outlived their grace period at format level 2, where the grace can no longer be set to 0.

use crate::testbed::{Bed, node, pod};
use eventstore::{Key, VERSION_LATE_GRACE};
use serde_json::json;

#[test]
fn stuck_pods_cause_no_writes_at_level_2_and_go_with_their_finalizer_at_level_3() {
    let mut bed = Bed::at_level(VERSION_LATE_GRACE - 1);
    bed.put(&Key::new("nodes", "", "n1"), &node("n1", "4"));
    let pods = [
        ("finished", "n1"),
        ("released", "n1"),
        ("no-node", "gone"),
        ("running", "n1"),
    ];
    let [finished, released, no_node, running] = pods.map(|(name, node)| {
        let key = Key::new("pods", "default", name);
        let mut object = pod(name, &json!({}), "1");
        object["metadata"]["finalizers"] = json!(["example.com/hold"]);
        object["spec"]["nodeName"] = json!(node);
        bed.put(&key, &object);
        bed.delete(&key, None);
        key
    });
    let release = json!({"metadata": {"finalizers": null}});
    let grace =
        |bed: &Bed, key| bed.get(key).unwrap()["metadata"]["deletionGracePeriodSeconds"].as_i64();
    bed.advance(31_000);
    for key in [&finished, &released] {
        bed.patch(key, &json!({"status": {"phase": "Failed"}}));
    }
    bed.patch(&released, &release);
    bed.settle();
    assert!(bed.get(&released).is_some(), "its agent still has time");
    bed.advance(30_000);
    bed.settle();
    assert!(bed.get(&released).is_none());
    assert_eq!(
        [&finished, &no_node].map(|key| grace(&bed, key)),
        [Some(30); 2]
    );

    bed.raise_level(VERSION_LATE_GRACE);
    bed.settle();
    for key in [&finished, &no_node] {
        assert_eq!(grace(&bed, key), Some(0));
        bed.patch(key, &release);
        assert!(bed.get(key).is_none());
    }
    assert_eq!(
        grace(&bed, &running),
        Some(30),
        "its containers may still run"
    );
}
