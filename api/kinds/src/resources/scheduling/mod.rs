//! The group `scheduling.k8s.io`.

pub mod priorityclass;

use crate::kind::KindRow;

pub(super) static ROWS: &[&KindRow] = &[&priorityclass::KIND];
