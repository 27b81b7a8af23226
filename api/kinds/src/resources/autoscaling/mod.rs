//! The group `autoscaling`.

use crate::kind::KindRow;

pub(super) static ROWS: &[&KindRow] = &[];
