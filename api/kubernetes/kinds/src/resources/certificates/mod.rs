//! The group `certificates.k8s.io`.

pub mod request;

use crate::kind::KindRow;

pub(super) static ROWS: &[&KindRow] = &[&request::KIND];
