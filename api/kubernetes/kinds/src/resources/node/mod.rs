//! The group `node.k8s.io`.

pub mod runtimeclass;

use crate::kind::KindRow;

pub(super) static ROWS: &[&KindRow] = &[&runtimeclass::KIND];
