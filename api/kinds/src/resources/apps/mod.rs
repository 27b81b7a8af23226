//! `apps`: what keeps pods running.

pub mod deployment;
pub mod replicaset;
pub mod scale;

use crate::kind::KindRow;

pub(super) static ROWS: &[&KindRow] = &[&deployment::KIND, &replicaset::KIND];
