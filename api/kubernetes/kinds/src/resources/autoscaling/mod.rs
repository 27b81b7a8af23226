//! The group `autoscaling`.

pub mod hpa;

use crate::kind::KindRow;

pub(super) static ROWS: &[&KindRow] = &[&hpa::KIND];
