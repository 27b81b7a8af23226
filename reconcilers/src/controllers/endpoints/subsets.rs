//! The `subsets` of a Service's Endpoints: its pods' addresses, grouped by the ports they listen on.

use crate::controllers::endpoint_slice::selection::{self, Backend, Family, protocol};
use crate::world::{CachedObject, World};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use types::k8s_openapi::api::core::v1::{ServicePort, ServiceSpec};

/// Addresses in one object. EndpointSlices have them all.
const MAX_ADDRESSES: usize = 1_000;

const LISTS: [&str; 2] = ["addresses", "notReadyAddresses"];

struct Subset<'a> {
    ports: Vec<(&'a ServicePort, i64)>,
    /// In the order of `LISTS`.
    lists: [Vec<Backend<'a>>; 2],
}

/// The subsets, and whether addresses were left out.
pub fn of(world: &World, service: &CachedObject, spec: &ServiceSpec) -> (Vec<Value>, bool) {
    let publishes_all = spec.publish_not_ready_addresses == Some(true);
    let needs_port = spec.ports.iter().flatten().next().is_some();
    let mut subsets: BTreeMap<_, Subset> = BTreeMap::new();
    let primary = Family::all_of(spec)[0];
    for backend in selection::backends(world, service, spec, primary) {
        let ports = backend.ports(spec);
        if backend.cached.object.is_terminating() && !publishes_all
            || needs_port && ports.is_empty()
        {
            continue;
        }
        let key = Vec::from_iter(ports.iter().map(|(port, number)| (&port.name, *number)));
        let lists = Default::default();
        let subset = subsets.entry(key).or_insert(Subset { ports, lists });
        subset.lists[usize::from(!publishes_all && !backend.pod.ready)].push(backend);
    }
    let mut subsets = Vec::from_iter(subsets.into_values());
    let is_truncated = truncate(&mut subsets);
    subsets.retain(|subset| subset.lists.iter().any(|list| !list.is_empty()));
    let subsets = subsets.iter().map(|subset| to_json(subset, service));
    (subsets.collect(), is_truncated)
}

/// Sorts the addresses and keeps `MAX_ADDRESSES`: ready ones first, and from each subset in proportion to its size.
fn truncate(subsets: &mut [Subset]) -> bool {
    let (mut free, mut is_truncated) = (MAX_ADDRESSES, false);
    for list in 0..LISTS.len() {
        let total: usize = subsets.iter().map(|one| one.lists[list].len()).sum();
        let kept = total.min(free);
        is_truncated |= kept < total;
        for addresses in subsets.iter_mut().map(|one| &mut one.lists[list]) {
            addresses.sort_by_key(|backend| backend.address);
            let share = (addresses.len() * kept).div_ceil(total.max(1));
            addresses.truncate(share.min(free));
            free -= addresses.len();
        }
    }
    is_truncated
}

fn to_json(subset: &Subset, service: &CachedObject) -> Value {
    let address = |backend: &Backend| {
        let mut address = json!({ "ip": backend.address });
        if let Some(hostname) = backend.hostname(service) {
            address["hostname"] = json!(hostname);
        }
        if let Some(node) = &backend.pod.node {
            address["nodeName"] = json!(&**node);
        }
        address["targetRef"] = backend.target_ref();
        address
    };
    let port = |(port, number): &(&ServicePort, i64)| {
        let mut written = json!({});
        if let Some(name) = port.name.as_ref().filter(|name| !name.is_empty()) {
            written["name"] = json!(name);
        }
        written["port"] = json!(number);
        written["protocol"] = json!(protocol(port));
        if let Some(protocol) = &port.app_protocol {
            written["appProtocol"] = json!(protocol);
        }
        written
    };
    let mut written = Map::new();
    for (field, list) in LISTS.iter().zip(&subset.lists) {
        if !list.is_empty() {
            written.insert((*field).into(), list.iter().map(address).collect());
        }
    }
    if !subset.ports.is_empty() {
        written.insert("ports".into(), subset.ports.iter().map(port).collect());
    }
    Value::Object(written)
}
