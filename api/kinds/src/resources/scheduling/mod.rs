//! The group `scheduling.k8s.io`.

use crate::kind::KindRow;

pub(super) static ROWS: &[&KindRow] = &[];
