//! The group `apiextensions.k8s.io`.

use crate::kind::KindRow;

pub(super) static ROWS: &[&KindRow] = &[];
