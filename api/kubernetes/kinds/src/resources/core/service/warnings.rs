//! The warnings for a Service's ignored and deprecated fields, and for addresses that are not in canonical form.

use super::{HEADLESS, TOPOLOGY_HINTS, TOPOLOGY_MODE};
use crate::resources::formats::indexed;
use crate::resources::networking::addresses::{cidr_warning, ip_warning};
use serde_json::Value;
use types::json::{items, text};

pub fn of_service(_: Option<&Value>, service: &Value) -> Vec<String> {
    let spec = &service["spec"];
    let is_headless = spec["type"] == "ClusterIP" && spec["clusterIP"] == HEADLESS;
    let is_external_name = spec["type"] == "ExternalName";
    let has_external_ips = !items(&spec["externalIPs"]).is_empty();
    let balancer_ip = text(&spec["loadBalancerIP"]);
    let of_addresses = |key: &str| {
        let addresses = indexed(&spec[key], format!("spec.{key}"));
        addresses.filter_map(|(path, address)| ip_warning(&path, text(address)))
    };

    let mut warnings = Vec::new();
    if service["metadata"]["annotations"][TOPOLOGY_HINTS].is_string() {
        warnings.push(format!(
            "annotation {TOPOLOGY_HINTS} is deprecated, please use {TOPOLOGY_MODE} instead"
        ));
    }
    warnings.extend(of_addresses("clusterIPs"));
    for (field, is_set) in [
        ("loadBalancerIP", !balancer_ip.is_empty()),
        ("externalIPs", has_external_ips),
        ("SessionAffinity", spec["sessionAffinity"] == "ClientIP"),
    ] {
        if is_headless && is_set {
            warnings.push(format!("spec.{field} is ignored for headless services"));
        }
    }

    warnings.extend(of_addresses("externalIPs"));
    if has_external_ips && !is_headless && !is_external_name {
        warnings.push(
            "spec.externalIPs is deprecated and may no longer be implemented in some clusters"
                .to_owned(),
        );
    }
    warnings.extend(ip_warning("spec.loadBalancerIP", balancer_ip));
    let ranges = &spec["loadBalancerSourceRanges"];
    for (path, range) in indexed(ranges, "spec.loadBalancerSourceRanges") {
        warnings.extend(cidr_warning(&path, text(range)));
    }

    let others = [
        (
            is_external_name && has_external_ips,
            r#"spec.externalIPs is ignored when spec.type is "ExternalName""#,
        ),
        (
            !is_external_name && !text(&spec["externalName"]).is_empty(),
            r#"spec.externalName is ignored when spec.type is not "ExternalName""#,
        ),
        (
            spec["trafficDistribution"] == "PreferClose",
            r#"spec.trafficDistribution: "PreferClose" is deprecated; use "PreferSameZone""#,
        ),
    ];
    let others = others.into_iter().filter(|(applies, _)| *applies);
    warnings.extend(others.map(|(_, warning)| warning.to_owned()));
    warnings
}

pub fn of_status(service: &Value) -> Vec<String> {
    let ingress = &service["status"]["loadBalancer"]["ingress"];
    indexed(ingress, "status.loadBalancer.ingress")
        .filter_map(|(path, entry)| ip_warning(&path, text(&entry["ip"])))
        .collect()
}
