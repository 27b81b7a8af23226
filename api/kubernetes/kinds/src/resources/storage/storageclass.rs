//! StorageClass: how volumes are provisioned for the claims that name it.

use super::ROW;
use crate::kind::{Column, Hooks, KindRow};
use crate::resources::checks::Findings;
use crate::resources::core::node_labels;
use crate::resources::formats::indexed;
use crate::table::{AGE, NAME, age, column};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use types::error::FieldError;
use types::json::{ensure_map, entries, items, set_default, text};
use types::local_volume::{self, KEEP_PARAMETER};
use types::names;

/// The name in the store.
pub const RESOURCE: &str = "storage.k8s.io/storageclasses";
const PARAMETERS_MAX: usize = 512;
const PARAMETERS_MAX_BYTES: usize = 256 << 10;

pub static KIND: KindRow = KindRow {
    kind: "StorageClass",
    plural: "storageclasses",
    singular: "storageclass",
    short_names: &["sc"],
    schema: "io.k8s.api.storage.v1.StorageClass",
    columns: COLUMNS,
    hooks: Hooks {
        default,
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
        "Provisioner",
        "string",
        0,
        "provisioner indicates the type of the provisioner.",
    ),
    column(
        "ReclaimPolicy",
        "string",
        0,
        "reclaimPolicy controls the reclaimPolicy for dynamically provisioned PersistentVolumes of this storage class. Defaults to Delete.",
    ),
    column(
        "VolumeBindingMode",
        "string",
        0,
        "volumeBindingMode indicates how PersistentVolumeClaims should be provisioned and bound.  When unset, VolumeBindingImmediate is used. This field is only honored by servers that enable the VolumeScheduling feature.",
    ),
    column(
        "AllowVolumeExpansion",
        "string",
        0,
        "allowVolumeExpansion shows whether the storage class allow volume expand.",
    ),
    AGE,
];

/// Whether claims that name no class get this one.
pub fn is_default(class: &Value) -> bool {
    let keys = [
        "storageclass.kubernetes.io/is-default-class",
        "storageclass.beta.kubernetes.io/is-default-class",
    ];
    keys.iter()
        .any(|key| class["metadata"]["annotations"][*key] == "true")
}

fn cells(class: &Value, now_ms: i64) -> Vec<Value> {
    let mark = if is_default(class) { " (default)" } else { "" };
    vec![
        json!(format!("{}{mark}", text(&class["metadata"]["name"]))),
        json!(text(&class["provisioner"])),
        json!(text(&class["reclaimPolicy"])),
        json!(text(&class["volumeBindingMode"])),
        json!(class["allowVolumeExpansion"] == true),
        age(class, now_ms),
    ]
}

fn default(class: &mut Value) {
    set_default(ensure_map(class), "reclaimPolicy", "Delete");
    set_default(ensure_map(class), "volumeBindingMode", "Immediate");
}

fn validate(class: &Value) -> Vec<FieldError> {
    let mut found = Findings::new();
    validate_provisioner(class, "provisioner", &mut found);
    if class["provisioner"] == local_volume::PROVISIONER
        && let Some(period) = class["parameters"][KEEP_PARAMETER].as_str()
        && let Err(why) = local_volume::parse_keep_ms(period)
    {
        found.invalid(format!("parameters[{KEEP_PARAMETER}]"), period, why);
    }
    if class["reclaimPolicy"] != "" {
        found.supported_if_set(
            "reclaimPolicy",
            &class["reclaimPolicy"],
            &["Delete", "Retain"],
        );
    }
    found.supported_if_set(
        "volumeBindingMode",
        &class["volumeBindingMode"],
        &["Immediate", "WaitForFirstConsumer"],
    );
    let mut terms = BTreeSet::new();
    for (at, term) in indexed(&class["allowedTopologies"], "allowedTopologies") {
        let at = format!("{at}.matchLabelExpressions");
        if !terms.insert(validate_topology(
            &term["matchLabelExpressions"],
            &at,
            &mut found,
        )) {
            found.duplicate(at, "");
        }
    }
    found.0
}

/// The driver's name in the field `key`, and the `parameters` for it.
pub(super) fn validate_provisioner(class: &Value, key: &str, found: &mut Findings) {
    found.requires_format(
        key,
        &json!(text(&class[key]).to_lowercase()),
        names::qualified_name,
    );
    let parameters = &class["parameters"];
    if entries(parameters).count() > PARAMETERS_MAX {
        return found.too_long("parameters", PARAMETERS_MAX);
    }
    if parameters.get("").is_some() {
        found.invalid("parameters", "", "field can not be empty.");
    }
    if map_bytes(parameters) > PARAMETERS_MAX_BYTES {
        found.too_long("parameters", PARAMETERS_MAX_BYTES);
    }
}

pub(super) fn map_bytes(map: &Value) -> usize {
    entries(map)
        .map(|(key, value)| key.len() + text(value).len())
        .sum()
}

/// Returns the values by key, so that terms can be compared in any order.
fn validate_topology<'a>(
    requirements: &'a Value,
    path: &str,
    found: &mut Findings,
) -> BTreeMap<&'a str, BTreeSet<&'a str>> {
    let mut by_key = BTreeMap::new();
    for (at, requirement) in indexed(requirements, path) {
        let (key, values) = (text(&requirement["key"]), items(&requirement["values"]));
        found.requires_fields(&at, requirement, &["values"]);
        found.distinct(&format!("{at}.values"), "", values.iter());
        found.has_format(
            format!("{at}.key"),
            &requirement["key"],
            names::qualified_name,
        );
        if by_key
            .insert(key, values.iter().map(text).collect())
            .is_some()
        {
            found.duplicate(format!("{at}.key"), key);
        }
    }
    by_key
}

fn validate_update(old: &Value, new: &Value) -> Vec<FieldError> {
    let mut found = Findings::new();
    for key in [
        "parameters",
        "provisioner",
        "reclaimPolicy",
        "volumeBindingMode",
    ] {
        found.declared_immutable(key, &old[key], &new[key]);
    }
    found.0
}

fn warnings(_: Option<&Value>, class: &Value) -> Vec<String> {
    let mut warnings = Vec::new();
    for (at, term) in indexed(&class["allowedTopologies"], "allowedTopologies") {
        for (at, requirement) in indexed(
            &term["matchLabelExpressions"],
            format!("{at}.matchLabelExpressions"),
        ) {
            let message = node_labels::deprecation(text(&requirement["key"]));
            warnings.extend(message.map(|message| format!("{at}.key: {message}")));
        }
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resources::sample::Sample;

    #[test]
    fn classes_are_defaulted_validated_and_printed() {
        let class = Sample::new(
            &KIND,
            "{metadata: {annotations: {storageclass.kubernetes.io/is-default-class: 'true'}}, provisioner: A.io/disk}",
        );
        assert_eq!(
            class.row(),
            "a (default)|A.io/disk|Delete|Immediate|false|5s"
        );
        class.check_creates(&[
            ("{provisioner: null, parameters: {'': a}}", &["provisioner: Required", "parameters: can not be empty"]),
            ("{reclaimPolicy: Recycle, volumeBindingMode: Late}", &["reclaimPolicy: Unsupported", "volumeBindingMode: Unsupported"]),
            ("{allowedTopologies: [{matchLabelExpressions: [{key: a}]}]}", &["allowedTopologies[0].matchLabelExpressions[0].values: Required"]),
            (
                "{allowedTopologies: [{matchLabelExpressions: [{key: a, values: [b, c]}]}, {matchLabelExpressions: [{key: a, values: [c, b]}]}]}",
                &["allowedTopologies[1].matchLabelExpressions: Duplicate"],
            ),
        ]);
        class.check_updates(&[
            ("{allowVolumeExpansion: true, mountOptions: [ro]}", &[]),
            (
                "{parameters: {a: b}, reclaimPolicy: Retain}",
                &[
                    "parameters: immutable",
                    "reclaimPolicy: null: field is immutable",
                ],
            ),
        ]);
        let old = class.with("{allowedTopologies: [{matchLabelExpressions: [{key: app.kubernetes.io/created-by, values: [a]}]}]}");
        assert_eq!(
            old.warnings(),
            ["allowedTopologies[0].matchLabelExpressions[0].key: deprecated since v1.9"]
        );
    }
}
