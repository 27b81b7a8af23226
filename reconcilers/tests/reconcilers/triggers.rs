//! Declared triggers: which controllers see a change, and which keys it enqueues.

use crate::testbed::{Bed, node, pod};
use eventstore::{Key, Time};
use reconcilers::{
    Decision, Limits, Reconciler, Reconcilers, RoundState, Triggers, World, resource, run_round,
};
use serde_json::{Value, json};
use std::sync::{Arc, Mutex};

const WIDGETS: &str = "example.com/widgets";
const PARTS: &str = "example.com/parts";

/// A controller that has triggers and decides nothing.
struct Declares(&'static str, Box<dyn Fn() -> Triggers + Send + Sync>);

impl Reconciler for Declares {
    fn name(&self) -> &'static str {
        self.0
    }

    fn triggers(&self) -> Triggers {
        self.1()
    }

    fn decide(&self, _: &World, _: &Key, _: &mut RoundState, _: Time) -> Decision {
        Decision::nothing()
    }
}

fn run_only(bed: &mut Bed, triggers: fn() -> Triggers) {
    let controller = Declares("test", Box::new(triggers));
    bed.take_over(Reconcilers::new(vec![Box::new(controller)]));
}

/// Empties the queue. Returns (controller, name of the key) in order.
fn drain(bed: &mut Bed) -> Vec<(&'static str, String)> {
    let outcome = run_round(
        &bed.reconcilers,
        &bed.world,
        &mut bed.queue,
        bed.now,
        Limits::default(),
    );
    let decided = outcome.decided.into_iter();
    decided
        .map(|(controller, key)| (controller, key.name.to_string()))
        .collect()
}

/// Empties the queue. Returns the names of one controller's keys, separated by spaces.
fn woken(bed: &mut Bed, controller: &str) -> String {
    let own = drain(bed)
        .into_iter()
        .filter(|(name, _)| *name == controller);
    own.map(|(_, key)| key).collect::<Vec<_>>().join(" ")
}

fn key(resource: &str, name: &str) -> Key {
    Key::new(resource, "default", name)
}

fn put(bed: &mut Bed, key: &Key, mut metadata: Value) {
    metadata["name"] = json!(&*key.name);
    metadata["namespace"] = json!(&*key.namespace);
    bed.put(key, &json!({ "metadata": metadata }));
}

#[test]
fn a_change_reaches_only_the_controllers_that_declared_its_resource() {
    let offered = Arc::new(Mutex::new(Vec::new()));
    let controllers = [WIDGETS, resource::ANY, PARTS].map(|declared| {
        let offered = offered.clone();
        let triggers = move || {
            let offered = offered.clone();
            Triggers::for_resource(declared).when(move |_, _| {
                offered.lock().unwrap().push(declared);
                true
            })
        };
        Box::new(Declares(declared, Box::new(triggers))) as Box<dyn Reconciler>
    });
    let mut bed = Bed::new();
    bed.take_over(Reconcilers::new(controllers.into()));
    for (changed, expected) in [
        (WIDGETS, &[WIDGETS, resource::ANY][..]),
        (PARTS, &[resource::ANY, PARTS]),
        ("configmaps", &[resource::ANY]),
    ] {
        put(&mut bed, &key(changed, "a"), json!({}));
        assert_eq!(std::mem::take(&mut *offered.lock().unwrap()), expected);
    }
    bed.open_session("n1");
    assert!(offered.lock().unwrap().is_empty());
}

#[test]
fn for_resource_gives_the_initial_keys_and_enqueues_the_changed_object() {
    type Declare = fn() -> Triggers;
    // The keys of: a new leader; the creation of c; an update of a; an update of b; the removal of a.
    let rows: [(Declare, [&str; 5]); 4] = [
        (
            || Triggers::for_resource(WIDGETS),
            ["a b", "c", "a", "b", "a"],
        ),
        (
            || Triggers::for_resource(WIDGETS).only(|cached, _| cached.object.key.name == "a"),
            ["a", "", "a", "", ""],
        ),
        (
            || Triggers::for_resource(WIDGETS).when(|delta, _| delta.before.is_none()),
            ["a b", "c", "", "", ""],
        ),
        (
            || Triggers::for_resource(resource::ANY),
            ["part a b default", "c", "a", "b", "a"],
        ),
    ];
    for (triggers, expected) in rows {
        let mut bed = Bed::new();
        for key in [key(WIDGETS, "b"), key(WIDGETS, "a"), key(PARTS, "part")] {
            put(&mut bed, &key, json!({}));
        }
        run_only(&mut bed, triggers);
        let mut got = vec![woken(&mut bed, "test")];
        for name in ["c", "a", "b"] {
            put(
                &mut bed,
                &key(WIDGETS, name),
                json!({ "labels": { "v": "2" } }),
            );
            got.push(woken(&mut bed, "test"));
        }
        bed.delete(&key(WIDGETS, "a"), None);
        got.push(woken(&mut bed, "test"));
        assert_eq!(got, expected);
    }
}

#[test]
fn owns_enqueues_the_controlling_owner_before_and_after_the_change() {
    let mut bed = Bed::new();
    let (a, b, other_kind) = (key(WIDGETS, "a"), key(WIDGETS, "b"), key("configmaps", "a"));
    let (cluster, elsewhere) = (
        Key::new(WIDGETS, "", "cluster"),
        Key::new(WIDGETS, "other", "a"),
    );
    for owner in [&a, &b, &other_kind, &cluster, &elsewhere] {
        put(&mut bed, owner, json!({}));
    }
    run_only(&mut bed, || Triggers::for_resource(WIDGETS).owns(PARTS));
    drain(&mut bed);
    // The dependent's resource, its next owner, whether that is its controller, and the keys enqueued.
    for (resource, owner, controller, expected) in [
        (PARTS, &a, true, "a"),
        (PARTS, &b, true, "a b"),
        (PARTS, &a, false, "b"),
        (PARTS, &other_kind, true, ""),
        (PARTS, &elsewhere, true, ""),
        (PARTS, &cluster, true, "cluster"),
        ("secrets", &a, true, ""),
    ] {
        let reference = json!({
            "apiVersion": "example.com/v1", "kind": "Widget", "name": &*owner.name,
            "uid": bed.get(owner).unwrap()["metadata"]["uid"], "controller": controller,
        });
        put(
            &mut bed,
            &key(resource, "part"),
            json!({ "ownerReferences": [reference] }),
        );
        assert_eq!(woken(&mut bed, "test"), expected, "{resource} of {owner}");
    }
    bed.delete(&key(PARTS, "part"), None);
    assert_eq!(woken(&mut bed, "test"), "cluster");
}

#[test]
fn watches_enqueues_what_its_mapping_returns() {
    let mut bed = Bed::new();
    run_only(&mut bed, || {
        Triggers::for_resource(WIDGETS)
            .watches(PARTS, |delta, _| {
                let names = delta
                    .versions()
                    .filter_map(|part| part.meta.labels.get("widget"));
                names.map(|name| key(WIDGETS, name)).collect()
            })
            .when(|delta, _| delta.key.name != "ignored")
            .watches_sessions(|node, _| vec![key(WIDGETS, node)])
    });
    for (part, widget, expected) in [("p", "a", "a"), ("p", "b", "a b"), ("ignored", "c", "")] {
        put(
            &mut bed,
            &key(PARTS, part),
            json!({ "labels": { "widget": widget } }),
        );
        assert_eq!(woken(&mut bed, "test"), expected);
    }
    put(&mut bed, &key(WIDGETS, "ignored"), json!({}));
    assert_eq!(
        woken(&mut bed, "test"),
        "ignored",
        "a predicate belongs to one trigger"
    );
    bed.open_session("n1");
    assert_eq!(woken(&mut bed, "test"), "n1");
    bed.lose_session("n1");
    assert_eq!(woken(&mut bed, "test"), "n1");
}

#[test]
fn a_pod_enqueues_only_the_services_and_replica_sets_that_select_it() {
    let mut bed = Bed::new();
    bed.put(&Key::new("nodes", "", "n1"), &node("n1", "4"));
    for (namespace, name, labels) in [
        ("default", "app", json!({ "app": "web" })),
        ("default", "both", json!({ "tier": "front", "app": "web" })),
        ("default", "longer", json!({ "app": "website" })),
        ("default", "none", json!({})),
        ("default", "tier", json!({ "tier": "front" })),
        ("other", "elsewhere", json!({ "app": "web" })),
    ] {
        let metadata = json!({ "name": name, "namespace": namespace });
        let service = json!({ "metadata": metadata, "spec": { "selector": labels } });
        bed.put(&Key::new(resource::SERVICES, namespace, name), &service);
        let stable = json!({ "key": "canary", "operator": "DoesNotExist" });
        let selector = json!({ "matchLabels": labels, "matchExpressions": [stable] });
        let set = json!({ "metadata": metadata, "spec": { "replicas": 0, "selector": selector } });
        bed.put(&Key::new(resource::REPLICA_SETS, namespace, name), &set);
    }
    let rows = [
        (json!({}), "", "none"),
        (json!({ "app": "web" }), "app", "app none"),
        (
            json!({ "a": "1", "app": "web", "m": "2", "tier": "front" }),
            "app both tier",
            "app both none tier",
        ),
        (json!({ "app": "db", "tier": "front" }), "tier", "none tier"),
        (json!({ "app": "web", "canary": "yes" }), "app", ""),
    ];
    for (number, (labels, services, sets)) in rows.into_iter().enumerate() {
        let name = format!("p{number}");
        drain(&mut bed);
        let mut object = pod(&name, &labels, "1m");
        object["status"]["podIP"] = json!("10.1.0.1");
        bed.put(&key("pods", &name), &object);
        assert_eq!(
            woken(&mut bed, "endpointslice-controller"),
            services,
            "{labels}"
        );
        bed.delete(&key("pods", &name), None);
        assert_eq!(woken(&mut bed, "replicaset-controller"), sets, "{labels}");
    }
}
