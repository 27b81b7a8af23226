//! Objects and kinds for the tests of this package and of those above it.

#![allow(clippy::unwrap_used, reason = "only tests call this")]

pub mod example;
pub mod signing_request;

use serde_json::{Value, json};

pub fn yaml(source: &str) -> Value {
    encoding::yaml::file::value(source.as_bytes())
        .unwrap_or_else(|error| panic!("{source}: {error}"))
}

pub fn patched(object: &Value, patch: &str) -> Value {
    let mut object = object.clone();
    json_patch::merge(&mut object, &yaml(patch));
    object
}

/// A pod template with the label `app: a`.
pub fn template(restart_policy: &str) -> Value {
    let containers = json!([{"name": "c", "image": "i:1"}]);
    json!({"metadata": {"labels": {"app": "a"}}, "spec": {"restartPolicy": restart_policy, "containers": containers}})
}
