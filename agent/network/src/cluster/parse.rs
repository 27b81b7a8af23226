//! Reads the fields that the network needs from Kubernetes' JSON. An address that does not parse is skipped, as kube-proxy does.

use std::collections::BTreeMap;
use std::str::FromStr;

use serde::Deserialize;

use super::{
    Endpoint, EndpointPort, EndpointSlice, Node, Protocol, Service, ServicePort, ServiceType,
    TrafficPolicy,
};

const SERVICE_NAME_LABEL: &str = "kubernetes.io/service-name";
const HEADLESS_LABEL: &str = "service.kubernetes.io/headless";
const PROXY_NAME_LABEL: &str = "service.kubernetes.io/service-proxy-name";
const ZONE_LABEL: &str = "topology.kubernetes.io/zone";
const SIMULATED_LABEL: &str = "reckon.dev/simulated";
/// Kubernetes' default for `sessionAffinityConfig.clientIP.timeoutSeconds`.
const AFFINITY_TIMEOUT_S: u32 = 10_800;

#[derive(Default, Deserialize)]
#[serde(default)]
struct Object<Spec: Default, Status: Default> {
    metadata: Metadata,
    spec: Spec,
    status: Status,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Metadata {
    creation_timestamp: Option<String>,
    labels: BTreeMap<String, String>,
    annotations: BTreeMap<String, String>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ServiceSpec {
    #[serde(rename = "type")]
    service_type: ServiceType,
    #[serde(rename = "clusterIP")]
    cluster_ip: String,
    #[serde(rename = "clusterIPs")]
    cluster_ips: Vec<String>,
    #[serde(rename = "externalIPs")]
    external_ips: Vec<String>,
    external_name: String,
    ports: Vec<ServicePort>,
    load_balancer_source_ranges: Vec<String>,
    session_affinity: String,
    session_affinity_config: serde_json::Value,
    internal_traffic_policy: TrafficPolicy,
    external_traffic_policy: TrafficPolicy,
    health_check_node_port: Option<u16>,
    publish_not_ready_addresses: bool,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ServiceStatus {
    load_balancer: LoadBalancer,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct LoadBalancer {
    ingress: Vec<Ingress>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Ingress {
    ip: String,
    ip_mode: String,
}

pub(super) fn service(json: &[u8]) -> serde_json::Result<Service> {
    let object: Object<ServiceSpec, ServiceStatus> = serde_json::from_slice(json)?;
    let mut spec = object.spec;
    if spec.cluster_ips.is_empty() {
        spec.cluster_ips.push(spec.cluster_ip.clone());
    }
    let timeout = spec.session_affinity_config["clientIP"]["timeoutSeconds"].as_u64();
    let timeout = timeout.and_then(|seconds| u32::try_from(seconds).ok());
    let ingress = object.status.load_balancer.ingress.iter();
    let ingress = ingress.filter(|ingress| ingress.ip_mode != "Proxy");
    Ok(Service {
        service_type: spec.service_type,
        cluster_ips: parse_all(&spec.cluster_ips),
        headless: spec.cluster_ip == "None",
        external_name: spec.external_name,
        ports: spec.ports,
        external_ips: parse_all(&spec.external_ips),
        load_balancer_ips: parse_all(ingress.map(|ingress| &ingress.ip)),
        load_balancer_source_ranges: parse_all(&spec.load_balancer_source_ranges),
        affinity_timeout_s: (spec.session_affinity == "ClientIP")
            .then(|| timeout.unwrap_or(AFFINITY_TIMEOUT_S)),
        internal_traffic_policy: spec.internal_traffic_policy,
        external_traffic_policy: spec.external_traffic_policy,
        health_check_node_port: spec.health_check_node_port.filter(|port| *port != 0),
        publish_not_ready_addresses: spec.publish_not_ready_addresses,
        other_proxy: object.metadata.labels.contains_key(PROXY_NAME_LABEL),
    })
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct SliceObject {
    metadata: Metadata,
    // Kubernetes writes an empty list as null in these two.
    ports: Option<Vec<SlicePort>>,
    endpoints: Option<Vec<SliceEndpoint>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct SlicePort {
    name: Option<String>,
    protocol: Option<Protocol>,
    port: Option<u16>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct SliceEndpoint {
    addresses: Vec<String>,
    conditions: Conditions,
    hostname: Option<Box<str>>,
    node_name: Option<Box<str>>,
    hints: Option<Hints>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Hints {
    for_zones: Option<Vec<Hint>>,
    for_nodes: Option<Vec<Hint>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Hint {
    name: Box<str>,
}

fn names(hints: Option<Vec<Hint>>) -> Box<[Box<str>]> {
    hints.into_iter().flatten().map(|hint| hint.name).collect()
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Conditions {
    ready: Option<bool>,
    serving: Option<bool>,
    terminating: Option<bool>,
}

/// The name of the slice's Service, and the slice.
pub(super) fn slice(json: &[u8]) -> serde_json::Result<(Option<String>, EndpointSlice)> {
    let mut object: SliceObject = serde_json::from_slice(json)?;
    let ports = object.ports.into_iter().flatten().filter_map(|port| {
        Some(EndpointPort {
            name: port.name.unwrap_or_default(),
            protocol: port.protocol.unwrap_or_default(),
            port: port.port?,
        })
    });
    let endpoints = object.endpoints.into_iter().flatten();
    let endpoints = endpoints.filter_map(|endpoint| {
        let hints = endpoint.hints.unwrap_or_default();
        Some(Endpoint {
            // Kubernetes defines no meaning for further addresses.
            address: endpoint.addresses.first()?.parse().ok()?,
            ready: endpoint.conditions.ready.unwrap_or(true),
            serving: endpoint.conditions.serving.unwrap_or(true),
            terminating: endpoint.conditions.terminating.unwrap_or(false),
            hostname: endpoint.hostname,
            node_name: endpoint.node_name,
            for_zones: names(hints.for_zones),
            for_nodes: names(hints.for_nodes),
        })
    });
    let slice = EndpointSlice {
        headless: object.metadata.labels.contains_key(HEADLESS_LABEL),
        ports: ports.collect(),
        endpoints: endpoints.collect(),
    };
    Ok((object.metadata.labels.remove(SERVICE_NAME_LABEL), slice))
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct NodeSpec {
    #[serde(rename = "podCIDR")]
    pod_cidr: String,
    #[serde(rename = "podCIDRs")]
    pod_cidrs: Vec<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct NodeStatus {
    addresses: Vec<NodeAddress>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct NodeAddress {
    #[serde(rename = "type")]
    address_type: String,
    address: String,
}

pub(super) fn node(json: &[u8]) -> serde_json::Result<Node> {
    let mut object: Object<NodeSpec, NodeStatus> = serde_json::from_slice(json)?;
    if object.spec.pod_cidrs.is_empty() {
        object.spec.pod_cidrs.push(object.spec.pod_cidr);
    }
    let addresses = |wanted: &str| {
        let addresses = object.status.addresses.iter();
        let addresses = addresses.filter(|address| address.address_type == wanted);
        parse_all(addresses.map(|address| &address.address))
    };
    Ok(Node {
        created: object.metadata.creation_timestamp.unwrap_or_default(),
        pod_cidrs: parse_all(&object.spec.pod_cidrs),
        internal_ips: addresses("InternalIP"),
        external_ips: addresses("ExternalIP"),
        wireguard_key: object.metadata.annotations.remove(types::WIREGUARD_KEY),
        zone: object.metadata.labels.remove(ZONE_LABEL),
        simulated: object.metadata.labels.contains_key(SIMULATED_LABEL),
    })
}

fn parse_all<'a, T: FromStr>(texts: impl IntoIterator<Item = &'a String>) -> Vec<T> {
    let parsed = texts.into_iter().map(|text| text.trim().parse());
    parsed.filter_map(Result::ok).collect()
}
