//! Prepares a Service for validation: an update keeps what was allocated, and loses the fields that its new type lacks.

use super::{has_node_ports, is_external, needs_health_check_port, needs_node_port};
use crate::kind::Context;
use crate::resources::formats::items_mut;
use crate::resources::strategy::keep_status;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use types::json::{items, object_at, take_from, text};

pub fn create(service: &mut Value, _: &Context) {
    service["status"] = json!({"loadBalancer": {}});
    pair_addresses(&Value::Null, &mut service["spec"]);
    drop_internal_policy(&mut service["spec"]);
}

pub fn update(old: &Value, new: &mut Value, _: &Context) {
    keep_status(old, new);
    if new["spec"]["type"] != "LoadBalancer"
        && let Some(status) = object_at(new, "status")
    {
        status.insert("loadBalancer".to_owned(), json!({}));
    }

    let (old, new) = (&old["spec"], &mut new["spec"]);
    keep_allocated(old, new);
    pair_addresses(old, new);
    drop_fields_of_old_type(old, new);
    drop_internal_policy(new);
}

/// `clusterIPs` follows `clusterIP`, for a client that knows only the latter.
fn pair_addresses(old: &Value, new: &mut Value) {
    let is_untouched = items(&new["clusterIPs"]) == items(&old["clusterIPs"]);
    if new["clusterIP"] == old["clusterIP"] {
        keep_if_absent(old, new, "clusterIPs");
    } else if is_untouched && text(&new["clusterIP"]).is_empty() {
        remove(new, "clusterIPs");
    } else if is_untouched {
        new["clusterIPs"] = json!([new["clusterIP"]]);
    }
}

fn keep_allocated(old: &Value, new: &mut Value) {
    if old["type"] != "ExternalName" && new["type"] != "ExternalName" {
        for key in ["clusterIP", "clusterIPs", "ipFamilies", "ipFamilyPolicy"] {
            keep_if_absent(old, new, key);
        }
    }
    if needs_node_port(old) && needs_node_port(new) {
        keep_node_ports(old, new, |port| text(&port["name"]).to_owned());
        // Kubernetes draws a new node port for a renamed port. The old one is an equally valid choice, and breaks no client.
        keep_node_ports(old, new, |port| {
            format!("{}/{}", port["port"], port["protocol"])
        });
    }
    if needs_health_check_port(old) && needs_health_check_port(new) {
        keep_if_absent(old, new, "healthCheckNodePort");
    }
}

/// A port without a node port gets that of the old port with the same `identity`, unless another port now has it.
fn keep_node_ports(old: &Value, new: &mut Value, identity: fn(&Value) -> String) {
    let taken = node_ports(new);
    let earlier = items(&old["ports"]).iter();
    let earlier = earlier.filter_map(|port| Some((identity(port), port["nodePort"].as_i64()?)));
    let earlier = BTreeMap::from_iter(earlier.filter(|(_, number)| !taken.contains(number)));

    for port in items_mut(new, "/ports") {
        if port["nodePort"].is_null()
            && let Some(number) = earlier.get(&identity(port))
        {
            port["nodePort"] = json!(number);
        }
    }
}

/// A value that the client has just changed stays, so that validation refuses it.
fn drop_fields_of_old_type(old: &Value, new: &mut Value) {
    let loses = |has: fn(&Value) -> bool| has(old) && !has(new);
    let mut lost: Vec<&str> = Vec::new();
    if loses(|spec| spec["type"] != "ExternalName") {
        lost.extend(["clusterIP", "clusterIPs", "ipFamilies", "ipFamilyPolicy"]);
    }
    if loses(needs_health_check_port) {
        lost.push("healthCheckNodePort");
    }
    if loses(|spec| spec["type"] == "LoadBalancer") {
        lost.extend(["allocateLoadBalancerNodePorts", "loadBalancerClass"]);
    }
    if loses(|spec| spec.as_object().is_some_and(is_external)) {
        lost.push("externalTrafficPolicy");
    }
    let loses_node_ports = loses(has_node_ports) && node_ports(new).is_subset(&node_ports(old));

    for key in lost {
        if new[key] == old[key] {
            remove(new, key);
        }
    }
    if loses_node_ports {
        for port in items_mut(new, "/ports") {
            remove(port, "nodePort");
        }
    }
}

/// Kubernetes never shows this field of an ExternalName. An unknown value stays, so that validation refuses it.
fn drop_internal_policy(spec: &mut Value) {
    let is_known = matches!(text(&spec["internalTrafficPolicy"]), "Cluster" | "Local");
    if spec["type"] == "ExternalName" && is_known {
        remove(spec, "internalTrafficPolicy");
    }
}

fn node_ports(spec: &Value) -> BTreeSet<i64> {
    let ports = items(&spec["ports"]).iter();
    ports.filter_map(|port| port["nodePort"].as_i64()).collect()
}

fn keep_if_absent(old: &Value, new: &mut Value, key: &str) {
    if new[key].is_null() {
        take_from(old, new, key);
    }
}

fn remove(object: &mut Value, key: &str) {
    take_from(&Value::Null, object, key);
}
