//! What the load balancer reads of Services and EndpointSlices, and the indexes that spare it from decoding the irrelevant ones.

use crate::controllers::endpoint_slice::service_of;
use crate::world::{CachedObject, Index, World, resource};
use eventstore::{Key, Text};
use std::sync::Arc;
use types::decode;
use types::k8s_openapi::api::core::v1::{Service, ServicePort, ServiceSpec};
use types::k8s_openapi::api::discovery::v1::EndpointSlice;

/// The condition that Kubernetes defines for a load balancer whose ports cannot be served.
pub const PORTS_ERROR: &str = "LoadBalancerPortsError";

/// A cloud-controller-manager puts this finalizer on a Service before it creates the load balancer, and owns the status from then on.
const CLOUD_FINALIZER: &str = "service.kubernetes.io/load-balancer-cleanup";

/// This controller's reason for that condition.
pub const PORT_CONFLICT: &str = "PortConflict";
const MANAGED_INGRESS: &str = "/f:status/f:loadBalancer/f:ingress";

pub const INDEXES: [Index; 2] = [SERVICES_BY_ROLE, SLICES_BY_SERVICE];

const RECONCILED: &str = "reconciled";
const USES_NODE_ADDRESSES: &str = "uses-node-addresses";

const SERVICES_BY_ROLE: Index = Index {
    resource: resource::SERVICES,
    name: "load-balancer-role",
    keys: |cached| {
        let Ok(service) = cached.decode(decode::service) else {
            return Vec::new();
        };
        let has_node_port = ports(&service).any(|port| port.node_port.is_some());
        let roles = [
            needs_reconciling(&service).then_some(RECONCILED),
            (has_node_port || is_ours(&service)).then_some(USES_NODE_ADDRESSES),
        ];
        roles.into_iter().flatten().map(Text::from).collect()
    },
};

const SLICES_BY_SERVICE: Index = Index {
    resource: resource::ENDPOINT_SLICES,
    name: "service",
    keys: |slice| Vec::from_iter(service_of(slice).map(|key| key.to_string().into())),
};

/// The Services for which `needs_reconciling` holds.
pub fn reconciled(world: &World) -> impl Iterator<Item = &Arc<CachedObject>> {
    world.lookup(&SERVICES_BY_ROLE, RECONCILED)
}

/// The Services that have a node port or are served by this load balancer.
pub fn using_node_addresses(world: &World) -> impl Iterator<Item = (&CachedObject, Service)> {
    let services = world.lookup(&SERVICES_BY_ROLE, USES_NODE_ADDRESSES);
    services.filter_map(|cached| Some((&**cached, cached.decode(decode::service).ok()?)))
}

/// The slices of a Service, whichever controller manages them.
pub fn slices_of(world: &World, service: &Key) -> impl Iterator<Item = EndpointSlice> {
    let slices = world.lookup(&SLICES_BY_SERVICE, &service.to_string());
    slices.filter_map(|slice| slice.decode(decode::endpoint_slice).ok())
}

/// Its type is LoadBalancer, no `loadBalancerClass` names another implementation, and no other controller has taken it.
pub fn is_ours(service: &Service) -> bool {
    spec_is(service, |spec| {
        is_load_balancer(spec) && spec.load_balancer_class.is_none()
    }) && !is_served_elsewhere(service)
}

fn is_served_by_cloud(service: &Service) -> bool {
    let mut finalizers = service.metadata.finalizers.iter().flatten();
    finalizers.any(|finalizer| finalizer == CLOUD_FINALIZER)
}

/// MetalLB and Cilium set neither a class nor a finalizer. But a client that writes an address becomes its field manager, which this
/// controller never does.
pub fn is_served_elsewhere(service: &Service) -> bool {
    let managers = service.metadata.managed_fields.iter().flatten();
    let mut owned = managers.filter_map(|entry| entry.fields_v1.as_ref());
    let has_foreign_address = owned.any(|it| it.0.pointer(MANAGED_INGRESS).is_some());
    is_served_by_cloud(service)
        || (has_foreign_address && has_ingress(service) && spec_is(service, is_load_balancer))
}

/// It is served here, or its status has leftovers of the time when it was.
pub fn needs_reconciling(service: &Service) -> bool {
    if is_served_elsewhere(service) {
        let mut conditions = service
            .status
            .iter()
            .flat_map(|it| &it.conditions)
            .flatten();
        return conditions.any(|it| it.type_ == PORTS_ERROR && it.reason == PORT_CONFLICT);
    }
    is_ours(service)
        || (!spec_is(service, is_load_balancer)
            && (has_ingress(service) || has_ports_error(service)))
}

/// `externalTrafficPolicy: Local`.
pub fn keeps_traffic_local(service: &Service) -> bool {
    spec_is(service, |spec| {
        spec.external_traffic_policy.as_deref() == Some("Local")
    })
}

pub fn has_ingress(service: &Service) -> bool {
    let status = service.status.as_ref();
    let ingress = status.and_then(|status| status.load_balancer.as_ref()?.ingress.as_ref());
    ingress.is_some_and(|ingress| !ingress.is_empty())
}

pub fn has_ports_error(service: &Service) -> bool {
    let mut conditions = service
        .status
        .iter()
        .flat_map(|status| &status.conditions)
        .flatten();
    conditions.any(|condition| condition.type_ == PORTS_ERROR && condition.status == "True")
}

pub fn ports(service: &Service) -> impl Iterator<Item = &ServicePort> {
    service.spec.iter().flat_map(|spec| &spec.ports).flatten()
}

fn is_load_balancer(spec: &ServiceSpec) -> bool {
    spec.type_.as_deref() == Some("LoadBalancer")
}

fn spec_is(service: &Service, test: impl FnOnce(&ServiceSpec) -> bool) -> bool {
    service.spec.as_ref().is_some_and(test)
}
