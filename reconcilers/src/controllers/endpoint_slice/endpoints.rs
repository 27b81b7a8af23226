//! A Service's endpoints: one for each of its pods that has an address, grouped by the ports they listen on.

use crate::world::{CachedObject, Pod, TypedView, World, resource};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use types::k8s_openapi::api::core::v1::{ServicePort, ServiceSpec};
use types::k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use types::selector::LabelSelector;

/// Endpoints that listen on the same ports.
pub struct Group {
    pub ports: Value,
    /// By `name`.
    pub endpoints: BTreeMap<String, Value>,
}

const ZONE: &str = "topology.kubernetes.io/zone";

pub fn groups(world: &World, service: &CachedObject, spec: &ServiceSpec) -> Vec<Group> {
    let selector = LabelSelector::from_labels(spec.selector.iter().flatten());
    let mut groups: BTreeMap<String, Group> = BTreeMap::new();
    for cached in world.list(resource::PODS, Some(&service.object.key.namespace)) {
        let TypedView::Pod(pod) = &cached.view else {
            continue;
        };
        if !selector.matches(&cached.meta.labels) || pod.finished() {
            continue;
        }
        // Slices are published for IPv4 only.
        let Some(address) = pod.ips.iter().find(|ip| ip.contains('.')) else {
            continue;
        };
        let ports = ports(spec, pod);
        let endpoint = endpoint(world, service, spec, cached, pod, address);
        let group = groups.entry(ports.to_string()).or_insert_with(|| Group {
            ports,
            endpoints: BTreeMap::new(),
        });
        group.endpoints.insert(name(&endpoint), endpoint);
    }
    groups.into_values().collect()
}

/// What tells an endpoint apart from others: the pod's uid.
pub fn name(endpoint: &Value) -> String {
    endpoint["targetRef"]["uid"]
        .as_str()
        .unwrap_or("")
        .to_owned()
}

fn endpoint(
    world: &World,
    service: &CachedObject,
    spec: &ServiceSpec,
    cached: &CachedObject,
    pod: &Pod,
    address: &str,
) -> Value {
    let terminating = cached.object.is_terminating();
    let ready = spec.publish_not_ready_addresses == Some(true) || (pod.ready && !terminating);
    let mut endpoint = json!({
        "addresses": [address],
        "conditions": { "ready": ready, "serving": pod.ready, "terminating": terminating },
    });
    if let Some(hostname) = pod
        .hostname
        .as_ref()
        .filter(|_| pod.subdomain.as_deref() == Some(&*service.object.key.name))
    {
        endpoint["hostname"] = json!(&**hostname);
    }
    let key = &cached.object.key;
    endpoint["targetRef"] = json!({ "kind": "Pod", "namespace": &*key.namespace, "name": &*key.name, "uid": cached.object.uid().to_string() });
    if let Some(node) = &pod.node {
        endpoint["nodeName"] = json!(&**node);
        if let Some(zone) = world
            .node(node)
            .and_then(|(node, _)| node.meta.labels.get(ZONE))
        {
            endpoint["zone"] = json!(&**zone);
        }
    }
    endpoint
}

/// The Service's ports on this pod; one that names a port the pod does not have is left out.
fn ports(spec: &ServiceSpec, pod: &Pod) -> Value {
    let ports = spec.ports.iter().flatten().filter_map(|port| {
        let number = match &port.target_port {
            Some(IntOrString::String(name)) if !name.is_empty() => {
                *pod.named_ports.get(&(name.into(), protocol(port).into()))?
            }
            Some(IntOrString::Int(number)) if *number > 0 => i64::from(*number),
            _ => i64::from(port.port),
        };
        let mut written = Map::new();
        written.insert("name".into(), json!(port.name.as_deref().unwrap_or("")));
        written.insert("protocol".into(), json!(protocol(port)));
        written.insert("port".into(), json!(number));
        if let Some(protocol) = &port.app_protocol {
            written.insert("appProtocol".into(), json!(protocol));
        }
        Some(Value::Object(written))
    });
    Value::Array(ports.collect())
}

pub fn protocol(port: &ServicePort) -> &str {
    port.protocol.as_deref().unwrap_or("TCP")
}
