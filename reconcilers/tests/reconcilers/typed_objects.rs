//! Kinds that are decoded on demand: a failure is reported for the key, and a write keeps the fields that the types do not know.

use crate::testbed::{Bed, deployment, node};
use eventstore::Key;
use reconcilers::resource::{
    DEPLOYMENTS, ENDPOINT_SLICES, EVENTS, NAMESPACES, NODES, PODS, REPLICA_SETS, SERVICES,
};
use serde_json::{Value, json};

fn put(bed: &mut Bed, resource: &str, name: &str, mut object: Value) -> Key {
    let namespace = if resource == NAMESPACES {
        ""
    } else {
        "default"
    };
    object["metadata"]["name"] = json!(name);
    let key = Key::new(resource, namespace, name);
    bed.put(&key, &object);
    key
}

#[test]
fn an_object_that_does_not_decode_is_reported_by_its_controller() {
    let wrong_type = "invalid type: string \"x\"";
    let bad_selector = json!({ "matchExpressions": [{ "key": "a", "operator": "Near" }] });
    for (controller, resource, object, why) in [
        (
            "deployment-controller",
            DEPLOYMENTS,
            json!({ "spec": { "paused": "x" } }),
            wrong_type,
        ),
        (
            "deployment-controller",
            DEPLOYMENTS,
            json!({ "spec": { "selector": bad_selector } }),
            "\"Near\" is not a valid",
        ),
        (
            "replicaset-controller",
            REPLICA_SETS,
            json!({ "spec": { "replicas": "x" } }),
            wrong_type,
        ),
        (
            "replicaset-controller",
            REPLICA_SETS,
            json!({}),
            "missing field `spec`",
        ),
        (
            "replicaset-controller",
            REPLICA_SETS,
            json!({ "metadata": { "labels": "x" }, "spec": {} }),
            wrong_type,
        ),
        (
            "endpointslice-controller",
            SERVICES,
            json!({ "spec": { "ports": "x" } }),
            wrong_type,
        ),
        (
            "event-retention",
            EVENTS,
            json!({ "count": "x" }),
            wrong_type,
        ),
        (
            "namespace-controller",
            NAMESPACES,
            json!({ "spec": { "finalizers": "x" } }),
            wrong_type,
        ),
    ] {
        let mut bed = Bed::new();
        bed.settle();
        bed.told.clear();
        let key = put(&mut bed, resource, "odd", object);
        if resource == NAMESPACES {
            bed.delete(&key, None);
        }
        bed.settle();
        let waiting = &bed.waiting[&(controller.to_owned(), key.clone())];
        let expected = format!("failed to decode the object: {why}");
        assert!(waiting.starts_with(&expected), "{key}: {waiting}");
        assert_eq!(bed.told, Vec::<String>::new(), "{key}");
    }
}

#[test]
fn an_event_expires_after_the_latest_of_its_times() {
    let (early, late) = ("2026-11-21T08:10:00.000000Z", "2026-11-21T08:30:00.000000Z");
    // The Event, and the minutes from its creation at 08:00 to its removal.
    for (event, minutes) in [
        (json!({ "lastTimestamp": null }), 60),
        (
            json!({ "lastTimestamp": "2026-11-21T08:30:00Z", "eventTime": early }),
            90,
        ),
        (json!({ "eventTime": early }), 70),
        (
            json!({ "eventTime": early, "series": { "lastObservedTime": late } }),
            90,
        ),
    ] {
        let mut bed = Bed::new();
        let key = put(&mut bed, EVENTS, "seen", event.clone());
        for (advance_ms, exists) in [(minutes * 60_000 - 1, true), (1, false)] {
            bed.advance(advance_ms);
            bed.settle();
            assert_eq!(bed.get(&key).is_some(), exists, "{event}");
        }
    }
}

#[test]
fn unknown_fields_survive_the_writes_of_controllers() {
    let mut bed = Bed::new();
    let n1 = Key::new(NODES, "", "n1");
    bed.put(&n1, &node("n1", "4"));
    let mut web = deployment("web", 1, "img:1");
    web["spec"]["template"]["spec"]["future"] = json!(1);
    let web = put(&mut bed, DEPLOYMENTS, "web", web);
    let spec =
        json!({ "type": "LoadBalancer", "selector": { "app": "web" }, "ports": [{ "port": 80 }] });
    put(&mut bed, SERVICES, "web", json!({ "spec": spec }));
    let finalizers = json!({ "finalizers": ["kubernetes", "example.com/hold"] });
    let namespace = put(
        &mut bed,
        NAMESPACES,
        "doomed",
        json!({ "spec": finalizers }),
    );
    bed.settle();
    let pod = bed.pod_keys().remove(0);
    assert_eq!(
        bed.get(&pod).unwrap()["spec"]["future"],
        1,
        "copied from the template"
    );

    let unknown = json!({ "future": 1, "metadata": { "future": 2 }, "spec": { "future": 1 } });
    let mut keys = vec![namespace.clone(), n1.clone()];
    for resource in [DEPLOYMENTS, REPLICA_SETS, PODS, SERVICES, ENDPOINT_SLICES] {
        keys.extend(
            bed.state
                .view()
                .list(resource, None)
                .map(|object| object.key.clone()),
        );
    }
    assert_eq!(keys.len(), 7);
    for key in &keys {
        bed.patch(key, &unknown);
    }
    let addresses = json!([{ "type": "InternalIP", "address": "192.0.2.10" }]);
    bed.patch(
        &n1,
        &json!({ "spec": { "unschedulable": true }, "status": { "addresses": addresses } }),
    );
    bed.patch(&web, &json!({ "spec": { "replicas": 2 } }));
    bed.make_ready(&pod);
    bed.delete(&namespace, None);
    let before_controllers = bed.world.revision;
    bed.settle();
    // The node controller marks the pods of a lost node as not ready.
    bed.open_session("n1");
    bed.lose_session("n1");
    bed.settle();

    for key in &keys {
        let stored = bed.state.view().get(key).unwrap();
        assert!(
            stored.revision() > before_controllers,
            "{key} was not written"
        );
        let object = stored.to_value();
        let kept = [
            &object["future"],
            &object["metadata"]["future"],
            &object["spec"]["future"],
        ];
        assert_eq!(kept, [1, 2, 1], "{key}");
    }
}
