//! The group `storage.k8s.io`.

pub mod csidriver;
pub mod csinode;
pub mod csistoragecapacity;
pub mod storageclass;
pub mod volumeattachment;
pub mod volumeattributesclass;

use crate::kind::KindRow;

/// What most kinds of the group have in common.
const ROW: KindRow = KindRow {
    group: "storage.k8s.io",
    namespaced: false,
    returns_deleted: true,
    ..KindRow::DEFAULT
};

pub(super) static ROWS: &[&KindRow] = &[
    &csidriver::KIND,
    &csinode::KIND,
    &csistoragecapacity::KIND,
    &storageclass::KIND,
    &volumeattachment::KIND,
    &volumeattributesclass::KIND,
];
