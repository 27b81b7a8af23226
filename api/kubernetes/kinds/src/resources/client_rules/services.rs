//! The rules for Services that stored ones may break. The others are in the kind's own validation.

use crate::resources::checks::{Findings, range};
use crate::resources::core::endpoints::validate_reachable;
use crate::resources::core::service::{TOPOLOGY_HINTS, TOPOLOGY_MODE, has_manual_endpoints};
use crate::resources::formats::indexed;
use crate::resources::networking::addresses;
use serde_json::Value;
use std::net::IpAddr;
use types::json::{items, text};
use types::names;

const SOURCE_RANGES: &str = "service.beta.kubernetes.io/load-balancer-source-ranges";

pub(super) fn validate(service: &Value, found: &mut Findings) {
    let (annotations, spec) = (&service["metadata"]["annotations"], &service["spec"]);
    topology(annotations, found);
    external_name(spec, found);
    families(spec, found);
    external_ips(spec, found);
    node_ports(spec, found);
    source_ranges(annotations, spec, found);

    if spec["type"] == "LoadBalancer" {
        let class = &spec["loadBalancerClass"];
        found.format_if_set("spec.loadBalancerClass", class, names::qualified_name);
    }
}

fn topology(annotations: &Value, found: &mut Findings) {
    if let Some(hints) = annotations[TOPOLOGY_HINTS].as_str()
        && let Some(mode) = annotations[TOPOLOGY_MODE].as_str()
        && hints != mode
    {
        found.invalid(
            format!("metadata.annotations[{TOPOLOGY_MODE}]"),
            mode,
            format!("must match annotations[{TOPOLOGY_HINTS}] when both are specified"),
        );
    }
}

/// It may end in one dot only.
fn external_name(spec: &Value, found: &mut Findings) {
    if spec["type"] == "ExternalName"
        && let Some(name) = text(&spec["externalName"]).strip_suffix('.')
        && name.ends_with('.')
    {
        found.all("spec.externalName", name, names::subdomain(name));
    }
}

fn families(spec: &Value, found: &mut Findings) {
    let is_ipv6 = |address: &Value| Some(text(address).parse::<IpAddr>().ok()?.is_ipv6());
    if let [first, second] = items(&spec["clusterIPs"])
        && is_ipv6(first).is_some_and(|family| is_ipv6(second) == Some(family))
    {
        let why = "may specify no more than one IP for each IP family";
        return found.invalid("spec.clusterIPs", spec["clusterIPs"].clone(), why);
    }

    let is_single_by_default = spec["type"] != "ExternalName" && !has_manual_endpoints(spec);
    if !spec["ipFamilyPolicy"].is_null() || !is_single_by_default {
        return;
    }
    for (key, several) in [("clusterIPs", "cluster IPs"), ("ipFamilies", "IP families")] {
        if items(&spec[key]).len() == 2 {
            found.invalid(
                "spec.ipFamilyPolicy",
                "SingleStack",
                format!("must be 'RequireDualStack' or 'PreferDualStack' when multiple {several} are specified"),
            );
        }
    }
}

fn external_ips(spec: &Value, found: &mut Findings) {
    for (path, given) in indexed(&spec["externalIPs"], "spec.externalIPs") {
        match text(given).parse::<IpAddr>() {
            Ok(ip) if ip.to_canonical() != ip => found.has_format(path, given, addresses::ip),
            Ok(ip) if !ip.is_unspecified() && !ip.is_loopback() => {
                validate_reachable(ip, text(given), &path, found)
            }
            // The kind's own validation refuses these.
            _ => {}
        }
    }
}

/// Allocation would take a number that is no port for an absent one.
fn node_ports(spec: &Value, found: &mut Findings) {
    let is_no_port = |number: &Value| number.as_i64().is_some_and(|it| u16::try_from(it).is_err());
    let health_check = &spec["healthCheckNodePort"];
    let mut is_shared = false;
    for (path, port) in indexed(&spec["ports"], "spec.ports") {
        let number = &port["nodePort"];
        is_shared |= number.is_number() && number == health_check;
        if is_no_port(number) && matches!(text(&spec["type"]), "NodePort" | "LoadBalancer") {
            let why = "provided port is not in the valid range";
            found.invalid(format!("{path}.nodePort"), number.clone(), why);
        }
    }

    let path = "spec.healthCheckNodePort";
    if is_no_port(health_check) {
        found.invalid(path, health_check.clone(), range(1, 65535));
    } else if is_shared {
        let why = "provided port is already allocated";
        found.invalid(path, health_check.clone(), why);
    }
}

/// The annotation counts only if the field is empty.
fn source_ranges(annotations: &Value, spec: &Value, found: &mut Findings) {
    let ranges = &spec["loadBalancerSourceRanges"];
    for (path, given) in indexed(ranges, "spec.LoadBalancerSourceRanges") {
        let cidr = text(given).trim();
        // The kind's own validation refuses the others.
        if names::cidr(cidr).is_empty() {
            found.all(&path, cidr, addresses::cidr(cidr));
        }
    }

    let annotation = annotations[SOURCE_RANGES].as_str();
    let Some(list) = annotation.filter(|_| items(ranges).is_empty()) else {
        return;
    };
    let path = format!("metadata.annotations[{SOURCE_RANGES}]");
    if spec["type"] != "LoadBalancer" {
        found.forbidden(&*path, "may only be used when `type` is 'LoadBalancer'");
    }
    if !list.trim().is_empty() {
        for cidr in list.split(',').map(str::trim) {
            found.all(&path, cidr, addresses::cidr(cidr));
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::kind::Context;
    use crate::resources::core::service::KIND;
    use crate::resources::recorded::{context, decoded};
    use crate::resources::sample::compare;
    use crate::resources::{client_rules, strategy};
    use crate::testing::patched;
    use serde_json::json;

    #[test]
    #[rustfmt::skip]
    fn a_client_cannot_add_these_faults_but_a_stored_service_may_keep_them() {
        let (mode, ranges) = (super::TOPOLOGY_MODE, super::SOURCE_RANGES);
        let annotated = |annotations: &str, spec: &str| format!("{{metadata: {{annotations: {{{annotations}}}}}, spec: {{{spec}}}}}");
        let spec = |fields: &str| format!("{{spec: {{{fields}}}}}");
        let balancer = |fields: &str| spec(&format!("type: LoadBalancer, {fields}"));
        let rows: [(String, &[&str]); 22] = [
            (spec("externalIPs: [192.0.2.7, '2001:db8::7']"), &[]),
            (spec("externalIPs: [169.254.7.7]"), &["spec.externalIPs[0]: link-local range"]),
            (spec("externalIPs: [192.0.2.7, 'ff02::1']"), &["spec.externalIPs[1]: link-local multicast range"]),
            (spec("externalIPs: ['::ffff:192.0.2.7']"), &["spec.externalIPs[0]: IPv4-mapped"]),
            (spec("type: ExternalName, externalName: a.example."), &[]),
            (spec("type: ExternalName, externalName: a.example.."), &["spec.externalName: subdomain"]),
            (spec("clusterIP: 10.96.0.7, clusterIPs: [10.96.0.7, 10.96.0.8]"), &["spec.clusterIPs: one IP for each IP family"]),
            (spec("clusterIP: 10.96.0.7, clusterIPs: [10.96.0.7, 'fd00::7']"), &["spec.ipFamilyPolicy: multiple cluster IPs"]),
            (spec("ipFamilies: [IPv4, IPv6]"), &["spec.ipFamilyPolicy: multiple IP families"]),
            (spec("ipFamilies: [IPv4, IPv6], ipFamilyPolicy: PreferDualStack"), &[]),
            (spec("ipFamilies: [IPv4, IPv6], clusterIP: None"), &[]),
            (spec("type: NodePort, ports: [{port: 80, nodePort: 70000}]"), &["spec.ports[0].nodePort: not in the valid range"]),
            (balancer("externalTrafficPolicy: Local, healthCheckNodePort: -1"), &["spec.healthCheckNodePort: between 1 and 65535"]),
            (balancer("externalTrafficPolicy: Local, healthCheckNodePort: 30001, ports: [{port: 80, nodePort: 30001}]"), &["spec.healthCheckNodePort: already allocated"]),
            (balancer("loadBalancerClass: example.com/own, loadBalancerSourceRanges: [' 10.0.0.0/8 ']"), &[]),
            (balancer("loadBalancerClass: 'a b'"), &["spec.loadBalancerClass: name part"]),
            (balancer("loadBalancerSourceRanges: [10.0.0.1/8]"), &["spec.LoadBalancerSourceRanges[0]: bits set beyond"]),
            (annotated(&format!("{ranges}: '10.0.0.0/8, fd00::/8'"), "type: LoadBalancer"), &[]),
            (annotated(&format!("{ranges}: '10.0.0.0/8,all'"), "type: LoadBalancer"), &["metadata.annotations[service.beta.kubernetes.io/load-balancer-source-ranges]: valid CIDR"]),
            (annotated(&format!("{ranges}: ''"), "type: NodePort"), &["metadata.annotations[service.beta.kubernetes.io/load-balancer-source-ranges]: may only be used"]),
            (annotated(&format!("{mode}: Auto, {}: Auto", super::TOPOLOGY_HINTS), ""), &[]),
            (annotated(&format!("{mode}: Auto, {}: Disabled", super::TOPOLOGY_HINTS), ""), &["metadata.annotations[service.kubernetes.io/topology-mode]: must match"]),
        ];
        let kind = KIND.to_kind();
        let client = Context { client_rules: Some(client_rules::validate), ..context() };
        let plain = json!({"metadata": {"name": "a", "namespace": "a"}, "spec": {"ports": [{"port": 80}]}});
        for (patch, expected) in rows {
            let mut stored = decoded(&kind, patched(&plain, &patch));
            compare(&patch, strategy::create(&kind, &mut stored.clone(), &client), expected);

            compare(&patch, strategy::create(&kind, &mut stored, &context()), &[]);
            let mut labelled = patched(&stored, "{metadata: {labels: {a: b}}}");
            compare(&patch, strategy::update(&kind, &stored, &mut labelled, &client), &[]);
        }
    }
}
