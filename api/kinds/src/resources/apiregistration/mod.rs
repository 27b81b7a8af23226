//! The group `apiregistration.k8s.io`.

pub mod apiservice;

use crate::kind::KindRow;

pub(super) static ROWS: &[&KindRow] = &[&apiservice::KIND];
