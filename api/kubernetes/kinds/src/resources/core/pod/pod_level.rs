//! The defaults of pod-level resources (KEP-2837), which follow from the containers' requests and limits.

use super::defaults::requests_from_limits;
use super::validation::pod_level::{is_huge_pages, is_supported, is_valid};
use crate::kind::Context;
use eventstore::VERSION_KUBERNETES_1_38;
use serde::Deserialize;
use serde_json::Value;
use types::json::items;
use types::pod::ResourceRequirements;
use types::quota::{PodResources, amounts};

/// For a new pod. A stored template may break the rules for clients, and its pods then get the defaults that keep them valid.
pub(super) fn default_new(spec: &mut Value, context: &Context) {
    if spec["resources"].is_null() {
        return;
    }

    let given = spec["resources"].clone();
    default_from_containers(spec);
    if context.client_rules.is_none() && !is_valid(spec) {
        spec["resources"] = given;
        default_to_limits(spec);
    }
}

/// For the spec after a resize. A pod that was stored without the containers' defaults does not get them, because its QoS class
/// could change.
pub(super) fn complete_resized(stored: &Value, spec: &mut Value, context: &Context) {
    let mut completed = stored.clone();
    default_from_containers(&mut completed);
    if context.level >= VERSION_KUBERNETES_1_38 && completed["resources"] == stored["resources"] {
        default_from_containers(spec);
    } else {
        default_to_limits(spec);
    }
}

/// Whether `stored` could be the pod-level resources of a pod that was created with this spec.
pub(super) fn could_default_to(spec: &Value, stored: &Value) -> bool {
    let defaults: [fn(&mut Value); 2] = [default_from_containers, default_to_limits];
    spec["resources"].is_object()
        && defaults.iter().any(|default| {
            let mut completed = spec.clone();
            default(&mut completed);
            completed["resources"] == *stored
        })
}

/// Each omitted request is the pod's limit: for static pods, and for all pods until the upgrade from 0.6 is finished.
pub fn default_to_limits(spec: &mut Value) {
    if spec["resources"].is_object()
        && let Some(spec) = spec.as_object_mut()
    {
        requests_from_limits(spec);
    }
}

/// Kubernetes' defaults. They apply only to a pod that names a supported resource.
fn default_from_containers(spec: &mut Value) {
    let own = ResourceRequirements::deserialize(&spec["resources"]).unwrap_or_default();
    let ResourceRequirements {
        mut requests,
        mut limits,
    } = own;
    if !(requests.keys().chain(limits.keys())).any(|name| is_supported(name)) {
        return;
    }

    let totals = PodResources::container_totals(spec);
    for (name, total) in &totals.limits {
        if is_huge_pages(name) && !requests.contains_key(name) {
            limits.entry(name.clone()).or_insert_with(|| total.clone());
        }
    }

    // Huge pages cannot be overcommitted, so their request is always the limit.
    let requested = (totals.requests.iter()).filter(|(name, _)| !is_huge_pages(name));
    for (name, amount) in requested.chain(&limits) {
        if is_supported(name) {
            requests
                .entry(name.clone())
                .or_insert_with(|| amount.clone());
        }
    }

    for (name, request) in &requests {
        if let Some(total) = totals.limits.get(name)
            && is_supported(name)
            && limits_every_container(spec, name)
        {
            limits
                .entry(name.clone())
                .or_insert_with(|| request.max(total).clone());
        }
    }

    for (field, list) in [("limits", limits), ("requests", requests)] {
        if !list.is_empty() {
            spec["resources"][field] = amounts::to_json(&list);
        }
    }
}

fn limits_every_container(spec: &Value, resource: &str) -> bool {
    let lists = ["containers", "initContainers", "ephemeralContainers"];
    let mut containers = lists.iter().flat_map(|list| items(&spec[list]));
    containers.all(|container| !container["resources"]["limits"][resource].is_null())
}
