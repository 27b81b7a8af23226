//! Controllers and admission: refused writes, decisions that a webhook delayed, and defaults that only a ReplicaSet has.

use crate::testbed::{Bed, deployment, node, pod};
use admission::plugins::Chain;
use admission::{Attributes, Effects, Overlay, Plugin};
use eventstore::Key;
use kinds::kind::Checked;
use reconcilers::resource::{DEPLOYMENTS, EVENTS, NODES, PODS, REPLICA_SETS, SERVICE_ACCOUNTS};
use reconcilers::{Decided, Limits, RoundState, confirm, run_round};
use serde_json::{Value, json};
use std::sync::Arc;

struct Denies(&'static str, admission::Verb);

impl Plugin for Denies {
    fn handles(&self, request: &Attributes) -> bool {
        request.key.resource == self.0 && request.verb == self.1
    }

    fn validate(
        &self,
        request: &Attributes,
        _: &Value,
        _: &Overlay,
        _: &mut Effects,
    ) -> Checked<()> {
        Err(request.forbidden("denied"))
    }
}

fn deny(bed: &mut Bed, resource: &'static str, verb: admission::Verb) {
    bed.admission.plugins = Arc::new(Chain::builtin(300).with(Arc::new(Denies(resource, verb))));
    bed.expects_refusals = true;
}

/// `reason kind: message` of each Warning.
fn warnings(bed: &Bed) -> Vec<String> {
    let events = bed.list(EVENTS).into_iter();
    let line = |event: Value| {
        let [reason, kind, message] = [
            &event["reason"],
            &event["involvedObject"]["kind"],
            &event["message"],
        ]
        .map(types::json::text);
        format!("{reason} {kind}: {message}")
    };
    events
        .filter(|event| event["type"] == "Warning")
        .map(line)
        .collect()
}

/// A settled Deployment with two pods.
fn web() -> (Bed, Key) {
    let mut bed = Bed::new();
    bed.put(&Key::new(NODES, "", "n1"), &node("n1", "4"));
    let key = Key::new(DEPLOYMENTS, "default", "web");
    bed.put(&key, &deployment("web", 2, "img:1"));
    bed.settle();
    (bed, key)
}

#[test]
fn a_refusal_is_reported_by_an_event_about_the_decided_object() {
    type Provoke = fn(&mut Bed, &Key);
    let rows: [(&str, admission::Verb, Provoke, &str); 3] = [
        (
            SERVICE_ACCOUNTS,
            admission::Verb::Create,
            |bed, _| bed.namespace("shop"),
            "FailedCreate Namespace: failed to create serviceaccounts/shop/default: serviceaccounts \"default\" is forbidden: denied",
        ),
        (
            REPLICA_SETS,
            admission::Verb::Update,
            |bed, web| bed.patch(web, &json!({ "spec": { "replicas": 3 } })),
            "FailedUpdate Deployment: failed to update apps/replicasets/default/web-",
        ),
        (
            REPLICA_SETS,
            admission::Verb::Delete,
            |bed, web| bed.delete(web, None),
            "FailedDelete ReplicaSet: failed to delete apps/replicasets/default/web-",
        ),
    ];
    for (resource, verb, provoke, expected) in rows {
        let (mut bed, web) = web();
        deny(&mut bed, resource, verb);
        provoke(&mut bed, &web);
        bed.settle();
        let warnings = warnings(&bed);
        assert!(
            matches!(&warnings[..], [only] if only.starts_with(expected)),
            "{warnings:?}"
        );
    }
}

#[test]
fn the_garbage_collector_cannot_delete_the_default_namespace() {
    let mut bed = Bed::new();
    bed.expects_refusals = true;
    let default = Key::namespace_object("default");
    let gone = json!({ "apiVersion": "v1", "kind": "Node", "name": "n9", "uid": "00000000-0000-4000-8000-000000000000" });
    bed.patch(
        &default,
        &json!({ "metadata": { "ownerReferences": [gone] } }),
    );
    bed.settle();
    assert!(bed.world.namespace_is_active("default"));
    assert!(warnings(&bed)[0].ends_with("this namespace may not be deleted"));
}

#[test]
fn a_refused_write_of_an_event_is_not_reported() {
    let (mut bed, _) = web();
    deny(&mut bed, EVENTS, admission::Verb::Delete);
    let before = bed.list(EVENTS);
    bed.advance(bed.config.event_ttl_ms);
    bed.settle();
    assert!(
        bed.told
            .iter()
            .any(|line| line.starts_with("event-retention") && line.contains("refused"))
    );
    assert_eq!(bed.list(EVENTS), before);
}

#[test]
fn a_refused_deletion_of_a_pod_sets_replica_failure_and_keeps_the_true_counts() {
    let (mut bed, web) = web();
    deny(&mut bed, PODS, admission::Verb::Delete);
    bed.patch(&web, &json!({ "spec": { "replicas": 1 } }));
    bed.settle();
    for object in [bed.list(REPLICA_SETS).remove(0), bed.get(&web).unwrap()] {
        let failure = types::conditions::find(&object["status"], "ReplicaFailure").unwrap();
        assert_eq!(
            [&failure["status"], &failure["reason"]],
            ["True", "FailedDelete"]
        );
        assert_eq!(object["status"]["replicas"], 2);
    }
    assert!(warnings(&bed)[0].starts_with("FailedDelete ReplicaSet: Error deleting: pods"));
}

#[test]
fn a_replica_set_with_more_defaults_than_its_deployment_is_the_current_one() {
    // A change of the ReplicaSet's template, and whether it still counts as the Deployment's.
    for (spec, is_current) in [
        (json!({}), true),
        (json!({ "hostname": "added" }), true),
        (json!({ "terminationGracePeriodSeconds": 5 }), false),
        (json!({ "schedulerName": null }), false),
    ] {
        let (mut bed, web) = web();
        let set = bed
            .state
            .view()
            .list(REPLICA_SETS, None)
            .next()
            .unwrap()
            .key
            .clone();
        let dns_policy =
            |key: &Key| bed.get(key).unwrap()["spec"]["template"]["spec"]["dnsPolicy"].clone();
        assert_eq!(
            [dns_policy(&web), dns_policy(&set)],
            [json!(null), json!("ClusterFirst")]
        );
        bed.check_level = false;
        bed.patch(&set, &json!({ "spec": { "template": { "spec": spec } } }));
        bed.settle();
        let collisions = bed.get(&web).unwrap()["status"]["collisionCount"].as_i64();
        let expected = if is_current { (1, None) } else { (2, Some(1)) };
        assert_eq!(
            (bed.list(REPLICA_SETS).len(), collisions),
            expected,
            "{spec}"
        );
    }
}

/// Runs a round and returns its drafts without proposing them, as if a webhook held them.
fn delayed(bed: &mut Bed) -> Vec<Decided> {
    run_round(
        &bed.reconcilers,
        &bed.world,
        &mut bed.queue,
        bed.now,
        Limits::default(),
    )
    .drafts
}

/// Confirms these decisions within one round.
fn confirmed(bed: &Bed, decisions: &[&Decided]) -> Vec<bool> {
    let mut round = RoundState::default();
    let one = |decided: &&Decided| {
        let drafts = std::slice::from_ref(&decided.draft);
        confirm(
            &bed.reconcilers,
            decided.reconciler,
            &bed.world,
            &decided.key,
            drafts,
            &mut round,
            bed.now,
        )
    };
    decisions.iter().map(one).collect()
}

#[test]
fn a_delayed_bind_is_confirmed_only_while_the_node_has_capacity() {
    let mut bed = Bed::new();
    bed.put(&Key::new(NODES, "", "n1"), &node("n1", "1"));
    bed.settle();
    let [a, b] = ["a", "b"].map(|name| {
        bed.put(
            &Key::new(PODS, "default", name),
            &pod(name, &json!({}), "800m"),
        );
        delayed(&mut bed).remove(0)
    });
    assert_eq!(confirmed(&bed, &[&a, &b]), [true, false]);
    bed.accept(b.reconciler, 0, b.draft).unwrap();
    assert_eq!(confirmed(&bed, &[&a]), [false]);
}

#[test]
fn a_delayed_bind_is_confirmed_only_while_its_device_is_free() {
    let mut bed = Bed::new();
    let put = |bed: &mut Bed, plural: &str, kind: &str, namespace: &str, name: &str, spec| {
        bed.put(&Key::new(format!("resource.k8s.io/{plural}"), namespace, name), &json!({"apiVersion": "resource.k8s.io/v1", "kind": kind, "metadata": {"name": name, "namespace": namespace}, "spec": spec}));
    };
    bed.put(&Key::new(NODES, "", "n1"), &node("n1", "1"));
    put(
        &mut bed,
        "deviceclasses",
        "DeviceClass",
        "",
        "gpu",
        json!({}),
    );
    put(
        &mut bed,
        "resourceslices",
        "ResourceSlice",
        "",
        "n1",
        json!({"driver": "d.test", "nodeName": "n1", "pool": {"name": "n1", "resourceSliceCount": 1}, "devices": [{"name": "x"}, {"name": "y"}]}),
    );
    bed.settle();
    let [a, b] = ["a", "b"].map(|name| {
put(&mut bed, "resourceclaims", "ResourceClaim", "default", name, json!({"devices": {"requests": [{"name": "r", "exactly": {"deviceClassName": "gpu", "allocationMode": "ExactCount", "count": 1}}]}}));
let mut pod = pod(name, &json!({}), "1m");
pod["spec"]["resourceClaims"] = json!([{"name": "gpu", "resourceClaimName": name}]);
bed.put(&Key::new(PODS, "default", name), &pod);
delayed(&mut bed).into_iter().find(|it| it.key.name == name).unwrap()
});
    assert_eq!(confirmed(&bed, &[&a, &b]), [true, false]);
    bed.accept(b.reconciler, 0, b.draft).unwrap();
    assert_eq!(confirmed(&bed, &[&a]), [false]);
}

#[test]
fn a_delayed_pod_cidr_is_confirmed_only_while_it_is_free() {
    let mut bed = Bed::new();
    bed.configure(|config| config.cluster_cidr = Some("10.44.0.0/16".parse().unwrap()));
    bed.settle();
    let mut allocate = |names: &[&str]| {
        for name in names {
            bed.put(&Key::new(NODES, "", *name), &node(name, "1"));
        }
        delayed(&mut bed)
    };
    // a and the later c get the same range.
    let [a, b] = allocate(&["a", "b"]).try_into().unwrap();
    let [c] = allocate(&["c"]).try_into().unwrap();
    assert_eq!(confirmed(&bed, &[&b, &a, &c]), [true, true, false]);
    bed.accept(c.reconciler, 0, c.draft).unwrap();
    assert_eq!(confirmed(&bed, &[&a, &b]), [false, true]);
}
