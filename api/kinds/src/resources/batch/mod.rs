//! The group `batch`.

use crate::kind::KindRow;

pub(super) static ROWS: &[&KindRow] = &[];
