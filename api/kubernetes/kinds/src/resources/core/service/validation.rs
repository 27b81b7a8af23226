//! Validates a Service, an update of it and its status, in Kubernetes' order. `client_rules` has the rules that stored Services may break.

use super::{HEADLESS, is_external, needs_health_check_port};
use crate::resources::checks::{Findings, range};
use crate::resources::core::endpoints::validate_reachable;
use crate::resources::formats::indexed;
use crate::resources::metadata;
use crate::resources::networking::addresses;
use serde_json::{Value, json};
use std::collections::HashSet;
use std::net::IpAddr;
use types::error::FieldError;
use types::json::{items, text};
use types::names;

const AFFINITY_MAX_S: i64 = 86400;
const TYPES: &[&str] = &["ClusterIP", "ExternalName", "LoadBalancer", "NodePort"];
const PROTOCOLS: &[&str] = &["SCTP", "TCP", "UDP"];
const FAMILIES: &[&str] = &["IPv4", "IPv6"];
const POLICIES: &[&str] = &["PreferDualStack", "RequireDualStack", "SingleStack"];
const TRAFFIC_POLICIES: &[&str] = &["Cluster", "Local"];
const ONLY_FOR_BALANCERS: &str = "may only be used when `type` is 'LoadBalancer'";

pub fn validate(object: &Value) -> Vec<FieldError> {
    let spec = &object["spec"];
    // Kubernetes checks these before it allocates, and stops there.
    let mut found = validate_cluster_addresses(spec);
    if !found.0.is_empty() {
        return found.0;
    }

    let ports = items(&spec["ports"]);
    if ports.is_empty() && !is_headless(spec) && spec["type"] != "ExternalName" {
        found.required("spec.ports", "");
    }
    validate_fields_of_type(spec, &mut found);
    let mut names_seen = HashSet::new();
    for (path, port) in indexed(&spec["ports"], "spec.ports") {
        validate_port(port, &path, ports.len() > 1, &mut names_seen, &mut found);
    }

    metadata::validate_labels(&spec["selector"], "spec.selector", &mut found);
    validate_affinity(spec, &mut found);
    validate_external_ips(spec, &mut found);
    found.one_of("spec.type", &spec["type"], TYPES);
    validate_port_uses(spec, &mut found);
    validate_balancer(spec, &mut found);
    validate_policies(spec, &mut found);
    found.0
}

fn is_headless(spec: &Value) -> bool {
    items(&spec["clusterIPs"]) == [HEADLESS]
}

fn validate_fields_of_type(spec: &Value, found: &mut Findings) {
    match text(&spec["type"]) {
        type_ @ ("LoadBalancer" | "NodePort") if is_headless(spec) => found.invalid(
            "spec.clusterIPs[0]",
            HEADLESS,
            format!("may not be set to 'None' for {type_} services"),
        ),
        "ExternalName" => {
            for key in ["clusterIPs", "ipFamilies", "ipFamilyPolicy"] {
                if !spec[key].is_null() {
                    found.forbidden(
                        format!("spec.{key}"),
                        "may not be set for ExternalName services",
                    );
                }
            }
            match text(&spec["externalName"]).trim_end_matches('.') {
                "" => found.required("spec.externalName", ""),
                name => found.all("spec.externalName", name, names::subdomain(name)),
            }
        }
        _ => {}
    }
}

/// Each port and each node port is used once for a protocol, and a ClusterIP has no node port.
fn validate_port_uses(spec: &Value, found: &mut Findings) {
    let ports = || indexed(&spec["ports"], "spec.ports");
    let with_node_port =
        || ports().filter(|(_, port)| port["nodePort"].as_i64().is_some_and(|it| it != 0));
    if spec["type"] == "ClusterIP" {
        for (path, _) in with_node_port() {
            let why = "may not be used when `type` is 'ClusterIP'";
            found.forbidden(format!("{path}.nodePort"), why);
        }
    }

    let mut seen = HashSet::new();
    for (path, port) in with_node_port() {
        if !seen.insert((text(&port["protocol"]), port["nodePort"].as_i64())) {
            found.duplicate(format!("{path}.nodePort"), port["nodePort"].clone());
        }
    }

    seen.clear();
    for (path, port) in ports() {
        let protocol = text(&port["protocol"]);
        if !seen.insert((protocol, port["port"].as_i64())) {
            // Kubernetes prints its own struct here.
            let shown = json!({"Name": "", "Protocol": protocol, "AppProtocol": null, "Port": port["port"], "TargetPort": 0, "NodePort": 0});
            found.duplicate(path, shown);
        }
    }
}

fn validate_port<'a>(
    port: &'a Value,
    path: &str,
    must_be_named: bool,
    names_seen: &mut HashSet<&'a str>,
    found: &mut Findings,
) {
    match text(&port["name"]) {
        "" if must_be_named => found.required(format!("{path}.name"), ""),
        "" => {}
        name => {
            found.all(&format!("{path}.name"), name, names::label(name));
            if names_seen.contains(&name) {
                found.duplicate(format!("{path}.name"), name);
            }
            names_seen.insert(name);
        }
    }
    validate_port_number(&port["port"], format!("{path}.port"), found);
    found.one_of(format!("{path}.protocol"), &port["protocol"], PROTOCOLS);
    match &port["targetPort"] {
        Value::String(name) => {
            found.all(&format!("{path}.targetPort"), name, names::port_name(name))
        }
        number => validate_port_number(number, format!("{path}.targetPort"), found),
    }
    if let Some(protocol) = port["appProtocol"].as_str() {
        found.all(
            &format!("{path}.appProtocol"),
            protocol,
            names::qualified_name(protocol),
        );
    }
}

fn validate_port_number(port: &Value, path: String, found: &mut Findings) {
    let number = port.as_i64().unwrap_or_default();
    if !(1..=65535).contains(&number) {
        found.invalid(path, number, range(1, 65535));
    }
}

fn validate_affinity(spec: &Value, found: &mut Findings) {
    found.one_of(
        "spec.sessionAffinity",
        &spec["sessionAffinity"],
        &["ClientIP", "None"],
    );
    let config = &spec["sessionAffinityConfig"];
    match text(&spec["sessionAffinity"]) {
        "ClientIP" => {
            let timeout = &config["clientIP"]["timeoutSeconds"];
            if !timeout
                .as_i64()
                .is_some_and(|seconds| (1..=AFFINITY_MAX_S).contains(&seconds))
            {
                found.invalid(
                    "spec.sessionAffinityConfig.clientIP.timeoutSeconds",
                    timeout.clone(),
                    format!("must be greater than 0 and less than {AFFINITY_MAX_S}"),
                );
            }
        }
        "None" if !config.is_null() => {
            found.forbidden(
                "spec.sessionAffinityConfig",
                "must not be set when session affinity is None",
            );
        }
        _ => {}
    }
}

fn validate_external_ips(spec: &Value, found: &mut Findings) {
    for (path, given) in indexed(&spec["externalIPs"], "spec.externalIPs") {
        match text(given).parse::<IpAddr>() {
            Err(_) => found.has_format(path, given, addresses::ip),
            Ok(ip) if ip.is_unspecified() || ip.is_loopback() => {
                validate_reachable(ip, text(given), &path, found)
            }
            Ok(_) => {}
        }
    }
}

/// `clusterIP`, `clusterIPs`, `ipFamilies` and `ipFamilyPolicy`.
fn validate_cluster_addresses(spec: &Value) -> Findings {
    const PATH: &str = "spec.clusterIPs";
    let mut found = Findings::new();
    if spec["type"] == "ExternalName" {
        return found;
    }

    let list = &spec["clusterIPs"];
    match (text(&spec["clusterIP"]), items(list).first()) {
        ("", None) => {}
        ("", Some(_)) => {
            let why = "must be empty when `clusterIP` is not specified";
            found.invalid(PATH, list.clone(), why);
        }
        (_, None) => found.required(PATH, ""),
        (primary, Some(first)) if first == primary => {}
        (_, Some(_)) => found.invalid(PATH, list.clone(), "first value must match `clusterIP`"),
    }
    validate_families(spec, &mut found);

    let errors_before = found.0.len();
    for (index, address) in items(list).iter().enumerate() {
        if index > 0 || address != HEADLESS {
            found.has_format(format!("{PATH}[{index}]"), address, addresses::ip);
        } else if !is_headless(spec) {
            let why = "'None' must be the first and only value";
            found.invalid(PATH, list.clone(), why);
        }
    }
    let are_addresses = found.0.len() == errors_before && !is_headless(spec);
    if items(list).len() > 2 {
        found.invalid(PATH, list.clone(), "may only hold up to 2 values");
    }
    if are_addresses {
        validate_families_of_addresses(spec, &mut found);
    }
    found
}

fn validate_families(spec: &Value, found: &mut Findings) {
    let mut seen = HashSet::new();
    for (path, family) in indexed(&spec["ipFamilies"], "spec.ipFamilies") {
        found.supported_if_set(&*path, family, FAMILIES);
        if !seen.insert(text(family)) {
            found.duplicate(path, family.clone());
        }
    }
    found.supported_if_set("spec.ipFamilyPolicy", &spec["ipFamilyPolicy"], POLICIES);
}

fn validate_families_of_addresses(spec: &Value, found: &mut Findings) {
    let pairs = items(&spec["clusterIPs"])
        .iter()
        .zip(items(&spec["ipFamilies"]));
    for (index, (address, family)) in pairs.enumerate() {
        let (address, family) = (text(address), text(family));
        if FAMILIES.contains(&family) && address.contains(':') != (family == "IPv6") {
            found.invalid(
                format!("spec.clusterIPs[{index}]"),
                address,
                format!("expected an {family} value as indicated by `ipFamilies[{index}]`"),
            );
        }
    }
}

fn validate_balancer(spec: &Value, found: &mut Findings) {
    // Kubernetes names the field in its Go spelling.
    const RANGES: &str = "spec.LoadBalancerSourceRanges";
    let is_balancer = spec["type"] == "LoadBalancer";
    let ranges = &spec["loadBalancerSourceRanges"];
    if !is_balancer && !items(ranges).is_empty() {
        found.forbidden(RANGES, ONLY_FOR_BALANCERS);
    }
    for (path, given) in indexed(ranges, RANGES) {
        let cidr = text(given).trim();
        if !names::cidr(cidr).is_empty() {
            found.all(&path, cidr, addresses::cidr(cidr));
        }
    }

    for key in ["allocateLoadBalancerNodePorts", "loadBalancerClass"] {
        if !is_balancer && !spec[key].is_null() {
            found.forbidden(format!("spec.{key}"), ONLY_FOR_BALANCERS);
        }
    }
}

fn validate_policies(spec: &Value, found: &mut Findings) {
    let outside = &spec["externalTrafficPolicy"];
    if spec.as_object().is_some_and(is_external) {
        found.one_of("spec.externalTrafficPolicy", outside, TRAFFIC_POLICIES);
    } else if !outside.is_null() {
        found.invalid(
            "spec.externalTrafficPolicy",
            outside.clone(),
            "may only be set for externally-accessible services",
        );
    }

    let check = &spec["healthCheckNodePort"];
    if !check.is_null() && !needs_health_check_port(spec) {
        found.invalid(
            "spec.healthCheckNodePort",
            check.clone(),
            "may only be set when `type` is 'LoadBalancer' and `externalTrafficPolicy` is 'Local'",
        );
    }

    let inside = &spec["internalTrafficPolicy"];
    found.supported_if_set("spec.internalTrafficPolicy", inside, TRAFFIC_POLICIES);
}

/// Addresses come and go with the type `ExternalName`, and a second one may be added or dropped. A headless Service may change its families.
pub fn validate_update(old: &Value, new: &Value) -> Vec<FieldError> {
    const SET: &str = "may not change once set";
    let (old, new) = (&old["spec"], &new["spec"]);
    let mut found = Findings::new();
    // `validate` reports these, and Kubernetes goes no further.
    if !validate_cluster_addresses(new).0.is_empty() {
        return found.0;
    }

    let changed = |key: &str| {
        let pairs = items(&old[key]).iter().zip(items(&new[key])).enumerate();
        Vec::from_iter(pairs.filter_map(|(index, (old, new))| (old != new).then_some(index)))
    };
    if old["type"] != "ExternalName" && new["type"] != "ExternalName" {
        for index in changed("clusterIPs") {
            let path = format!("spec.clusterIPs[{index}]");
            found.invalid(path, new["clusterIPs"].clone(), SET);
        }
        if !is_headless(old) && !is_headless(new) && !changed("ipFamilies").is_empty() {
            found.invalid("spec.ipFamilies[0]", new["ipFamilies"].clone(), SET);
        }
    }

    let class = &new["loadBalancerClass"];
    let stays_balancer = old["type"] == "LoadBalancer" && new["type"] == "LoadBalancer";
    if stays_balancer && old["loadBalancerClass"] != *class {
        found.invalid("spec.loadBalancerClass", class.clone(), SET);
    }
    found.0
}

/// What the stored status already has is accepted again.
pub fn validate_status(old: &Value, new: &Value) -> Vec<FieldError> {
    const PATH: &str = "status.loadBalancer.ingress";
    let [before, ingress] = [old, new].map(|it| &it["status"]["loadBalancer"]["ingress"]);
    let mut found = Findings::new();
    if new["spec"]["type"] != "LoadBalancer" {
        if !items(ingress).is_empty() && ingress != before {
            found.forbidden(PATH, "may only be used when `spec.type` is 'LoadBalancer'");
        }
        return found.0;
    }

    let known: HashSet<&str> = items(before).iter().map(|it| text(&it["ip"])).collect();
    for (path, entry) in indexed(ingress, PATH) {
        let (ip, hostname) = (text(&entry["ip"]), text(&entry["hostname"]));
        if !known.contains(ip) {
            found.format_unless_empty(format!("{path}.ip"), &entry["ip"], addresses::ip);
        }

        let at = format!("{path}.ipMode");
        match (ip.is_empty(), entry["ipMode"].is_null()) {
            (true, true) => {}
            (true, false) => found.forbidden(at, "may not be specified when `ip` is not set"),
            (false, true) => found.required(at, "must be specified when `ip` is set"),
            (false, false) => found.supported_if_set(at, &entry["ipMode"], &["Proxy", "VIP"]),
        }

        let at = format!("{path}.hostname");
        found.format_unless_empty(&at, &entry["hostname"], names::subdomain);
        if addresses::parse_ip(hostname).is_some() {
            found.invalid(at, hostname, "must be a DNS name, not an IP address");
        }
    }
    found.0
}
