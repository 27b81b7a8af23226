//! The group `policy`.

use crate::kind::KindRow;

pub(super) static ROWS: &[&KindRow] = &[];
