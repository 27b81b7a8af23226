//! `apps`: what keeps pods running.

pub mod controllerrevision;
pub mod daemonset;
pub mod deployment;
pub mod replicaset;
pub mod scale;
pub mod statefulset;

use crate::kind::KindRow;

pub(super) static ROWS: &[&KindRow] = &[
    &controllerrevision::KIND,
    &daemonset::KIND,
    &deployment::KIND,
    &replicaset::KIND,
    &statefulset::KIND,
];
