//! What a service needs to be given: cluster addresses, node ports, a health check port. Which one it gets is the server's
//! choice; that nobody else gets it is the log's, by a claim in the same proposal.

use super::{
    HEADLESS, has_manual_endpoints, has_node_ports, needs_health_check_port, needs_node_port,
};
use crate::kind::{Claim, Want};
use crate::resources::checks::IMMUTABLE;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::net::IpAddr;
use types::error::FieldError;
use types::json::{items, object_at, set_default, text};

/// All that the service holds.
pub fn claims(object: &Value) -> Vec<Claim> {
    let spec = &object["spec"];
    // Its ports may name node ports, which are neither allocated nor served.
    if spec["type"] == "ExternalName" {
        return Vec::new();
    }

    let addresses = items(&spec["clusterIPs"])
        .iter()
        .filter_map(|ip| text(ip).parse().ok())
        .map(Claim::ServiceAddress);
    let ports = items(&spec["ports"])
        .iter()
        .map(|port| &port["nodePort"])
        .chain([&spec["healthCheckNodePort"]]);
    let ports = ports
        .filter_map(|port| u16::try_from(port.as_i64()?).ok())
        .filter(|port| *port > 0)
        .map(Claim::NodePort);
    let mut claims: Vec<Claim> = addresses.chain(ports).collect();
    claims.sort();
    claims.dedup();
    claims
}

/// Families first, for they say how many addresses there are to be; then addresses, then ports.
pub fn wants(object: &mut Value, cluster_families: &[bool]) -> Vec<Want> {
    if object["spec"]["type"] == "ExternalName" {
        return Vec::new();
    }
    settle_families(object, cluster_families);
    let spec = &object["spec"];
    let mut wants = Vec::new();
    if spec["clusterIP"] != HEADLESS {
        let held = items(&spec["clusterIPs"]);
        for (index, family) in items(&spec["ipFamilies"]).iter().enumerate() {
            let fixed: Option<IpAddr> = held.get(index).and_then(|ip| text(ip).parse().ok());
            wants.push(Want::ServiceAddress {
                path: "spec.clusterIPs".to_owned(),
                ipv6: family == "IPv6",
                fixed,
            });
        }
    }
    for (path, fixed, _) in node_ports(spec) {
        wants.push(Want::NodePort { path, fixed });
    }
    if needs_health_check_port(spec) {
        wants.push(Want::NodePort {
            path: "spec.healthCheckNodePort".to_owned(),
            fixed: port_number(&spec["healthCheckNodePort"]),
        });
    }
    wants
}

/// Writes the grants, one for each want of the same object.
pub fn grant(object: &mut Value, grants: &[Claim]) {
    let addresses: Vec<String> = grants
        .iter()
        .filter_map(|grant| match grant {
            Claim::ServiceAddress(ip) => Some(ip.to_string()),
            Claim::NodePort(_) => None,
        })
        .collect();
    let mut ports = grants.iter().filter_map(|grant| match grant {
        Claim::NodePort(port) => Some(*port),
        Claim::ServiceAddress(_) => None,
    });
    let node_ports = node_ports(&object["spec"]);
    let health_check = needs_health_check_port(&object["spec"]);
    let Some(spec) = object_at(object, "spec") else {
        return;
    };
    if let Some(first) = addresses.first() {
        spec.insert("clusterIP".to_owned(), json!(first));
        spec.insert("clusterIPs".to_owned(), json!(addresses));
    }
    for ((_, _, indexes), port) in node_ports.into_iter().zip(&mut ports) {
        for index in indexes {
            if let Some(entry) = spec.get_mut("ports").and_then(|ports| ports.get_mut(index)) {
                entry["nodePort"] = json!(port);
            }
        }
    }
    if health_check && let Some(port) = ports.next() {
        spec.insert("healthCheckNodePort".to_owned(), json!(port));
    }
}

/// (path of the first, the number if one is named, indexes of the ports that share it). Ports that differ in protocol alone
/// share a node port: DNS over TCP and UDP is one thing to those outside.
fn node_ports(spec: &Value) -> Vec<(String, Option<u16>, Vec<usize>)> {
    let mut shared: Vec<(String, Option<u16>, Vec<usize>)> = Vec::new();
    if !has_node_ports(spec) {
        return shared;
    }

    let ports = items(&spec["ports"]);
    let named = |port: &Value| Some((port["port"].as_i64(), port_number(&port["nodePort"])?));
    let first_named = BTreeMap::from_iter(ports.iter().rev().filter_map(named));
    // The entry of `shared` for each port number and node port.
    let mut positions = BTreeMap::new();
    for (index, port) in ports.iter().enumerate() {
        let number = port["port"].as_i64();
        let own = port_number(&port["nodePort"]);
        if own.is_none() && !needs_node_port(spec) {
            continue;
        }

        let fixed = own.or_else(|| first_named.get(&number).copied());
        let at = *positions.entry((number, fixed)).or_insert(shared.len());
        if at == shared.len() {
            shared.push((format!("spec.ports[{index}].nodePort"), fixed, Vec::new()));
        }
        shared[at].2.push(index);
    }
    shared
}

fn port_number(port: &Value) -> Option<u16> {
    u16::try_from(port.as_i64()?).ok().filter(|port| *port > 0)
}

/// `ipFamilyPolicy` and `ipFamilies`, from what the client said, the addresses it named, and what the cluster has.
fn settle_families(object: &mut Value, cluster: &[bool]) {
    let is_manual = has_manual_endpoints(&object["spec"]);
    let Some(spec) = object_at(object, "spec") else {
        return;
    };
    let named: Vec<bool> = spec
        .get("clusterIPs")
        .map_or_default(items)
        .iter()
        .filter_map(|ip| text(ip).parse::<IpAddr>().ok())
        .map(|ip| ip.is_ipv6())
        .collect();
    let asked: Vec<bool> = spec
        .get("ipFamilies")
        .map_or_default(items)
        .iter()
        .map(|family| family == "IPv6")
        .collect();
    let policy = if is_manual || named.len() > 1 || asked.len() > 1 {
        "RequireDualStack"
    } else {
        "SingleStack"
    };
    set_default(spec, "ipFamilyPolicy", policy);
    let mut families = asked;
    families.extend(named.into_iter().skip(families.len()));
    if families.is_empty() {
        families.push(cluster.first().copied().unwrap_or(false));
    }
    let other = !families[0];
    let wants_both = spec["ipFamilyPolicy"] != "SingleStack";
    if wants_both && families.len() == 1 && (cluster.contains(&other) || is_manual) {
        families.push(other);
    }
    let families: Vec<&str> = families
        .into_iter()
        .map(|ipv6| if ipv6 { "IPv6" } else { "IPv4" })
        .collect();
    spec.insert("ipFamilies".to_owned(), json!(families));
}

/// The address named is not one of the cluster's.
pub fn address_refused(object: &Value, path: &str, address: IpAddr, range: &str) -> FieldError {
    FieldError::invalid(
        path,
        object["spec"]["clusterIPs"].clone(),
        format!(
            "failed to allocate IP {address}: the provided IP ({address}) is not in the valid range. The range of valid IPs is {range}"
        ),
    )
}

/// The address named is another service's.
pub fn address_taken(object: &Value, path: &str, address: IpAddr) -> FieldError {
    FieldError::invalid(
        path,
        object["spec"]["clusterIPs"].clone(),
        format!("failed to allocate IP {address}: provided IP is already allocated"),
    )
}

/// `range` as `30000-32767`.
pub fn port_out_of_range(path: &str, port: u16, range: &str) -> FieldError {
    FieldError::invalid(
        path,
        port,
        format!("provided port is not in the valid range. The range of valid ports is {range}"),
    )
}

pub fn port_taken(path: &str, port: u16) -> FieldError {
    FieldError::invalid(path, port, "provided port is already allocated")
}

/// An update names another health check port while the load balancer uses the present one.
pub fn health_check_port_changed(old: &Value, new: &Value) -> Option<FieldError> {
    let (old, new) = (&old["spec"], &new["spec"]);
    let is_in_use = needs_health_check_port(old) && needs_health_check_port(new);
    let is_changed = old["healthCheckNodePort"] != new["healthCheckNodePort"];
    (is_in_use && is_changed).then(|| FieldError::forbidden("spec.healthCheckNodePort", IMMUTABLE))
}
