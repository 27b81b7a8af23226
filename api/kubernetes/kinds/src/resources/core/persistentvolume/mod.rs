//! PersistentVolume: a piece of storage, which a PersistentVolumeClaim binds.

pub mod retention;
pub(crate) mod source;
#[cfg(test)]
mod tests;
pub mod validation;

use crate::kind::{Column, Context, Hooks, KindRow, Subresource};
use crate::resources::core::node_labels;
use crate::resources::formats::{amount, indexed};
use crate::resources::strategy::{keep_all_but_status, keep_status};
use crate::restore::RestoreHooks;
use crate::table::{AGE, NAME, age, column, name};
use serde_json::{Value, json};
use types::json::{items, object_at, set_default, set_default_zero, take_from, text};
use types::local_volume;

/// The annotation that named the class before there was `spec.storageClassName`.
pub const CLASS_ANNOTATION: &str = "volume.beta.kubernetes.io/storage-class";
const MOUNT_OPTIONS_ANNOTATION: &str = "volume.beta.kubernetes.io/mount-options";
const TRANSITION_TIME: &str = "lastPhaseTransitionTime";

/// The field, its name in the warning, and the releases that deprecated and removed it.
const REMOVED_SOURCES: &[(&str, &str, &str, &str)] = &[
    ("cephfs", "cephfs", "v1.28", "v1.31"),
    (
        "photonPersistentDisk",
        "photonPersistentDisk",
        "v1.11",
        "v1.16",
    ),
    ("scaleIO", "scaleIO", "v1.16", "v1.22"),
    ("storageos", "storageOS", "v1.22", "v1.25"),
    ("glusterfs", "glusterfs", "v1.25", "v1.26"),
    ("rbd", "rbd", "v1.28", "v1.31"),
];

pub static KIND: KindRow = KindRow {
    kind: "PersistentVolume",
    plural: "persistentvolumes",
    singular: "persistentvolume",
    short_names: &["pv"],
    namespaced: false,
    subresources: &[Subresource::Status],
    schema: "io.k8s.api.core.v1.PersistentVolume",
    columns: COLUMNS,
    returns_deleted: true,
    hooks: Hooks {
        default,
        prepare_create: |volume, context| {
            volume["status"] = json!({"phase": "Pending", TRANSITION_TIME: context.now})
        },
        prepare_update: |old, new, _| keep_status(old, new),
        prepare_status,
        validate: validation::validate,
        validate_create: |volume| retention::validate(&Value::Null, volume),
        validate_update: validation::validate_update,
        warnings,
        cells,
        restore: &VolumeRestore,
        ..Hooks::NONE
    },
    ..KindRow::DEFAULT
};

const COLUMNS: &[Column] = &[
    NAME,
    column(
        "Capacity",
        "string",
        0,
        "capacity is the description of the persistent volume's resources and capacity. More info: https://kubernetes.io/docs/concepts/storage/persistent-volumes#capacity",
    ),
    column(
        "Access Modes",
        "string",
        0,
        "accessModes contains all ways the volume can be mounted. More info: https://kubernetes.io/docs/concepts/storage/persistent-volumes#access-modes",
    ),
    column(
        "Reclaim Policy",
        "string",
        0,
        "persistentVolumeReclaimPolicy defines what happens to a persistent volume when released from its claim. Valid options are Retain (default for manually created PersistentVolumes), Delete (default for dynamically provisioned PersistentVolumes), and Recycle (deprecated). Recycle must be supported by the volume plugin underlying this PersistentVolume. More info: https://kubernetes.io/docs/concepts/storage/persistent-volumes#reclaiming",
    ),
    column(
        "Status",
        "string",
        0,
        "phase indicates if a volume is available, bound to a claim, or released by a claim. More info: https://kubernetes.io/docs/concepts/storage/persistent-volumes#phase",
    ),
    column(
        "Claim",
        "string",
        0,
        "claimRef is part of a bi-directional binding between PersistentVolume and PersistentVolumeClaim. Expected to be non-nil when bound. claim.VolumeName is the authoritative bind between PV and PVC. More info: https://kubernetes.io/docs/concepts/storage/persistent-volumes#binding",
    ),
    column("StorageClass", "string", 0, "StorageClass of the pv"),
    column(
        "VolumeAttributesClass",
        "string",
        0,
        "VolumeAttributesClass of the pv",
    ),
    column(
        "Reason",
        "string",
        0,
        "reason is a brief CamelCase string that describes any failure and is meant for machine parsing and tidy display in the CLI.",
    ),
    AGE,
    column(
        "VolumeMode",
        "string",
        1,
        "volumeMode defines if a volume is intended to be used with a formatted filesystem or to remain in raw block state. Value of Filesystem is implied when not included in spec.",
    ),
];

fn cells(volume: &Value, now_ms: i64) -> Vec<Value> {
    let spec = &volume["spec"];
    let claim = match &spec["claimRef"] {
        Value::Null => String::new(),
        claim => format!("{}/{}", text(&claim["namespace"]), text(&claim["name"])),
    };
    vec![
        name(volume),
        json!(amount(&spec["capacity"]["storage"]).to_string()),
        access_modes_cell(&spec["accessModes"]),
        json!(text(&spec["persistentVolumeReclaimPolicy"])),
        phase_cell(volume),
        json!(claim),
        json!(class_of(volume).unwrap_or_default()),
        or_unset(&spec["volumeAttributesClassName"]),
        json!(text(&volume["status"]["reason"])),
        age(volume, now_ms),
        or_unset(&spec["volumeMode"]),
    ]
}

/// The storage class of a volume or a claim. `Some("")` asks for no class, and None leaves the choice to the cluster.
pub fn class_of(object: &Value) -> Option<&str> {
    let annotation = object["metadata"]["annotations"][CLASS_ANNOTATION].as_str();
    annotation.or(object["spec"]["storageClassName"].as_str())
}

pub(super) fn access_modes_cell(modes: &Value) -> Value {
    let short = [
        ("ReadWriteOnce", "RWO"),
        ("ReadOnlyMany", "ROX"),
        ("ReadWriteMany", "RWX"),
        ("ReadWriteOncePod", "RWOP"),
    ];
    let given = short
        .iter()
        .filter(|(long, _)| items(modes).iter().any(|mode| mode == long));
    json!(given.map(|(_, short)| *short).collect::<Vec<_>>().join(","))
}

pub(super) fn phase_cell(object: &Value) -> Value {
    match object["metadata"]["deletionTimestamp"] {
        Value::Null => json!(text(&object["status"]["phase"])),
        _ => json!("Terminating"),
    }
}

pub fn or_unset(value: &Value) -> Value {
    json!(value.as_str().unwrap_or("<unset>"))
}

fn default(volume: &mut Value) {
    if let Some(status) = object_at(volume, "status") {
        set_default_zero(status, "phase", "Pending");
    }
    if let Some(spec) = object_at(volume, "spec") {
        set_default_zero(spec, "persistentVolumeReclaimPolicy", "Retain");
        set_default(spec, "volumeMode", "Filesystem");
        if let Some(Value::Object(host_path)) = spec.get_mut("hostPath") {
            set_default(host_path, "type", "");
        }
    }
}

/// Records the time of a change of phase, unless the writer has done so.
fn prepare_status(old: &Value, new: &mut Value, context: &Context) {
    keep_all_but_status(old, new);
    let (old, new) = (&old["status"], &mut new["status"]);
    let is_unset = new[TRANSITION_TIME].is_null();
    if old["phase"] == new["phase"] {
        if is_unset {
            take_from(old, new, TRANSITION_TIME);
        }
    } else if is_unset || new[TRANSITION_TIME] == old[TRANSITION_TIME] {
        new[TRANSITION_TIME] = json!(context.now);
    }
}

pub(super) fn class_annotation_warning(object: &Value) -> Option<String> {
    object["metadata"]["annotations"].get(CLASS_ANNOTATION)?;
    Some(format!(
        "metadata.annotations[{CLASS_ANNOTATION}]: deprecated since v1.8; use \"storageClassName\" attribute instead"
    ))
}

fn warnings(_: Option<&Value>, volume: &Value) -> Vec<String> {
    let spec = &volume["spec"];
    let mut warnings = Vec::from_iter(class_annotation_warning(volume));
    if !volume["metadata"]["annotations"][MOUNT_OPTIONS_ANNOTATION].is_null() {
        warnings.push(format!("metadata.annotations[{MOUNT_OPTIONS_ANNOTATION}]: deprecated since v1.31; use \"mountOptions\" attribute instead"));
    }
    if spec["persistentVolumeReclaimPolicy"] == "Recycle" {
        warnings.push("spec.persistentVolumeReclaimPolicy: The Recycle reclaim policy is deprecated. Instead, the recommended approach is to use dynamic provisioning.".to_owned());
    }
    for (at, term) in indexed(
        &spec["nodeAffinity"]["required"]["nodeSelectorTerms"],
        "spec.nodeAffinity.required.nodeSelectorTerms",
    ) {
        warnings.extend(node_labels::expression_warnings(term, &at));
    }
    for (_, shown, deprecated, removed) in
        REMOVED_SOURCES.iter().filter(|row| !spec[row.0].is_null())
    {
        warnings.push(format!(
            "spec.{shown}: deprecated in {deprecated}, non-functional in {removed}+"
        ));
    }
    warnings
}

#[derive(Debug)]
struct VolumeRestore;

impl RestoreHooks for VolumeRestore {
    /// A restore neither takes a volume from its claim nor undoes its expansion, and the state of a built-in volume's directory stays.
    fn keep_assigned(&self, current: &Value, restored: &mut Value) {
        local_volume::copy_state(current, restored);
        retention::keep_readable_period(current, restored);
        let (current, restored) = (&current["spec"], &mut restored["spec"]);
        if !current["claimRef"].is_null() {
            take_from(current, restored, "claimRef");
        }
        if amount(&current["capacity"]["storage"]) > amount(&restored["capacity"]["storage"]) {
            take_from(current, restored, "capacity");
        }
    }

    /// The volume stays reserved for the claim's name. With the old claim's uid it would count as released, and be reclaimed.
    fn prepare_recreate(&self, volume: &mut Value) {
        local_volume::cancel_deletion(volume);
        retention::retain_if_unreadable(volume);
        if let Some(Value::Object(claim)) = volume.pointer_mut("/spec/claimRef") {
            claim.shift_remove("uid");
            claim.shift_remove("resourceVersion");
        }
    }
}
