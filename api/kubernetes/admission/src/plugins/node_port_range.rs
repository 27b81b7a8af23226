//! The cluster's range of node ports, which is an annotation of the namespace `kube-system`, and the plugin that validates it.
//!
//! As an object it is the same on every server, and history, backups and imports carry it.

use crate::{Attributes, Effects, Overlay, Plugin, Verb};
use eventstore::Key;
use kinds::kind::Checked;
use kinds::resources::strategy::refuse;
use serde_json::Value;
use std::fmt;
use types::error::FieldError;
use types::json::{items, values_at};

pub const ANNOTATION: &str = "reckon.dev/node-port-range";
const NAMESPACE: &str = "kube-system";
/// The default ports of agents. A node port takes the traffic of every address of a node.
const AGENT_PORTS: [(u16, &str); 4] = [
    (53, "cluster DNS"),
    (8472, "the pod network"),
    (10250, "the nodes' metrics"),
    (10256, "the Service proxy's health"),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodePortRange {
    pub first: u16,
    pub last: u16,
}

impl NodePortRange {
    pub const DEFAULT: Self = Self {
        first: 30_000,
        last: 32_767,
    };

    /// `FIRST-LAST`, or `FIRST+COUNT` for so many more, as kube-apiserver's flag has it.
    pub fn parse(text: &str) -> Option<Self> {
        let (first, second) = text.split_once(['-', '+'])?;
        let first: u16 = first.trim().parse().ok()?;
        let second: u16 = second.trim().parse().ok()?;
        let last = if text.contains('+') {
            first.checked_add(second)?
        } else {
            second
        };
        (1..=last).contains(&first).then_some(Self { first, last })
    }

    /// From the object `kube-system`.
    pub fn of_namespace(namespace: &Value) -> Self {
        let text = namespace["metadata"]["annotations"][ANNOTATION].as_str();
        text.and_then(Self::parse).unwrap_or(Self::DEFAULT)
    }

    pub fn of(cluster: &Overlay) -> Self {
        let namespace = cluster.get(&Key::namespace_object(NAMESPACE));
        namespace.map_or(Self::DEFAULT, |it| Self::of_namespace(&it.to_value()))
    }

    pub fn contains(self, port: u16) -> bool {
        (self.first..=self.last).contains(&port)
    }

    /// The first port of Reckon's own that it covers, with its use.
    pub fn own_port(self, server_ports: &[u16]) -> Option<(u16, &'static str)> {
        let servers = server_ports.iter().map(|port| (*port, "the API servers"));
        let mut own = AGENT_PORTS.into_iter().chain(servers);
        own.find(|(port, _)| self.contains(*port))
    }
}

impl fmt::Display for NodePortRange {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}-{}", self.first, self.last)
    }
}

/// The ports behind the Service `default/kubernetes`.
fn server_ports(cluster: &Overlay) -> Vec<u16> {
    let mut ports = Vec::new();
    if let Some(service) = cluster.get(&Key::new("services", "default", "kubernetes")) {
        let service = service.to_value();
        let targets = values_at(&service, "spec.ports.targetPort");
        ports.extend(targets.into_iter().filter_map(Value::as_u64));
    }
    for slice in cluster.list("discovery.k8s.io/endpointslices", "default") {
        let slice = slice.to_value();
        if slice["metadata"]["labels"]["kubernetes.io/service-name"] == "kubernetes" {
            ports.extend(
                items(&slice["ports"])
                    .iter()
                    .filter_map(|it| it["port"].as_u64()),
            );
        }
    }
    Vec::from_iter(ports.into_iter().flat_map(u16::try_from))
}

pub(super) struct NodePortRangeSetting;

impl Plugin for NodePortRangeSetting {
    fn handles(&self, request: &Attributes) -> bool {
        request.key.resource == "namespaces"
            && request.key.name == NAMESPACE
            && request.verb != Verb::Delete
    }

    fn validate(
        &self,
        request: &Attributes,
        namespace: &Value,
        cluster: &Overlay,
        _: &mut Effects,
    ) -> Checked<()> {
        let setting = |object: &Value| object["metadata"]["annotations"][ANNOTATION].clone();
        let given = setting(namespace);
        if given.is_null() || request.old.is_some_and(|old| setting(old) == given) {
            return Ok(());
        }
        let why = match given.as_str().and_then(NodePortRange::parse) {
            None => "must be a range of ports, such as 30000-32767".to_owned(),
            Some(range) => match range.own_port(&server_ports(cluster)) {
                Some((port, user)) => format!("may not cover {port}, the port of {user}"),
                None => return Ok(()),
            },
        };
        let error = FieldError::invalid(format!("metadata.annotations[{ANNOTATION}]"), given, why);
        refuse(request.kind, namespace, vec![error])
    }
}
