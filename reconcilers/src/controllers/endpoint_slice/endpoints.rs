//! A Service's endpoints: one for each of its pods that has an address, grouped by the ports they listen on.

use super::hints::zone_of;
use super::selection::{self, Backend, Family, protocol};
use crate::world::{CachedObject, World};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use types::k8s_openapi::api::core::v1::ServiceSpec;

/// Endpoints that listen on the same ports.
pub struct Group {
    pub ports: Value,
    /// By `name`.
    pub endpoints: BTreeMap<String, Value>,
}

pub fn groups(
    world: &World,
    service: &CachedObject,
    spec: &ServiceSpec,
    family: Family,
) -> Vec<Group> {
    let mut groups: BTreeMap<Vec<_>, Group> = BTreeMap::new();
    for backend in selection::backends(world, service, spec, family) {
        let numbers = backend
            .ports(spec)
            .into_iter()
            .map(|(port, number)| (&port.name, number));
        let endpoint = endpoint(world, service, spec, &backend);
        let group = groups.entry(numbers.collect()).or_insert_with(|| Group {
            ports: ports(spec, &backend),
            endpoints: BTreeMap::new(),
        });
        group.endpoints.insert(name(&endpoint), endpoint);
    }
    let mut groups = Vec::from_iter(groups.into_values());
    groups.sort_by_cached_key(|group| group.ports.to_string());
    groups
}

/// What tells an endpoint apart from others: the pod's uid.
pub fn name(endpoint: &Value) -> String {
    endpoint["targetRef"]["uid"]
        .as_str()
        .unwrap_or("")
        .to_owned()
}

fn endpoint(world: &World, service: &CachedObject, spec: &ServiceSpec, backend: &Backend) -> Value {
    let (pod, terminating) = (backend.pod, backend.cached.object.is_terminating());
    let ready = spec.publish_not_ready_addresses == Some(true) || (pod.ready && !terminating);
    let mut endpoint = json!({
        "addresses": [backend.address],
        "conditions": { "ready": ready, "serving": pod.ready, "terminating": terminating },
    });
    if let Some(hostname) = backend.hostname(service) {
        endpoint["hostname"] = json!(hostname);
    }
    endpoint["targetRef"] = backend.target_ref();
    if let Some(node) = &pod.node {
        endpoint["nodeName"] = json!(&**node);
        if let Some(zone) = world.node(node).and_then(|(node, _)| zone_of(node)) {
            endpoint["zone"] = json!(zone);
        }
    }
    endpoint
}

fn ports(spec: &ServiceSpec, backend: &Backend) -> Value {
    let ports = backend.ports(spec).into_iter().map(|(port, number)| {
        let name = port.name.as_deref().unwrap_or("");
        let mut written = json!({ "name": name, "protocol": protocol(port), "port": number });
        if let Some(protocol) = &port.app_protocol {
            written["appProtocol"] = json!(protocol);
        }
        written
    });
    ports.collect()
}
