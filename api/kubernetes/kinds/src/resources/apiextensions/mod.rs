//! The group `apiextensions.k8s.io`.

pub mod definition;
pub(crate) mod embedded;
mod names;

use crate::kind::KindRow;

pub(super) static ROWS: &[&KindRow] = &[&definition::KIND];
