//! The group `batch`.

pub mod cronjob;
pub mod job;

use crate::kind::KindRow;

pub(super) static ROWS: &[&KindRow] = &[&cronjob::KIND, &job::KIND];
