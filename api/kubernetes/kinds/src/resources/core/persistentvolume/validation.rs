//! Validation of a PersistentVolume's spec, which a VolumeAttachment may also hold inline.

use super::source::{self, SOURCES};
use crate::resources::checks::{Findings, IMMUTABLE};
use crate::resources::core::node_labels;
use crate::resources::core::pod::update::difference;
use crate::resources::formats::{ABOVE_ZERO, amount, items_mut};
use serde_json::{Value, json};
use types::error::FieldError;
use types::json::{entries, items, take_from, text};
use types::names;

pub const VOLUME_MODES: &[&str] = &["Block", "Filesystem"];
const ACCESS_MODES: &[&str] = &[
    "ReadOnlyMany",
    "ReadWriteMany",
    "ReadWriteOnce",
    "ReadWriteOncePod",
];
const INLINE: &str = "in the context of inline volumes";

pub(super) fn validate(volume: &Value) -> Vec<FieldError> {
    let (spec, mut found) = (&volume["spec"], Findings::new());
    validate_any(spec, "spec", &mut found);
    validate_capacity(&spec["capacity"], &mut found);
    let (policy, at) = (
        &spec["persistentVolumeReclaimPolicy"],
        "spec.persistentVolumeReclaimPolicy",
    );
    found.supported_if_set(at, policy, &["Delete", "Recycle", "Retain"]);
    let host_path = text(&spec["hostPath"]["path"]);
    if policy == "Recycle"
        && host_path.starts_with('/')
        && host_path.split('/').all(|part| matches!(part, "" | "."))
    {
        found.forbidden(at, "may not be 'recycle' for a hostPath mount of '/'");
    }
    match &spec["nodeAffinity"]["required"] {
        _ if spec["nodeAffinity"].is_null() => {}
        Value::Null => found.required(
            "spec.nodeAffinity.required",
            "must specify required node constraints",
        ),
        selector => {
            node_labels::validate_selector(selector, "spec.nodeAffinity.required", &mut found)
        }
    }
    found.format_unless_empty(
        "spec.storageClassName",
        &spec["storageClassName"],
        names::subdomain,
    );
    found.supported_if_set("spec.volumeMode", &spec["volumeMode"], VOLUME_MODES);
    found.0
}

/// The `inlineVolumeSpec` of a VolumeAttachment.
pub fn validate_inline(spec: &Value, path: &str, found: &mut Findings) {
    for key in ["claimRef", "capacity", "nodeAffinity", "storageClassName"] {
        if !spec[key].is_null() {
            found.forbidden(
                format!("{path}.{key}"),
                format!("may not be specified {INLINE}"),
            );
        }
    }
    if spec["csi"].is_null() {
        found.required(
            format!("{path}.csi"),
            format!("has to be specified {INLINE}"),
        );
    }
    validate_any(spec, path, found);
    if !matches!(text(&spec["persistentVolumeReclaimPolicy"]), "" | "Retain") {
        found.forbidden(
            format!("{path}.persistentVolumeReclaimPolicy"),
            format!("may only be Retain {INLINE}"),
        );
    }
    if spec["volumeMode"]
        .as_str()
        .is_some_and(|mode| mode != "Filesystem")
    {
        found.forbidden(
            format!("{path}.volumeMode"),
            format!("may not specify volumeMode other than Filesystem {INLINE}"),
        );
    }
}

/// The rules of both a stored and an inline volume.
fn validate_any(spec: &Value, path: &str, found: &mut Findings) {
    validate_access_modes(spec, path, "", found);
    source::validate(spec, path, found);
    let (class, at) = (
        &spec["volumeAttributesClassName"],
        format!("{path}.volumeAttributesClassName"),
    );
    found.format_unless_empty(&at, class, names::subdomain);
    if class == "" {
        found.required(at, "an empty string is disallowed");
    }
    if !class.is_null() && spec["csi"].is_null() {
        found.required(
            format!("{path}.csi"),
            "has to be specified when using volumeAttributesClassName",
        );
    }
}

/// `if_missing` is the detail of the error for an empty list.
pub fn validate_access_modes(spec: &Value, path: &str, if_missing: &str, found: &mut Findings) {
    let (modes, at) = (items(&spec["accessModes"]), format!("{path}.accessModes"));
    if modes.is_empty() {
        found.required(&at, if_missing);
    }
    for mode in modes {
        found.supported_if_set(&at, mode, ACCESS_MODES);
    }
    let is_shared = |mode: &Value| mode != "ReadWriteOncePod" && ACCESS_MODES.contains(&text(mode));
    if modes.iter().any(|mode| mode == "ReadWriteOncePod") && modes.iter().any(is_shared) {
        found.forbidden(at, "may not use ReadWriteOncePod with other access modes");
    }
}

fn validate_capacity(capacity: &Value, found: &mut Findings) {
    if capacity.is_null() {
        found.required("spec.capacity", "");
    }
    if capacity["storage"].is_null() || entries(capacity).count() > 1 {
        found.not_supported("spec.capacity", capacity.clone(), &["storage"]);
    }
    validate_amounts(capacity, "spec.capacity", found);
    for (name, size) in entries(capacity).filter(|(_, size)| amount(size).sign() <= 0) {
        found.invalid(format!("spec.capacity[{name}]"), size.clone(), ABOVE_ZERO);
    }
}

/// No amount of this map may be negative.
pub fn validate_amounts(amounts: &Value, path: &str, found: &mut Findings) {
    for (name, size) in entries(amounts).filter(|(_, size)| amount(size).sign() < 0) {
        found.invalid(
            format!("{path}[{name}]"),
            amount(size).value(),
            "must be a valid resource quantity",
        );
    }
}

pub(super) fn validate_update(old: &Value, new: &Value) -> Vec<FieldError> {
    let mut found = Findings::new();
    for error in super::retention::validate(old, new) {
        found.push(error);
    }

    let (mut allowed, new) = (old["spec"].clone(), &new["spec"]);
    // A volume may be given the secret for its expansion once.
    if let Some(csi) = allowed
        .get_mut("csi")
        .filter(|csi| csi["controllerExpandSecretRef"].is_null())
    {
        take_from(&new["csi"], csi, "controllerExpandSecretRef");
    }
    let [before, after] = [&allowed, new]
        .map(|spec| Value::from_iter(SOURCES.iter().map(|(key, _)| (*key, spec[*key].clone()))));
    if before != after {
        let changes = difference(&before, &after);
        found.forbidden(
            "spec.persistentvolumesource",
            format!("spec.persistentvolumesource is immutable after creation\n{changes}"),
        );
    }
    found.immutable("volumeMode", &allowed["volumeMode"], &new["volumeMode"]);
    adopt_renamed_labels(&mut allowed, new);
    if !allowed["nodeAffinity"].is_null() && allowed["nodeAffinity"] != new["nodeAffinity"] {
        found.invalid(
            "nodeAffinity",
            new["nodeAffinity"].clone(),
            format!("{IMMUTABLE}, except for updating from beta label to GA"),
        );
    }
    if !allowed["volumeAttributesClassName"].is_null() && new["volumeAttributesClassName"].is_null()
    {
        found.forbidden(
            "spec.volumeAttributesClassName",
            "update from non-nil value to nil is forbidden",
        );
    }
    found.0
}

/// Replaces each beta label in the affinity of `old` by its successor, where `new` has done so.
fn adopt_renamed_labels(old: &mut Value, new: &Value) {
    let new_terms = items(&new["nodeAffinity"]["required"]["nodeSelectorTerms"]);
    for (term, new_term) in items_mut(old, "/nodeAffinity/required/nodeSelectorTerms")
        .iter_mut()
        .zip(new_terms)
    {
        for (old, new) in items_mut(term, "/matchExpressions")
            .iter_mut()
            .zip(items(&new_term["matchExpressions"]))
        {
            if let Some(key) =
                node_labels::successor(text(&old["key"])).filter(|key| new["key"] == *key)
            {
                old["key"] = json!(key);
            }
        }
    }
}
