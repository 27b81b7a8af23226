//! The group `scheduling.k8s.io`, and the definition of the scheduler's configuration.

pub mod configuration;
pub mod priorityclass;

use crate::kind::KindRow;

pub(super) static ROWS: &[&KindRow] = &[&priorityclass::KIND];
