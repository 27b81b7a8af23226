//! PersistentVolumeClaim: a request for storage, which pods mount by its name.

#[cfg(test)]
mod tests;
mod validation;

pub use validation::validate_spec;

use super::persistentvolume::{
    access_modes_cell, class_annotation_warning, class_of, or_unset, phase_cell,
};
use crate::kind::{Column, Context, Hooks, KindRow, Subresource};
use crate::resources::checks::Findings;
use crate::resources::formats::amount;
use crate::resources::strategy::keep_status;
use crate::restore::RestoreHooks;
use crate::table::{AGE, NAME, age, column, name};
use serde_json::{Map, Value, json};
use types::error::FieldError;
use types::json::{ensure_map, object_at, set_default, set_default_zero, take_from, text};
use types::quantity::Quantity;

/// The annotations by which the volume controller marks a finished binding.
const BINDING_ANNOTATIONS: &[&str] = &[
    "pv.kubernetes.io/bind-completed",
    "pv.kubernetes.io/bound-by-controller",
];

pub static KIND: KindRow = KindRow {
    kind: "PersistentVolumeClaim",
    plural: "persistentvolumeclaims",
    singular: "persistentvolumeclaim",
    short_names: &["pvc"],
    subresources: &[Subresource::Status],
    schema: "io.k8s.api.core.v1.PersistentVolumeClaim",
    columns: COLUMNS,
    returns_deleted: true,
    hooks: Hooks {
        default,
        prepare_create,
        prepare_update,
        validate,
        validate_update: validation::validate_update,
        validate_status: validation::validate_status,
        warnings,
        cells,
        restore: &ClaimRestore,
        ..Hooks::NONE
    },
    ..KindRow::DEFAULT
};

const COLUMNS: &[Column] = &[
    NAME,
    column(
        "Status",
        "string",
        0,
        "phase represents the current phase of PersistentVolumeClaim.",
    ),
    column(
        "Volume",
        "string",
        0,
        "volumeName is the binding reference to the PersistentVolume backing this claim.",
    ),
    column(
        "Capacity",
        "string",
        0,
        "capacity represents the actual resources of the underlying volume.",
    ),
    column(
        "Access Modes",
        "string",
        0,
        "accessModes contains the actual access modes the volume backing the PVC has. More info: https://kubernetes.io/docs/concepts/storage/persistent-volumes#access-modes-1",
    ),
    column("StorageClass", "string", 0, "StorageClass of the pvc"),
    column(
        "VolumeAttributesClass",
        "string",
        0,
        "VolumeAttributesClass of the pvc",
    ),
    AGE,
    column(
        "VolumeMode",
        "string",
        1,
        "volumeMode defines what type of volume is required by the claim. Value of Filesystem is implied when not included in claim spec.",
    ),
];

fn cells(claim: &Value, now_ms: i64) -> Vec<Value> {
    let (spec, status) = (&claim["spec"], &claim["status"]);
    let (capacity, modes) = match text(&spec["volumeName"]) {
        "" => (String::new(), json!("")),
        _ => (
            amount(&status["capacity"]["storage"]).to_string(),
            access_modes_cell(&status["accessModes"]),
        ),
    };
    vec![
        name(claim),
        phase_cell(claim),
        json!(text(&spec["volumeName"])),
        json!(capacity),
        modes,
        json!(class_of(claim).unwrap_or_default()),
        or_unset(&spec["volumeAttributesClassName"]),
        age(claim, now_ms),
        or_unset(&spec["volumeMode"]),
    ]
}

/// The size that the claim asks for.
pub fn requested(claim: &Value) -> Quantity {
    amount(&claim["spec"]["resources"]["requests"]["storage"])
}

pub fn default(claim: &mut Value) {
    if let Some(spec) = object_at(claim, "spec") {
        default_spec(spec);
    }
    if let Some(status) = object_at(claim, "status") {
        set_default_zero(status, "phase", "Pending");
    }
}

pub fn default_spec(spec: &mut Map<String, Value>) {
    set_default(spec, "volumeMode", "Filesystem");
}

fn prepare_create(claim: &mut Value, _: &Context) {
    claim["status"] = json!({"phase": "Pending"});
    settle_data_sources(&Value::Null, &mut claim["spec"]);
}

fn prepare_update(old: &Value, new: &mut Value, _: &Context) {
    keep_status(old, new);
    settle_data_sources(&old["spec"], &mut new["spec"]);
}

/// Makes `dataSource` and `dataSourceRef` equal if only one is given. As in Kubernetes, a source in another namespace is dropped, and
/// so is a `dataSource` that is neither a claim nor a snapshot.
fn settle_data_sources(old: &Value, spec: &mut Value) {
    if old["dataSourceRef"].is_null() {
        if !text(&spec["dataSourceRef"]["namespace"]).is_empty() {
            ensure_map(spec).shift_remove("dataSourceRef");
        }
        let source = (
            text(&spec["dataSource"]["apiGroup"]),
            text(&spec["dataSource"]["kind"]),
        );
        let is_known = matches!(
            source,
            ("", "PersistentVolumeClaim") | ("snapshot.storage.k8s.io", "VolumeSnapshot")
        );
        if !is_known && spec["dataSourceRef"].is_null() {
            ensure_map(spec).shift_remove("dataSource");
        }
    }
    for (from, to) in [
        ("dataSource", "dataSourceRef"),
        ("dataSourceRef", "dataSource"),
    ] {
        let given = &spec[from];
        if !given.is_null() && spec[to].is_null() {
            spec[to] = json!({"apiGroup": given["apiGroup"], "kind": given["kind"], "name": given["name"]});
        }
    }
}

fn validate(claim: &Value) -> Vec<FieldError> {
    let mut found = Findings::new();
    validate_spec(&claim["spec"], "spec", &mut found);
    found.0
}

fn warnings(_: Option<&Value>, claim: &Value) -> Vec<String> {
    class_annotation_warning(claim)
        .into_iter()
        .chain(spec_warnings(&claim["spec"], "spec"))
        .collect()
}

pub fn spec_warnings(spec: &Value, path: &str) -> Vec<String> {
    let warning = |key: &str| {
        let size = amount(&spec["resources"][key]["storage"]);
        (size != Quantity::units(size.value()))
            .then(|| format!("{path}.resources.{key}[storage]: fractional byte value \"{size}\" is invalid, must be an integer"))
    };
    ["requests", "limits"]
        .into_iter()
        .filter_map(warning)
        .collect()
}

#[derive(Debug)]
struct ClaimRestore;

impl RestoreHooks for ClaimRestore {
    /// A restore does not undo a binding or an expansion.
    fn keep_assigned(&self, current: &Value, restored: &mut Value) {
        for key in ["volumeName", "storageClassName"] {
            if !current["spec"][key].is_null() {
                take_from(&current["spec"], &mut restored["spec"], key);
            }
        }
        if requested(current) > requested(restored) {
            take_from(&current["spec"], &mut restored["spec"], "resources");
        }
        for key in BINDING_ANNOTATIONS {
            if let Some(value) = current["metadata"]["annotations"].get(*key) {
                restored["metadata"]["annotations"][*key] = value.clone();
            }
        }
    }

    /// The claim still names its volume, and is bound to it again.
    fn prepare_recreate(&self, claim: &mut Value) {
        if let Some(Value::Object(annotations)) = claim.pointer_mut("/metadata/annotations") {
            annotations.retain(|key, _| !BINDING_ANNOTATIONS.contains(&key.as_str()));
        }
    }
}
