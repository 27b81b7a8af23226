//! Managers that use different versions of one object: `spec.size` of v1 is `spec.replicas` of v2.

use crate::patch::apply::{Apply, apply};
use crate::patch::managed;
use crate::testing::example::widget;
use schema::decode::FieldValidation;
use serde_json::{Value, json};
use types::error::StatusError;

const NOW: &str = "2024-01-01T00:00:00Z";

fn applied(
    live: Option<&Value>,
    version: &str,
    manager: &str,
    force: bool,
    spec: Value,
) -> Result<Value, StatusError> {
    let kind = widget(version);
    let live = live.map(|live| kind.from_storage(live.clone()).unwrap());
    let config = json!({"apiVersion": kind.api_version(), "kind": "Widget", "metadata": {"name": "w"}, "spec": spec});
    let how = Apply {
        manager,
        force,
        subresource: "",
        now: NOW,
        validation: FieldValidation::Strict,
    };
    let (object, _) = apply(&kind, live.as_ref(), config.to_string().as_bytes(), how)?;
    kind.to_storage(object)
}

/// The spec, then each manager with its version and its fields of the spec.
fn summary(object: &Value) -> Value {
    let entries = object["metadata"]["managedFields"].as_array().unwrap();
    let owners = entries.iter().map(|entry| {
        json!([
            entry["manager"],
            entry["apiVersion"],
            entry["fieldsV1"]["f:spec"]
        ])
    });
    [object["spec"].clone()].into_iter().chain(owners).collect()
}

#[test]
fn an_apply_conflicts_with_the_owner_of_the_field_in_another_version() {
    let first = applied(None, "v1", "a", false, json!({"size": 1, "color": "red"})).unwrap();
    let refused = applied(Some(&first), "v2", "b", false, json!({"replicas": 2})).unwrap_err();
    assert_eq!(
        refused.message,
        "Apply failed with 1 conflict: conflict with \"a\": .spec.size"
    );
    let forced = applied(Some(&first), "v2", "b", true, json!({"replicas": 2})).unwrap();
    assert_eq!(
        summary(&forced),
        json!([{"color": "red", "replicas": 2}, ["a", "example.com/v1", {"f:color": {}}], ["b", "example.com/v2", {"f:replicas": {}}]])
    );
}

#[test]
fn a_field_that_is_no_longer_applied_goes_unless_it_is_owned_in_any_version() {
    let first = applied(None, "v1", "a", false, json!({"size": 1, "color": "red"})).unwrap();
    let alone = applied(Some(&first), "v2", "a", false, json!({"color": "red"})).unwrap();
    assert_eq!(
        summary(&alone),
        json!([{"color": "red"}, ["a", "example.com/v2", {"f:color": {}}]])
    );

    let shared = applied(Some(&first), "v2", "b", false, json!({"replicas": 1})).unwrap();
    let left = applied(Some(&shared), "v1", "a", false, json!({"color": "red"})).unwrap();
    assert_eq!(left["spec"], json!({"color": "red", "replicas": 1}));
}

#[test]
fn an_update_takes_the_field_from_its_owner_in_another_version() {
    let old = applied(None, "v1", "a", false, json!({"size": 1, "color": "red"})).unwrap();
    let mut new = old.clone();
    new["spec"]["replicas"] = json!(2);
    managed::update(&widget("v2"), Some(&old), &mut new, "b", "", NOW);
    assert_eq!(
        summary(&new),
        json!([{"color": "red", "replicas": 2}, ["a", "example.com/v1", {"f:color": {}}], ["b", "example.com/v2", {"f:replicas": {}}]])
    );
}
