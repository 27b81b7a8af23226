//! CSIStorageCapacity: the free space of one storage class in one part of the cluster, as its driver reports it.

use super::ROW;
use crate::kind::{Column, Hooks, KindRow, Nature};
use crate::resources::checks::{Findings, NOT_NEGATIVE};
use crate::resources::core::node_labels;
use crate::resources::core::persistentvolume::or_unset;
use crate::resources::formats::amount;
use crate::resources::selector::label_selector;
use crate::table::{NAME, column, name};
use serde_json::{Value, json};
use types::error::FieldError;
use types::json::{entries, text};
use types::names;

pub static KIND: KindRow = KindRow {
    kind: "CSIStorageCapacity",
    plural: "csistoragecapacities",
    singular: "csistoragecapacity",
    namespaced: true,
    nature: Nature::Observed,
    schema: "io.k8s.api.storage.v1.CSIStorageCapacity",
    columns: COLUMNS,
    unconditional_update: false,
    returns_deleted: false,
    hooks: Hooks {
        validate,
        validate_update,
        warnings,
        cells,
        ..Hooks::NONE
    },
    ..ROW
};

const COLUMNS: &[Column] = &[
    NAME,
    column(
        "StorageClassName",
        "string",
        0,
        "storageClassName represents the name of the StorageClass that the reported capacity applies to. It must meet the same requirements as the name of a StorageClass object (non-empty, DNS subdomain). If that object no longer exists, the CSIStorageCapacity object is obsolete and should be removed by its creator. This field is immutable.",
    ),
    column(
        "Capacity",
        "string",
        0,
        "capacity is the value reported by the CSI driver in its GetCapacityResponse for a GetCapacityRequest with topology and parameters that match the previous fields.\n\nThe semantic is currently (CSI spec 1.2) defined as: The available capacity, in bytes, of the storage that can be used to provision volumes. If not set, that information is currently unavailable.",
    ),
];

fn cells(report: &Value, _: i64) -> Vec<Value> {
    vec![
        name(report),
        json!(text(&report["storageClassName"])),
        or_unset(&report["capacity"]),
    ]
}

fn validate(report: &Value) -> Vec<FieldError> {
    let mut found = Findings::new();
    label_selector(&report["nodeTopology"], "nodeTopology", &mut found);
    found.has_format(
        "storageClassName",
        &report["storageClassName"],
        names::subdomain,
    );
    if amount(&report["capacity"]).sign() < 0 {
        found.invalid("capacity", report["capacity"].clone(), NOT_NEGATIVE);
    }
    found.0
}

fn validate_update(old: &Value, new: &Value) -> Vec<FieldError> {
    let mut found = Findings::new();
    for key in ["nodeTopology", "storageClassName"] {
        found.immutable(key, &old[key], &new[key]);
    }
    found.0
}

fn warnings(_: Option<&Value>, report: &Value) -> Vec<String> {
    let mut warnings = node_labels::expression_warnings(&report["nodeTopology"], "nodeTopology");
    for (key, _) in entries(&report["nodeTopology"]["matchLabels"]) {
        warnings.extend(
            node_labels::deprecation(key)
                .map(|message| format!("nodeTopology.matchLabels.{key}: {message}")),
        );
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resources::sample::Sample;

    #[test]
    fn capacities_are_validated_and_printed() {
        let report = Sample::new(
            &KIND,
            "{storageClassName: fast, nodeTopology: {matchLabels: {app.kubernetes.io/created-by: a}}}",
        );
        assert_eq!(report.row(), "a|fast|<unset>");
        assert_eq!(
            report.warnings(),
            ["nodeTopology.matchLabels.app.kubernetes.io/created-by: deprecated since v1.9"]
        );
        report.check_creates(&[(
            "{storageClassName: null, capacity: '-1'}",
            &["storageClassName: RFC 1123", "capacity: equal to 0"],
        )]);
        report.check_updates(&[
            ("{capacity: 1Ti}", &[]),
            (
                "{storageClassName: slow, nodeTopology: null}",
                &["nodeTopology: immutable", "storageClassName: immutable"],
            ),
        ]);
    }
}
