//! The system namespaces.

/// Namespaces that every cluster has (kubernetes.io/docs/concepts/overview/working-with-objects/namespaces).
pub const NAMESPACES: [&str; 4] = ["default", "kube-system", "kube-public", "kube-node-lease"];
