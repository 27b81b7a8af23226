//! Validation of a PersistentVolumeClaim: its spec, what an update may change, and its status.

use crate::resources::checks::{Findings, IMMUTABLE};
use crate::resources::core::persistentvolume::CLASS_ANNOTATION;
use crate::resources::core::persistentvolume::validation::{
    VOLUME_MODES, validate_access_modes, validate_amounts,
};
use crate::resources::core::pod::update::difference;
use crate::resources::formats::{ABOVE_ZERO, amount};
use crate::resources::selector::label_selector;
use serde_json::Value;
use types::error::FieldError;
use types::json::{entries, take_from, text};
use types::names;

const RESIZE_STATES: &[&str] = &[
    "ControllerResizeInProgress",
    "ControllerResizeInfeasible",
    "NodeResizeInProgress",
    "NodeResizeInfeasible",
    "NodeResizePending",
];
const ATTRIBUTES_CLASS: &str = "volumeAttributesClassName";

/// The spec of a claim or of a claim template.
pub fn validate_spec(spec: &Value, path: &str, found: &mut Findings) {
    validate_access_modes(spec, path, "at least 1 access mode is required", found);
    label_selector(&spec["selector"], &format!("{path}.selector"), found);
    let at = format!("{path}.resources[storage]");
    match &spec["resources"]["requests"]["storage"] {
        Value::Null => found.required(at, ""),
        size if amount(size).sign() <= 0 => found.invalid(at, size.clone(), ABOVE_ZERO),
        _ => {}
    }
    for key in ["storageClassName", ATTRIBUTES_CLASS] {
        found.format_unless_empty(format!("{path}.{key}"), &spec[key], names::subdomain);
    }
    found.supported_if_set(
        format!("{path}.volumeMode"),
        &spec["volumeMode"],
        VOLUME_MODES,
    );
    for key in ["dataSource", "dataSourceRef"] {
        validate_data_source(&spec[key], &format!("{path}.{key}"), found);
    }
    let (source, reference) = (&spec["dataSource"], &spec["dataSourceRef"]);
    let differs = |key: &&str| source[*key] != reference[*key];
    if !source.is_null() && !reference.is_null() && ["apiGroup", "kind", "name"].iter().any(differs)
    {
        found.invalid(
            path,
            format!("{path}.dataSource"),
            "must match dataSourceRef",
        );
    }
}

fn validate_data_source(source: &Value, path: &str, found: &mut Findings) {
    if source.is_null() {
        return;
    }
    found.requires_fields(path, source, &["name", "kind"]);
    if text(&source["apiGroup"]).is_empty() && source["kind"] != "PersistentVolumeClaim" {
        found.invalid(
            path,
            text(&source["kind"]),
            "must be 'PersistentVolumeClaim' when referencing the default apiGroup",
        );
    }
    found.format_unless_empty(
        format!("{path}.apiGroup"),
        &source["apiGroup"],
        names::subdomain,
    );
    found.format_unless_empty(
        format!("{path}.namespace"),
        &source["namespace"],
        names::label,
    );
}

pub(super) fn validate_update(old: &Value, new: &Value) -> Vec<FieldError> {
    let mut found = Findings::new();
    let spec = &new["spec"];
    let allowed = allowed_spec(old, new, &mut found);
    if allowed != *spec {
        let changes = difference(&allowed, spec);
        found.forbidden(
            "spec",
            format!("spec is immutable after creation except resources.requests and volumeAttributesClassName for bound claims\n{changes}"),
        );
    }
    // A failed expansion may be tried again with a smaller size.
    let size = super::requested(new);
    if size < super::requested(old) && size <= amount(&old["status"]["capacity"]["storage"]) {
        found.forbidden(
            "spec.resources.requests.storage",
            "field can not be less than status.capacity",
        );
    }
    found.immutable(
        "volumeMode",
        &old["spec"]["volumeMode"],
        &spec["volumeMode"],
    );
    let is_removed = old["spec"][ATTRIBUTES_CLASS] != spec[ATTRIBUTES_CLASS]
        && text(&spec[ATTRIBUTES_CLASS]).is_empty();
    if is_removed && !old["status"]["currentVolumeAttributesClassName"].is_null() {
        let to = if spec[ATTRIBUTES_CLASS].is_null() {
            "nil"
        } else {
            "empty string"
        };
        found.forbidden(
            "spec.volumeAttributesClassName",
            format!("update to {to} is forbidden when status.currentVolumeAttributesClassName is not nil"),
        );
    }
    found.0
}

/// The old spec with those of the new one's changes that are allowed.
fn allowed_spec(old: &Value, new: &Value, found: &mut Findings) -> Value {
    let (mut allowed, spec) = (old["spec"].clone(), &new["spec"]);
    if allowed["volumeName"].is_null() {
        take_from(spec, &mut allowed, "volumeName");
    }
    let [was, is] = [old, new].map(|claim| &claim["metadata"]["annotations"][CLASS_ANNOTATION]);
    let gets_class = allowed["storageClassName"].is_null()
        && (was.is_null() || *was == spec["storageClassName"]);
    if gets_class {
        take_from(spec, &mut allowed, "storageClassName");
    }
    // The annotation may go when its value moves into the spec.
    if text(was) != text(is) && !(gets_class && is.is_null()) {
        found.invalid(
            format!("metadata.annotations.{CLASS_ANNOTATION}"),
            text(is),
            IMMUTABLE,
        );
    }
    if old["status"]["phase"] == "Bound" {
        take_from(spec, &mut allowed, ATTRIBUTES_CLASS);
        if let Some(requests) = allowed.pointer_mut("/resources/requests") {
            take_from(&spec["resources"]["requests"], requests, "storage");
        }
    }
    allowed
}

pub(super) fn validate_status(_: &Value, claim: &Value) -> Vec<FieldError> {
    let (status, mut found) = (&claim["status"], Findings::new());
    validate_amounts(&status["capacity"], "status.capacity", &mut found);
    for (name, state) in entries(&status["allocatedResourceStatuses"]) {
        validate_resource_name(name, "status.allocatedResourceStatuses", &mut found);
        if !RESIZE_STATES.contains(&text(state)) {
            found.not_supported(
                "status.allocatedResourceStatuses",
                name.as_str(),
                RESIZE_STATES,
            );
        }
    }
    for (name, _) in entries(&status["allocatedResources"]) {
        validate_resource_name(name, "status.allocatedResources", &mut found);
    }
    validate_amounts(
        &status["allocatedResources"],
        "status.allocatedResources",
        &mut found,
    );
    found.0
}

/// `storage`, or a name in a domain other than Kubernetes' own.
fn validate_resource_name(name: &str, path: &str, found: &mut Findings) {
    let messages = names::qualified_name(name);
    let is_native = !name.contains('/') || name.contains("kubernetes.io/");
    if messages.is_empty() && is_native && name != "storage" {
        found.not_supported(path, name, &["storage"]);
    }
    found.all(path, name, messages);
}
