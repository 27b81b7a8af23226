//! Which values are masked, and what a masked pair still tells.

use super::*;
use eventstore::{Salt, Stamps, Time};
use serde_json::json;

/// The mask for an object that now has these fields, or is deleted if they are null.
fn mask_of(resource: &str, mut present: Value) -> RemovedValues {
    let key = Key::new(resource, "shop", "a");
    let stamps = Stamps {
        uid: Default::default(),
        revision: 7,
        created: Time::from_s(0),
        deletion: None,
    };
    let present = (!present.is_null()).then(|| {
        present["metadata"]["name"] = "a".into();
        let body = Body::cut(&present).unwrap();
        Arc::new(Object::stamp(key.clone(), &body, stamps, Salt::default()))
    });
    RemovedValues::of(&key, present.as_ref()).unwrap()
}

fn pod(container: Value) -> Value {
    json!({"spec": {"containers": [container]}})
}

#[test]
fn only_removed_values_in_the_named_places_are_masked() {
    let copies = |it: &str| {
        json!({"metadata": {"annotations": {
            "kubectl.kubernetes.io/last-applied-configuration": it, "kapp.k14s.io/original": it, "owner": "ann",
        }}})
    };
    let container = |it: &str| {
        json!({
            "name": "c", "image": "web:1", "command": [it], "args": [it],
            "env": [{"name": "A", "value": it}, {"name": "B", "valueFrom": {"secretKeyRef": {"key": "k"}}}],
            "livenessProbe": {"exec": {"command": [it]}},
        })
    };
    let nested = |it| json!({"spec": {"workers": [{"template": {"spec": {"initContainers": [container(it)]}}}]}});
    let other_fields = json!({
        "metadata": {"labels": {"env": "prod"}}, "data": {"a": "x"}, "spec": {"properties": {"args": {"type": "array"}}},
    });

    // The resource, the present object, a past version, and how that is shown.
    #[rustfmt::skip]
    let rows = [
        ("configmaps", json!({"data": {"kept": "1", "changed": "3", "user": "pg"}}),
            json!({"data": {"kept": "1", "changed": "2", "password": "pg"}, "binaryData": {"b": "eA=="}}),
            json!({"data": {"kept": "1", "changed": "***", "password": "***"}, "binaryData": {"b": "***"}})),
        ("services", copies("new"), copies("old"), copies("***")),
        ("services", copies("same"), copies("same"), copies("same")),
        ("pods", Value::Null, pod(container("x")), pod(container("***"))),
        ("pods", pod(container("x")), pod(container("x")), pod(container("x"))),
        ("pods", pod(json!({"name": "c", "args": ["-q", "-v"]})),
            pod(json!({"name": "c", "args": ["-v", "--password=x"]})),
            pod(json!({"name": "c", "args": ["-v", "***"]}))),
        ("example.com/jobs", nested("new"), nested("old"), nested("***")),
        ("example.com/jobs", Value::Null, other_fields.clone(), other_fields),
    ];
    for (resource, present, past, expected) in rows {
        let mut shown = past.clone();
        let has_masked = mask_of(resource, present).mask(&mut shown);
        assert_eq!(shown, expected);
        assert_eq!(has_masked, past != expected, "{past}");
    }
}

#[test]
fn a_masked_pair_differs_where_the_versions_do() {
    // Before, after, now, and how the first two are shown.
    for (before, after, now, expected) in [
        ("a", "a", "c", ["***", "***"]),
        ("a", "b", "c", ["*** (before)", "*** (after)"]),
        ("a", "b", "b", ["*** (before)", "b"]),
        ("a", "b", "a", ["a", "*** (after)"]),
        ("a", "***", "***", ["*** (before)", "***"]),
        ("a", "*** (before)", "*** (before)", ["***", "*** (before)"]),
    ] {
        let map = |value: &str| json!({"data": {"k": value}});
        let (mut before, mut after) = (map(before), map(after));
        mask_of("configmaps", map(now)).mask_pair(&mut before, &mut after);
        assert_eq!([before, after], expected.map(map));
    }
}

#[test]
fn a_message_loses_the_removed_values_that_it_quotes() {
    let mask = mask_of("pods", pod(json!({"name": "c", "args": ["serve"]})));
    let past = pod(json!({"name": "c", "args": ["serve", "1", "hunter2", "a\"b\nc"]}));
    let mut message = r#"["serve","1","a\"b\nc"]: hunter2 exceeds 1 quota"#.to_owned();
    mask.mask_messages(past, [&mut message]);
    assert_eq!(message, r#"["serve","***","***"]: *** exceeds 1 quota"#);
}
