//! Finds a Service's ready endpoints, for the Service proxy and for webhooks.

use eventstore::{Key, View};
use replica::Replica;
use serde_json::Value;
use types::error::StatusError;
use types::json::items;

pub const ENDPOINT_SLICES: &str = "discovery.k8s.io/endpointslices";
const SERVICE_NAME_LABEL: &str = "kubernetes.io/service-name";

pub(crate) fn is_tcp(port: &Value) -> bool {
    port["protocol"]
        .as_str()
        .is_none_or(|protocol| protocol == "TCP")
}

pub(crate) fn name_of(port: &Value) -> &str {
    port["name"].as_str().unwrap_or_default()
}

pub(crate) fn number_of(value: &Value) -> Option<u32> {
    u32::try_from(value.as_u64()?).ok()
}

/// The name of the service's port, by which EndpointSlices know it. Without a port: the service's only one.
pub fn service_port<'a>(service: &'a Value, port: &str) -> Result<&'a str, StatusError> {
    let ports = items(&service["spec"]["ports"])
        .iter()
        .filter(|one| is_tcp(one));
    let ports: Vec<&Value> = ports.collect();
    let number = port.parse::<u16>().ok().map(u32::from);
    let is_meant = |one: &&&Value| match number {
        Some(_) => number_of(&one["port"]) == number,
        None => name_of(one) == port || (port.is_empty() && ports.len() == 1),
    };
    let name = &service["metadata"]["name"];
    match ports.iter().find(is_meant) {
        Some(found) => Ok(name_of(found)),
        None if port.is_empty() && !ports.is_empty() => Err(StatusError::bad_request(format!(
            "service {name} has several ports: name one, as in SERVICE:PORT"
        ))),
        None if port.is_empty() => Err(StatusError::service_unavailable(format!(
            "service {name} has no TCP port"
        ))),
        None => Err(StatusError::service_unavailable(format!(
            "no service port {port} found for service {name}"
        ))),
    }
}

pub fn endpoint_slices(view: &View, namespace: &str, service: &str) -> Vec<Value> {
    // Most slices belong to other services, and parsing them all would be slow.
    view.list(ENDPOINT_SLICES, Some(namespace))
        .filter(|slice| str::from_utf8(&slice.bytes).is_ok_and(|json| json.contains(service)))
        .map(|slice| slice.to_value())
        .filter(|slice| slice["metadata"]["labels"][SERVICE_NAME_LABEL] == service)
        .collect()
}

/// The ready endpoints of a service's port with their port numbers, starting at a random one.
pub fn ready_endpoints(
    replica: &Replica,
    namespace: &str,
    service: &str,
    port_name: &str,
) -> Vec<(Value, u32)> {
    let mut ready = Vec::new();
    for slice in endpoint_slices(&replica.view(), namespace, service) {
        let port = items(&slice["ports"])
            .iter()
            .find(|port| name_of(port) == port_name);
        if let Some(port) = port.and_then(|port| number_of(&port["port"])) {
            let endpoints = items(&slice["endpoints"]).iter();
            let endpoints = endpoints.filter(|endpoint| endpoint["conditions"]["ready"] != false);
            ready.extend(endpoints.map(|endpoint| (endpoint.clone(), port)));
        }
    }
    if !ready.is_empty() {
        let first = replica.ids().below(ready.len() as u64);
        ready.rotate_left(first as usize);
    }
    ready
}

/// The pod that an endpoint refers to, if it has the endpoint's address.
pub fn pod_of(view: &View, namespace: &str, endpoint: &Value) -> Option<Value> {
    let reference = &endpoint["targetRef"];
    let name = reference["name"].as_str()?;
    let pod = view.get(&Key::new("pods", namespace, name))?.to_value();
    let (status, address) = (&pod["status"], &endpoint["addresses"][0]);
    let has_address = status["podIP"] == *address
        || items(&status["podIPs"])
            .iter()
            .any(|ip| ip["ip"] == *address);
    (reference["kind"] == "Pod" && has_address).then_some(pod)
}
