//! The built-in kinds: one row for each, in its group's folder. [`crate::catalog::Catalog::builtin`] is made from them.
//!
//! To add one, write a file with `pub static KIND: KindRow = KindRow { …, ..KindRow::DEFAULT }`, its columns and its hooks, and add a line
//! to its group's `ROWS`.

pub mod admissionregistration;
pub mod apiextensions;
pub mod apiregistration;
pub mod apps;
pub mod autoscaling;
pub mod batch;
#[cfg(test)]
pub mod cases;
pub mod certificates;
pub mod checks;
pub mod client_config;
pub mod client_rules;
pub mod conditions;
pub mod coordination;
pub mod core;
pub mod disabled_fields;
pub mod discovery;
pub mod events;
pub mod flowcontrol;
pub mod formats;
pub mod level_gate;
pub mod metadata;
pub mod networking;
pub mod node;
mod paths;
pub mod policy;
pub mod rbac;
#[cfg(test)]
pub mod recorded;
pub mod resource;
pub mod reviews;
#[cfg(test)]
pub mod sample;
pub mod scale;
pub mod scheduling;
pub mod selector;
#[cfg(test)]
mod selector_tests;
pub mod status;
pub mod storage;
pub mod storagemigration;
pub mod strategy;

use crate::kind::KindRow;

/// Every kind that is stored. `core/v1` first, then by group, in the order of `kubectl api-resources`.
pub(crate) fn rows() -> impl Iterator<Item = &'static KindRow> {
    let groups = [
        core::ROWS,
        admissionregistration::ROWS,
        apiextensions::ROWS,
        apiregistration::ROWS,
        apps::ROWS,
        autoscaling::ROWS,
        batch::ROWS,
        certificates::ROWS,
        coordination::ROWS,
        discovery::ROWS,
        events::ROWS,
        flowcontrol::ROWS,
        networking::ROWS,
        node::ROWS,
        policy::ROWS,
        rbac::ROWS,
        resource::ROWS,
        scheduling::ROWS,
        storage::ROWS,
        storagemigration::ROWS,
    ];
    groups.into_iter().flatten().copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_row_prints_as_many_cells_as_it_has_columns() {
        for kind in rows() {
            let object = serde_json::json!({"metadata": {"name": "a"}});
            assert_eq!(
                (kind.hooks.cells)(&object, 0).len(),
                kind.columns.len(),
                "{}",
                kind.kind
            );
        }
    }
}
