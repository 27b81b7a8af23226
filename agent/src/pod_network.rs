//! What a pod's worker needs from the node's network: whether a sandbox can start, its resolver configuration, and the Services'
//! environment variables.

use std::sync::Arc;

use k8s_cri::v1 as cri;

use crate::pod::Pod;

#[derive(Debug, Clone, Default)]
pub struct PodNetwork {
    host_resolv_conf: Arc<str>,
}

impl PodNetwork {
    pub fn new(host_resolv_conf: &str) -> Self {
        Self {
            host_resolv_conf: host_resolv_conf.into(),
        }
    }

    pub fn cluster_domain(&self) -> &str {
        "cluster.local"
    }

    /// `Err` says what the pod's sandbox and containers must wait for.
    pub fn ready(&self, _pod: &Pod) -> Result<(), String> {
        Ok(())
    }

    /// The pod's `/etc/resolv.conf`, by its `dnsPolicy` and `dnsConfig`.
    pub fn dns_config(&self, pod: &Pod) -> cri::DnsConfig {
        crate::runtime::configs::dns(pod, &self.host_resolv_conf)
    }

    /// `KUBERNETES_SERVICE_HOST` and the like. A container's own variables override them, and may refer to them.
    pub fn service_env(&self, _pod: &Pod) -> Vec<(String, String)> {
        Vec::new()
    }
}
