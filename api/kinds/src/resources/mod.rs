//! The built-in kinds: one row for each, in its group's folder. [`crate::catalog::Catalog::builtin`] is made from them.
//!
//! To add one, write a file with `pub static KIND: KindRow = KindRow { …, ..KindRow::DEFAULT }`, its columns and its hooks, and add a line
//! to `ROWS`.

pub mod apps;
pub mod checks;
pub mod coordination;
pub mod core;
pub mod discovery;
pub mod metadata;
#[cfg(test)]
pub mod recorded;
pub mod reviews;
pub mod selector;
pub mod strategy;

use crate::kind::KindRow;

/// Every kind that is stored. `core/v1` first, then by group, in the order of `kubectl api-resources`.
pub(crate) static ROWS: &[&KindRow] = &[
    &core::configmap::KIND,
    &core::event::KIND,
    &core::namespace::KIND,
    &core::node::KIND,
    &core::pod::KIND,
    &core::secret::KIND,
    &core::serviceaccount::KIND,
    &core::service::KIND,
    &apps::deployment::KIND,
    &apps::replicaset::KIND,
    &coordination::lease::KIND,
    &discovery::endpointslice::KIND,
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_row_prints_as_many_cells_as_it_has_columns() {
        for kind in ROWS {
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
