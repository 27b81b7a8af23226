//! The group `flowcontrol.apiserver.k8s.io`: the configuration of API Priority and Fairness (KEP-1040).

pub mod defaults;
pub mod flowschema;
pub mod prioritylevel;
mod status;
#[cfg(test)]
mod tests;

use crate::kind::KindRow;

pub(super) static ROWS: &[&KindRow] = &[&flowschema::KIND, &prioritylevel::KIND];
