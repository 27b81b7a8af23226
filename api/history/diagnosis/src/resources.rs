//! The names of the resources that the rules know.

use kinds::catalog::Catalog;
use kinds::kind::Subresource;

pub use types::pod::references::{CLAIMS, CONFIG_MAPS, SECRETS, SERVICE_ACCOUNTS};
pub use types::references::{PODS, SERVICES, STORAGE_CLASSES, VOLUMES};

pub const NODES: &str = "nodes";
pub const NAMESPACES: &str = "namespaces";
/// They stand for the health of the Service of the same name.
pub const ENDPOINTS: &str = "endpoints";
pub const DEPLOYMENTS: &str = "apps/deployments";
pub const REPLICA_SETS: &str = "apps/replicasets";
pub const DAEMON_SETS: &str = "apps/daemonsets";
pub const STATEFUL_SETS: &str = "apps/statefulsets";
pub const JOBS: &str = "batch/jobs";
pub const CRON_JOBS: &str = "batch/cronjobs";
pub const AUTOSCALERS: &str = "autoscaling/horizontalpodautoscalers";
pub const BUDGETS: &str = "policy/poddisruptionbudgets";
pub const INGRESSES: &str = "networking.k8s.io/ingresses";
pub const NETWORK_POLICIES: &str = "networking.k8s.io/networkpolicies";
pub const API_SERVICES: &str = "apiregistration.k8s.io/apiservices";
pub const ROLE_BINDINGS: &str = "rbac.authorization.k8s.io/rolebindings";
pub const CLUSTER_ROLE_BINDINGS: &str = "rbac.authorization.k8s.io/clusterrolebindings";
pub const MUTATING_WEBHOOKS: &str = "admissionregistration.k8s.io/mutatingwebhookconfigurations";
pub const VALIDATING_WEBHOOKS: &str =
    "admissionregistration.k8s.io/validatingwebhookconfigurations";
pub const WEBHOOKS: [&str; 2] = [MUTATING_WEBHOOKS, VALIDATING_WEBHOOKS];
pub const WORKLOADS: [&str; 7] = [
    DAEMON_SETS,
    DEPLOYMENTS,
    REPLICA_SETS,
    STATEFUL_SETS,
    CRON_JOBS,
    JOBS,
    "replicationcontrollers",
];

/// A workload or a pod.
pub fn has_pod_spec(resource: &str) -> bool {
    resource == PODS || WORKLOADS.contains(&resource)
}

pub fn cluster_dns() -> eventstore::Key {
    eventstore::Key::new(SERVICES, "kube-system", "kube-dns")
}

/// Whether an object's generation counts only changes of its spec. Without a status subresource each report raises it too, so
/// `observedGeneration` can never catch up.
pub fn has_spec_generation(catalog: &Catalog, resource: &str) -> bool {
    let kind = catalog.by_resource(resource);
    kind.is_none_or(|it| !it.is_custom() || it.has(Subresource::Status))
}
