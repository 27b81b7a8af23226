//! The group `admissionregistration.k8s.io`. Its objects are validated here, and `admission::dynamic` acts on them.

pub mod binding;
mod matching;
pub mod policy;
#[cfg(test)]
mod tests;
pub mod webhook;

use crate::kind::KindRow;

pub(super) static ROWS: &[&KindRow] = &[
    &policy::MUTATING,
    &binding::MUTATING,
    &webhook::MUTATING,
    &policy::VALIDATING,
    &binding::VALIDATING,
    &webhook::VALIDATING,
];
