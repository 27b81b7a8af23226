//! Admission: the built-in plugins, one per file, and the chain that runs them.
//!
//! A plugin is a pure function of the request and the cluster's objects. It may add expectations and changes to the proposal, which
//! keeps its decision exact under concurrent writes. To add one, implement [`Plugin`] and list it in [`Chain::configured`].

mod claim_resize;
mod claim_status_access;
mod controller_selector;
mod custom_definition;
mod default_class;
mod default_toleration_seconds;
mod device_admin_access;
mod limit_ranger;
mod namespace_lifecycle;
mod node_binds;
pub mod node_port_range;
pub mod node_restriction;
mod param_access;
pub mod pod_references;
mod pod_resize;
mod pod_security;
mod pod_size;
mod pod_topology_labels;
mod policy_version;
mod priority;
mod rbac_escalation;
mod resource_quota;
mod restored_devices;
mod runtime_class;
mod scheduler_configuration;
mod service_account;
mod signer_rights;
mod signing_requests;
mod storage_protection;
mod unfinished_upgrade;

pub use namespace_lifecycle::IMMORTAL_NAMESPACES;
pub use pod_security::PodSecurityConfig;
pub use policy_version::key as policy_version_key;
pub use resource_quota::recounted_quota;

use crate::{Attributes, Overlay, Plugin, dynamic};
use kinds::kind::Checked;
use std::sync::Arc;

/// The plugins, in the order in which each phase runs them. The default has none.
#[derive(Clone, Default)]
pub struct Chain(Vec<Arc<dyn Plugin>>);

impl Chain {
    /// `toleration_s`: how long a pod stays on a node that is not ready or unreachable, unless it says otherwise.
    pub fn builtin(toleration_s: i64) -> Self {
        Self::configured(toleration_s, PodSecurityConfig::default())
    }

    /// The built-in plugins, with Pod Security's defaults and exemptions.
    pub fn configured(toleration_s: i64, pod_security: PodSecurityConfig) -> Self {
        Self(vec![
            Arc::new(namespace_lifecycle::NamespaceLifecycle),
            Arc::new(rbac_escalation::RbacEscalation),
            Arc::new(pod_size::PodSize),
            Arc::new(limit_ranger::LimitRanger),
            Arc::new(default_toleration_seconds::DefaultTolerationSeconds(
                toleration_s,
            )),
            Arc::new(priority::Priority),
            Arc::new(service_account::ServiceAccount),
            Arc::new(node_restriction::NodeRestriction),
            Arc::new(pod_security::PodSecurity(pod_security)),
            Arc::new(default_class::STORAGE),
            Arc::new(storage_protection::StorageProtection),
            Arc::new(claim_resize::ClaimResize),
            Arc::new(runtime_class::RuntimeClass),
            Arc::new(default_class::INGRESS),
            Arc::new(signing_requests::SigningRequests),
            Arc::new(signer_rights::SignerRights),
            Arc::new(unfinished_upgrade::UnfinishedUpgrade),
            Arc::new(device_admin_access::DeviceAdminAccess),
            Arc::new(restored_devices::RestoredDevices),
            Arc::new(claim_status_access::ClaimStatusAccess),
            Arc::new(param_access::ParamAccess),
            Arc::new(pod_topology_labels::PodTopologyLabels),
            Arc::new(controller_selector::ControllerSelector),
            Arc::new(pod_resize::PodResize),
            Arc::new(scheduler_configuration::SchedulerConfiguration),
            Arc::new(node_port_range::NodePortRangeSetting),
            Arc::new(node_binds::NodeBinds),
            Arc::new(custom_definition::CustomDefinition),
            Arc::new(policy_version::PolicyVersion),
            Arc::new(resource_quota::ResourceQuota),
        ])
    }

    /// The chain with one more plugin at its end.
    #[must_use]
    pub fn with(mut self, plugin: Arc<dyn Plugin>) -> Self {
        self.0.push(plugin);
        self
    }

    /// For a request whose body is not stored, such as an eviction.
    pub fn validate_unstored(&self, request: &dynamic::Request, cluster: &Overlay) -> Checked<()> {
        let mut plugins = self.0.iter();
        plugins.try_for_each(|plugin| plugin.validate_unstored(request, cluster))
    }

    /// The plugins that handle this request.
    pub fn matching<'a>(&'a self, request: &'a Attributes) -> impl Iterator<Item = &'a dyn Plugin> {
        let plugins = self.0.iter().map(AsRef::as_ref);
        plugins.filter(move |plugin| plugin.handles(request))
    }
}
