//! The group `flowcontrol.apiserver.k8s.io`.

use crate::kind::KindRow;

pub(super) static ROWS: &[&KindRow] = &[];
