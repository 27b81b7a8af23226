//! Edits the manifests of a chart or a folder.

use eventstore::Digest;
use serde_json::{Value, json};
use types::json::{ensure_map, text};

use crate::fakes::SimRng;
use crate::scenarios::generated_faults::Stage;
use crate::scenarios::generated_faults::application::{Application, in_container};
use crate::scenarios::generated_faults::faults::{self, Edit, Fault};

/// A stage with only the objects that the tiers share, and the manifests of each tier.
pub async fn stage_without_tiers(seed: u64) -> (Stage, Vec<Vec<Value>>) {
    let rng = SimRng::new(seed, 1);
    let mut application = Application::draw(&rng);
    let all = application.objects.clone();

    let mut tiers = Vec::new();
    for tier in &application.tiers {
        let is_own = |it: &mut Value| it["metadata"]["name"] == *tier;
        tiers.push(application.objects.extract_if(.., is_own).collect());
    }

    let mut stage = Stage::new(rng, application).await;
    stage.application.objects = all;
    (stage, tiers)
}

/// The faults that a change of the tier's own manifests can cause.
pub fn faults_of(tier: &'static str) -> Vec<Fault> {
    let mut all = faults::all(tier);
    all.retain(|it| it.object["metadata"]["name"] == tier);
    all
}

pub fn inject(objects: &mut Vec<Value>, fault: &Fault) {
    let kind = text(&fault.object["kind"]);
    match &fault.edit {
        Edit::Apply(patches) => patches.iter().for_each(|it| edit(objects, kind, it)),
        Edit::Patch(patch) => edit(objects, kind, patch),
        Edit::Delete => objects.retain(|it| !is_same(it, &fault.object)),
    }
}

pub fn is_same(one: &Value, other: &Value) -> bool {
    one["kind"] == other["kind"] && one["metadata"]["name"] == other["metadata"]["name"]
}

/// Merges a patch into a tier's object of this kind.
pub fn edit(objects: &mut [Value], kind: &str, patch: &Value) {
    merge(
        objects.iter_mut().find(|it| it["kind"] == kind).unwrap(),
        patch,
    );
}

/// A new image that works.
pub fn bump_image(objects: &mut [Value], number: usize) {
    let patch = in_container(json!({"image": format!("app:1.{number}")}));
    edit(objects, "Deployment", &patch);
}

/// Puts a digest of the settings into the pods' template, so that a new setting replaces the pods.
pub fn add_checksum(objects: &mut [Value]) {
    let settings = Value::from_iter(objects.iter().map(|it| it["data"].clone()));
    let digest = Digest::of(&[settings.to_string().as_bytes()]);
    let checksum = String::from_iter(digest.0.map(|byte| format!("{byte:02x}")));

    if let Some(deployment) = objects.iter_mut().find(|it| it["kind"] == "Deployment") {
        deployment["spec"]["template"]["metadata"]["annotations"]["checksum/config"] =
            checksum.into();
    }
}

/// As a strategic merge: null removes a field, and the items of a list are matched by their names.
fn merge(value: &mut Value, patch: &Value) {
    match (value, patch) {
        (value, Value::Object(fields)) => {
            for (name, field) in fields {
                if field.is_null() {
                    ensure_map(value).shift_remove(name);
                } else {
                    merge(&mut value[name], field);
                }
            }
        }
        (Value::Array(items), Value::Array(patches)) if patch[0]["name"].is_string() => {
            for patch in patches {
                match items.iter_mut().find(|it| it["name"] == patch["name"]) {
                    Some(item) => merge(item, patch),
                    None => items.push(patch.clone()),
                }
            }
        }
        (value, patch) => value.clone_from(patch),
    }
}
