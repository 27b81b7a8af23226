//! CSINode: the CSI drivers that are installed on one node.

use super::ROW;
use crate::kind::{Column, Hooks, KindRow, Nature, Subresource};
use crate::resources::checks::{Findings, IMMUTABLE};
use crate::resources::formats::indexed;
use crate::resources::status::keep_all_but_status_and_managers;
use crate::resources::strategy::keep_status;
use crate::table::{AGE, NAME, age, column, name};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use types::error::FieldError;
use types::json::{items, text};
use types::names;

const NODE_ID_MAX: usize = 256;

pub static KIND: KindRow = KindRow {
    kind: "CSINode",
    plural: "csinodes",
    singular: "csinode",
    nature: Nature::Observed,
    subresources: &[Subresource::Status],
    schema: "io.k8s.api.storage.v1.CSINode",
    columns: COLUMNS,
    unconditional_update: false,
    hooks: Hooks {
        prepare_update: |old, new, _| keep_status(old, new),
        prepare_status: |old, new, _| keep_all_but_status_and_managers(old, new),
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
        "Drivers",
        "integer",
        0,
        "Drivers indicates the number of CSI drivers registered on the node",
    ),
    AGE,
];

fn cells(node: &Value, now_ms: i64) -> Vec<Value> {
    vec![
        name(node),
        json!(items(&node["spec"]["drivers"]).len()),
        age(node, now_ms),
    ]
}

fn validate(node: &Value) -> Vec<FieldError> {
    let (drivers, mut found) = (&node["spec"]["drivers"], Findings::new());
    for (at, driver) in indexed(drivers, "spec.drivers") {
        found.driver_name(format!("{at}.name"), &driver["name"]);
        found.requires_format(format!("{at}.nodeID"), &driver["nodeID"], |id| {
            Vec::from_iter(
                (id.len() > NODE_ID_MAX)
                    .then(|| format!("must be {NODE_ID_MAX} characters or less")),
            )
        });
        found.not_negative(
            format!("{at}.allocatable.count"),
            &driver["allocatable"]["count"],
        );
        let mut keys = BTreeSet::new();
        for key in items(&driver["topologyKeys"]) {
            found.requires_format(&at, key, names::qualified_name);
            if !keys.insert(text(key)) {
                found.duplicate(&at, text(key));
            }
        }
    }
    found.distinct(
        "spec.drivers",
        ".name",
        items(drivers).iter().map(|driver| &driver["name"]),
    );
    found.0
}

/// Drivers may come and go. Of one that stays, only `allocatable` may change.
fn validate_update(old: &Value, new: &Value) -> Vec<FieldError> {
    let old: BTreeMap<_, _> = items(&old["spec"]["drivers"])
        .iter()
        .map(|driver| (text(&driver["name"]), driver))
        .collect();
    let is_changed = |new: &&Value| {
        let old = old.get(text(&new["name"]));
        old.is_some_and(|old| {
            old["nodeID"] != new["nodeID"]
                || items(&old["topologyKeys"]) != items(&new["topologyKeys"])
        })
    };
    let changed = items(&new["spec"]["drivers"]).iter().filter(is_changed);
    changed
        .map(|driver| FieldError::invalid("spec.drivers", driver.clone(), IMMUTABLE))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resources::recorded::{context, decoded};
    use crate::resources::sample::Sample;
    use crate::resources::strategy;

    #[test]
    fn a_status_update_changes_nothing_else() {
        let kind = KIND.to_kind();
        let stored = json!({"metadata": {"name": "a"}, "spec": {"drivers": [{"name": "a.io", "nodeID": "i"}]}});
        let sent = json!({"metadata": {"name": "a", "labels": {"b": "c"}}, "status": {"storageHealth": [{"name": "a.io"}]}});
        let (stored, mut sent) = (decoded(&kind, stored), decoded(&kind, sent));

        let warnings = strategy::update_status(&kind, &stored, &mut sent, &context()).unwrap();

        assert_eq!(sent, stored);
        assert_eq!(
            warnings,
            ["status.storageHealth: not supported; the field is dropped"]
        );
    }

    #[test]
    fn nodes_are_validated_and_printed() {
        let node = Sample::new(&KIND, "{spec: {drivers: [{name: a.io, nodeID: i}]}}");
        assert_eq!(node.row(), "a|1|5s");
        node.check_creates(&[
            ("{spec: {drivers: [{}]}}", &["spec.drivers[0].name: Required", "spec.drivers[0].nodeID: Required"]),
            (
                "{spec: {drivers: [{name: a, nodeID: i, topologyKeys: [k, k]}, {name: a, nodeID: i, allocatable: {count: -1}}]}}",
                &["spec.drivers[0]: Duplicate", "spec.drivers[1].allocatable.count: equal to 0", "spec.drivers[1].name: Duplicate"],
            ),
        ]);
        node.check_updates(&[
            ("{spec: {drivers: [{name: b.io, nodeID: j}, {name: a.io, nodeID: i, allocatable: {count: 3}}]}}", &[]),
            ("{spec: {drivers: [{name: a.io, nodeID: j}]}}", &["spec.drivers: immutable"]),
        ]);
    }
}
