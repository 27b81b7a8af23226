//! The agent's settings for `/configz`, under the names of the kubelet's configuration file.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

use super::AgentConfig;
use crate::resources::thresholds::{Amount, Signal};

/// A selection of the settings that the kubelet has too. It names no credential.
pub(super) fn render(config: &AgentConfig) -> Value {
    let (network, resources) = (&config.network, &config.resources);
    let mut settings = json!({
        "kind": "KubeletConfiguration",
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "maxPods": config.pods,
        "clusterDomain": network.cluster_domain,
        "clusterDNS": Some(&network.cluster_dns).filter(|servers| !servers.is_empty()),
        "resolvConf": network.resolv_conf.as_ref().map(|path| path.to_string_lossy()),
        "providerID": config.cloud.provider_id,
        "containerLogMaxSize": config.logs.max_file_bytes.to_string(),
        "containerLogMaxFiles": config.logs.max_files,
        "podPidsLimit": resources.pod_max_pids,
        "evictionHard": thresholds(&resources.eviction.hard),
        "evictionSoft": thresholds(&resources.eviction.soft),
        "imageGCHighThresholdPercent": resources.image_gc.high_percent,
        "imageGCLowThresholdPercent": resources.image_gc.low_percent,
    });
    types::json::drop_nulls(&mut settings);
    json!({"kubeletconfig": settings})
}

fn thresholds(amounts: &BTreeMap<Signal, Amount>) -> Map<String, Value> {
    let entry = |(signal, amount): (&Signal, &Amount)| {
        let amount = match *amount {
            Amount::Absolute(count) => count.to_string(),
            Amount::Millionths(share) => format!("{}%", share as f64 / 1e4),
        };
        (signal.to_string(), Value::String(amount))
    };
    amounts.iter().map(entry).collect()
}
