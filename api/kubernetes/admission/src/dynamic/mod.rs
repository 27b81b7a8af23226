//! Admission that API objects configure: how webhooks and policies select requests, and the evaluation of admission policies.
//!
//! All of it is pure. A [`Matcher`] is one webhook's selection, and [`Policies`] holds a cluster's compiled policies with their bindings.

mod criteria;
mod decoded;
mod expression;
mod matcher;
mod mutating;
mod params;
mod policies;
mod policy;
mod request;
#[cfg(test)]
mod tests;
mod type_checking;
mod validating;

pub use decoded::OpenSecret;
pub use matcher::Matcher;
pub use mutating::Mutator;
pub use policies::{Policies, RESOURCES};
pub use request::{Operation, Request};
pub use type_checking::checked_status;

pub const VALIDATING_POLICIES: &str = "admissionregistration.k8s.io/validatingadmissionpolicies";
pub const VALIDATING_BINDINGS: &str =
    "admissionregistration.k8s.io/validatingadmissionpolicybindings";
pub const MUTATING_POLICIES: &str = "admissionregistration.k8s.io/mutatingadmissionpolicies";
pub const MUTATING_BINDINGS: &str = "admissionregistration.k8s.io/mutatingadmissionpolicybindings";
