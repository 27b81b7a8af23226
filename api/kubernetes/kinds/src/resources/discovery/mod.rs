//! `discovery.k8s.io`: where services' pods are. (What the API itself has is told by `crate::discovery`.)

pub mod endpointslice;

use crate::kind::KindRow;

pub(super) static ROWS: &[&KindRow] = &[&endpointslice::KIND];
