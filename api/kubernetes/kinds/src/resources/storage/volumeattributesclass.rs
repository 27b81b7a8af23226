//! VolumeAttributesClass: parameters of a CSI volume that can be changed after it was provisioned, by changing its class.

use super::ROW;
use super::storageclass::validate_provisioner;
use crate::kind::{Column, Hooks, KindRow};
use crate::resources::checks::Findings;
use crate::table::{AGE, NAME, age, column, name};
use serde_json::{Value, json};
use types::error::FieldError;
use types::json::{entries, text};

pub static KIND: KindRow = KindRow {
    kind: "VolumeAttributesClass",
    plural: "volumeattributesclasses",
    singular: "volumeattributesclass",
    short_names: &["vac"],
    schema: "io.k8s.api.storage.v1.VolumeAttributesClass",
    columns: COLUMNS,
    hooks: Hooks {
        validate,
        validate_update,
        cells,
        ..Hooks::NONE
    },
    ..ROW
};

const COLUMNS: &[Column] = &[
    NAME,
    column(
        "DriverName",
        "string",
        0,
        "driverName is the name of the CSI driver This field is immutable.",
    ),
    AGE,
];

fn cells(class: &Value, now_ms: i64) -> Vec<Value> {
    vec![
        name(class),
        json!(text(&class["driverName"])),
        age(class, now_ms),
    ]
}

fn validate(class: &Value) -> Vec<FieldError> {
    let mut found = Findings::new();
    validate_provisioner(class, "driverName", &mut found);
    if entries(&class["parameters"]).next().is_none() {
        found.required("parameters", "must contain at least one key/value pair");
    }
    found.0
}

fn validate_update(old: &Value, new: &Value) -> Vec<FieldError> {
    let changed = ["driverName", "parameters"]
        .into_iter()
        .filter(|key| old[*key] != new[*key]);
    changed
        .map(|key| FieldError::forbidden(key, format!("updates to {key} are forbidden.")))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resources::sample::Sample;

    #[test]
    fn classes_are_validated_and_printed() {
        let class = Sample::new(&KIND, "{driverName: a.io, parameters: {iops: high}}");
        assert_eq!(class.row(), "a|a.io|5s");
        class.check_creates(&[(
            "{driverName: null, parameters: null}",
            &["driverName: Required", "parameters: at least one"],
        )]);
        class.check_updates(&[(
            "{driverName: b.io, parameters: {iops: low}}",
            &["driverName: forbidden", "parameters: forbidden"],
        )]);
    }
}
