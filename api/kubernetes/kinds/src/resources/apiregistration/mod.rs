//! The group `apiregistration.k8s.io`.

pub mod apiservice;
pub mod local;

use crate::kind::KindRow;

pub(super) static ROWS: &[&KindRow] = &[&apiservice::KIND];
