//! Role-based access control, as in Kubernetes: the compiled policy, the comparison of rules, and the upkeep of the default roles.

pub mod coverage;
mod policy;
pub mod reconcile;
#[cfg(test)]
mod tests;

pub use kinds::rbac::*;
pub use policy::{Policy, aggregate, role_key, role_not_found, subjects_for};
