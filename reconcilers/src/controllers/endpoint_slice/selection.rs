//! Which pods stand behind a Service, and on which ports. EndpointSlices and Endpoints both publish this.

use super::layout::MAX_ENDPOINTS;
use crate::controllers::selector_index;
use crate::runtime::Waiting;
use crate::world::{CachedObject, Delta, Index, Pod, World, resource};
use encoding::weight;
use eventstore::Key;
use serde_json::{Map, Value, json};
use std::collections::BTreeSet;
use types::decode;
use types::k8s_openapi::api::core::v1::{ServicePort, ServiceSpec};
use types::k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use types::selector::LabelSelector;

pub const HEADLESS_LABEL: &str = "service.kubernetes.io/headless";

/// Services by their selector. A Service without one is left out, because its endpoints are managed elsewhere.
pub const BY_SELECTOR: Index = Index {
    resource: resource::SERVICES,
    name: "selector",
    keys: |cached| {
        let spec = cached
            .decode(decode::service)
            .ok()
            .and_then(|service| service.spec);
        let selector = spec.and_then(|spec| spec.selector).unwrap_or_default();
        let labels = selector.iter().map(|(name, value)| (&**name, &**value));
        Vec::from_iter((!selector.is_empty()).then(|| selector_index::index_key(cached, labels)))
    },
};

pub fn has_selector(spec: &ServiceSpec) -> bool {
    spec.selector.iter().flatten().next().is_some()
}

/// Whether the controllers publish the Service's pods.
pub fn is_published(world: &World, service: &CachedObject, spec: &ServiceSpec) -> bool {
    has_selector(spec)
        && spec.type_.as_deref() != Some("ExternalName")
        && !service.object.is_terminating()
        && world.namespace_is_active(&service.object.key.namespace)
}

/// A Service's ports and labels are repeated in each slice, and pods that give its named ports different numbers share no slice.
pub fn check_size(
    world: &World,
    service: &CachedObject,
    spec: &ServiceSpec,
) -> Result<(), Waiting> {
    /// Up to this, the copies weigh no more than the pods.
    const SMALL_WEIGHT: usize = 16 << 10;
    const PORT_WEIGHT: usize = 1 << 10;
    let ports = spec.ports.iter().flatten();
    let each = ports.clone().count() * PORT_WEIGHT + weight::of(&labels(service, spec).into());
    if each <= SMALL_WEIGHT {
        return Ok(());
    }
    let has_names = ports
        .into_iter()
        .any(|port| matches!(port.target_port, Some(IntOrString::String(_))));
    let pods = Vec::from_iter(backends(world, service, spec, Family::all_of(spec)[0]));
    let groups = BTreeSet::from_iter(
        pods.iter()
            .map(|it| has_names.then_some(&it.pod.named_ports)),
    );
    check_copies(groups.len() + pods.len() / MAX_ENDPOINTS, each)
}

pub fn check_copies(slices: usize, weight_each: usize) -> Result<(), Waiting> {
    weight::Budget::default()
        .charge(slices * weight_each)
        .map_err(|why| Waiting::TooLarge {
            why: format!("its ports and metadata, repeated in each EndpointSlice, are {why}"),
        })
}

/// The Services that select a pod, before or after its change. A pod without an address is no endpoint.
pub fn selecting_services(delta: &Delta, world: &World) -> Vec<Key> {
    let is_backend = |cached: &CachedObject| {
        let pod = cached.pod();
        pod.is_some_and(|pod| !pod.finished() && !pod.ips.is_empty())
    };
    if !delta.versions().any(|pod| is_backend(pod)) {
        return Vec::new();
    }
    let distinct_versions = if delta.labels_changed() { 2 } else { 1 };
    let versions = delta.versions().take(distinct_versions);
    versions.flat_map(|pod| services_of(world, pod)).collect()
}

pub fn services_of(world: &World, pod: &CachedObject) -> impl Iterator<Item = Key> {
    let services = selector_index::lookup(world, &BY_SELECTOR, pod).into_iter();
    services.map(|service| service.object.key.clone())
}

/// The Service's labels, with the headless label if it applies.
pub fn labels(service: &CachedObject, spec: &ServiceSpec) -> Map<String, Value> {
    let labels = service.meta.labels.iter();
    let mut labels =
        Map::from_iter(labels.map(|(name, value)| (name.to_string(), json!(&**value))));
    labels.shift_remove(HEADLESS_LABEL);
    if spec.cluster_ip.as_deref() == Some("None") {
        labels.insert(HEADLESS_LABEL.into(), json!(""));
    }
    labels
}

/// An IP family.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Family {
    V4,
    V6,
}

impl Family {
    /// The Service's families, the primary one first. There is at least one.
    pub fn all_of(spec: &ServiceSpec) -> Vec<Self> {
        let names = spec.ip_families.iter().flatten();
        let mut families = Vec::from_iter(names.map(|name| Self::named(name)));
        if families.is_empty() {
            families.push(Self::V4);
        }
        families
    }

    pub fn named(name: &str) -> Self {
        if name == "IPv6" { Self::V6 } else { Self::V4 }
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::V4 => "IPv4",
            Self::V6 => "IPv6",
        }
    }
}

/// An unfinished pod that has an address of the wanted family.
pub struct Backend<'a> {
    pub cached: &'a CachedObject,
    pub pod: &'a Pod,
    pub address: &'a str,
}

pub fn backends<'a>(
    world: &'a World,
    service: &'a CachedObject,
    spec: &ServiceSpec,
    family: Family,
) -> impl Iterator<Item = Backend<'a>> {
    let selector = LabelSelector::from_labels(spec.selector.iter().flatten());
    let pods = world.list(resource::PODS, Some(&service.object.key.namespace));
    pods.filter(move |cached| selector.matches(&cached.meta.labels))
        .filter_map(move |cached| Backend::of(cached, family))
}

impl<'a> Backend<'a> {
    fn of(cached: &'a CachedObject, family: Family) -> Option<Self> {
        let pod = cached.pod().filter(|pod| !pod.finished())?;
        let mut ips = pod.ips.iter();
        let address = ips.find(|ip| ip.contains(':') == (family == Family::V6))?;
        Some(Self {
            cached,
            pod,
            address,
        })
    }

    /// The pod's host name, if it is in the Service's subdomain.
    pub fn hostname(&self, service: &CachedObject) -> Option<&'a str> {
        let is_member = self.pod.subdomain.as_ref() == Some(&service.object.key.name);
        self.pod.hostname.as_deref().filter(|_| is_member)
    }

    pub fn target_ref(&self) -> Value {
        let (key, uid) = (&self.cached.object.key, self.cached.object.uid());
        json!({ "kind": "Pod", "namespace": &*key.namespace, "name": &*key.name, "uid": uid.to_string() })
    }

    /// The Service's ports with their numbers on this pod. One that names a port which the pod does not have is left out.
    pub fn ports<'s>(&self, spec: &'s ServiceSpec) -> Vec<(&'s ServicePort, i64)> {
        let ports = spec.ports.iter().flatten().filter_map(|port| {
            let number = match &port.target_port {
                Some(IntOrString::String(name)) if !name.is_empty() => {
                    let named = (name.into(), protocol(port).into());
                    *self.pod.named_ports.get(&named)?
                }
                Some(IntOrString::Int(number)) if *number > 0 => i64::from(*number),
                _ => i64::from(port.port),
            };
            Some((port, number))
        });
        ports.collect()
    }
}

pub fn protocol(port: &ServicePort) -> &str {
    port.protocol.as_deref().unwrap_or("TCP")
}
