//! Role-based access control, as in Kubernetes: the compiled policy, the comparison of rules, and the default roles.

pub mod coverage;
pub mod defaults;
mod policy;
pub mod reconcile;
#[cfg(test)]
mod tests;

pub use policy::{Policy, aggregate, role_key, role_not_found};

pub const GROUP: &str = "rbac.authorization.k8s.io";
pub const CLUSTER_ROLES: &str = "rbac.authorization.k8s.io/clusterroles";
pub const CLUSTER_ROLE_BINDINGS: &str = "rbac.authorization.k8s.io/clusterrolebindings";
pub const ROLES: &str = "rbac.authorization.k8s.io/roles";
pub const ROLE_BINDINGS: &str = "rbac.authorization.k8s.io/rolebindings";
/// As the store names them.
pub const RESOURCES: [&str; 4] = [CLUSTER_ROLES, CLUSTER_ROLE_BINDINGS, ROLES, ROLE_BINDINGS];
