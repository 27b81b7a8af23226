//! The agent's settings for `/configz`, under the names of the kubelet's configuration file.

use serde_json::{Value, json};

use super::AgentConfig;

/// Only settings that the kubelet has too. It names no credential.
pub(super) fn render(config: &AgentConfig) -> Value {
    let network = &config.network;
    let mut settings = json!({
        "kind": "KubeletConfiguration",
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "maxPods": config.pods,
        "clusterDomain": network.cluster_domain,
        "clusterDNS": Some(&network.cluster_dns).filter(|servers| !servers.is_empty()),
        "resolvConf": network.resolv_conf.as_ref().map(|path| path.to_string_lossy()),
        "providerID": config.cloud.provider_id,
    });
    types::json::drop_nulls(&mut settings);
    json!({"kubeletconfig": settings})
}
