//! The group `resource.k8s.io`.

pub mod claim;
pub mod deviceclass;
pub(super) mod fields;
pub mod slice;
pub mod taint_rule;

use crate::kind::KindRow;
use crate::table::NAME_AND_AGE;

/// What the kinds of the group have in common.
const ROW: KindRow = KindRow {
    group: "resource.k8s.io",
    columns: NAME_AND_AGE,
    returns_deleted: true,
    ..KindRow::DEFAULT
};

pub(super) static ROWS: &[&KindRow] = &[
    &deviceclass::KIND,
    &taint_rule::KIND,
    &claim::KIND,
    &claim::TEMPLATE_KIND,
    &slice::KIND,
];
