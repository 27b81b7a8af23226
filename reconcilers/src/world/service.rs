//! What decisions read of a Service.

use super::cached_object::Read;
use super::json::{ConditionJson, or_default};
use eventstore::Text;
use serde::Deserialize;
use serde::de::IgnoredAny;
use std::collections::BTreeMap;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Service {
    /// Empty: its endpoints are somebody else's.
    pub selector: BTreeMap<Text, Text>,
    pub ports: Vec<ServicePort>,
    pub external_name: bool,
    /// clusterIP None.
    pub headless: bool,
    pub publish_not_ready: bool,
    /// `type: LoadBalancer`.
    pub load_balancer: bool,
    /// It has a `loadBalancerClass`, so another implementation serves it.
    pub has_class: bool,
    /// `externalTrafficPolicy: Local`.
    pub external_local: bool,
    /// `status.loadBalancer.ingress` is not empty.
    pub has_ingress: bool,
    /// Its condition `PORTS_ERROR` is True.
    pub ports_error: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServicePort {
    pub name: Text,
    pub protocol: Text,
    pub port: i64,
    pub node_port: Option<i64>,
    pub app_protocol: Option<Text>,
    pub target: TargetPort,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(untagged)]
pub enum TargetPort {
    Number(i64),
    Name(Text),
}

impl Service {
    /// The condition that Kubernetes defines for a load balancer whose ports cannot be served.
    pub const PORTS_ERROR: &str = "LoadBalancerPortsError";

    pub fn selects(&self, labels: &BTreeMap<Text, Text>) -> bool {
        !self.selector.is_empty()
            && self
                .selector
                .iter()
                .all(|(name, value)| labels.get(name) == Some(value))
    }
}

#[derive(Deserialize)]
pub(super) struct ServiceJson {
    #[serde(default, deserialize_with = "or_default")]
    spec: SpecJson,
    #[serde(default, deserialize_with = "or_default")]
    status: StatusJson,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct StatusJson {
    #[serde(deserialize_with = "or_default")]
    load_balancer: LoadBalancerJson,
    #[serde(deserialize_with = "or_default")]
    conditions: Vec<ConditionJson>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct LoadBalancerJson {
    #[serde(deserialize_with = "or_default")]
    ingress: Vec<IgnoredAny>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct SpecJson {
    #[serde(deserialize_with = "or_default")]
    selector: BTreeMap<Text, Text>,
    #[serde(deserialize_with = "or_default")]
    ports: Vec<PortJson>,
    #[serde(rename = "type")]
    kind: Option<String>,
    #[serde(rename = "clusterIP")]
    cluster_ip: Option<String>,
    #[serde(deserialize_with = "or_default")]
    publish_not_ready_addresses: bool,
    load_balancer_class: Option<String>,
    external_traffic_policy: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct PortJson {
    #[serde(default, deserialize_with = "or_default")]
    name: Text,
    protocol: Option<Text>,
    app_protocol: Option<Text>,
    #[serde(default)]
    port: i64,
    node_port: Option<i64>,
    target_port: Option<TargetPort>,
}

impl Read for Service {
    type Json = ServiceJson;

    fn of(json: ServiceJson) -> Self {
        let spec = json.spec;
        let ports = spec.ports.into_iter().map(|port| ServicePort {
            name: port.name,
            protocol: port.protocol.unwrap_or_else(|| "TCP".into()),
            port: port.port,
            node_port: port.node_port,
            app_protocol: port.app_protocol,
            target: match port.target_port {
                Some(TargetPort::Number(number)) if number > 0 => TargetPort::Number(number),
                Some(TargetPort::Name(name)) if !name.is_empty() => TargetPort::Name(name),
                _ => TargetPort::Number(port.port),
            },
        });
        Self {
            ports: ports.collect(),
            selector: spec.selector,
            external_name: spec.kind.as_deref() == Some("ExternalName"),
            headless: spec.cluster_ip.as_deref() == Some("None"),
            publish_not_ready: spec.publish_not_ready_addresses,
            load_balancer: spec.kind.as_deref() == Some("LoadBalancer"),
            has_class: spec.load_balancer_class.is_some(),
            external_local: spec.external_traffic_policy.as_deref() == Some("Local"),
            has_ingress: !json.status.load_balancer.ingress.is_empty(),
            ports_error: json
                .status
                .conditions
                .iter()
                .any(|condition| condition.name == Self::PORTS_ERROR && condition.status == "True"),
        }
    }
}
