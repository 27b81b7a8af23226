//! The group `certificates.k8s.io`.

pub mod pod_request;
pub mod request;
#[cfg(test)]
mod tests;
pub mod trust_bundle;

use crate::kind::KindRow;

pub(super) static ROWS: &[&KindRow] = &[&request::KIND, &trust_bundle::KIND, &pod_request::KIND];
