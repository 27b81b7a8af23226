//! The group `rbac.authorization.k8s.io`.

pub mod binding;
pub mod role;

use crate::kind::{KindRow, NameRule};

const GROUP: &str = "rbac.authorization.k8s.io";

/// What the four kinds have in common.
const ROW: KindRow = KindRow {
    group: GROUP,
    name_rule: NameRule::PathSegment,
    put_creates: true,
    ..KindRow::DEFAULT
};

pub(super) static ROWS: &[&KindRow] = &[
    &binding::CLUSTER_KIND,
    &role::CLUSTER_KIND,
    &binding::KIND,
    &role::KIND,
];
