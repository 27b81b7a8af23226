//! The group `policy`.

pub mod eviction;
pub mod poddisruptionbudget;

use crate::kind::KindRow;

pub(super) static ROWS: &[&KindRow] = &[&poddisruptionbudget::KIND];
