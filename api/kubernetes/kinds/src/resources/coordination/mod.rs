//! `coordination.k8s.io`

pub mod lease;

use crate::kind::KindRow;

pub(super) static ROWS: &[&KindRow] = &[&lease::KIND];
