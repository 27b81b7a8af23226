//! EndpointSlices: where the pods of a Service are.
//!
//! `endpoints` reads a Service and its pods into endpoints, grouped by the ports they listen on; here they are laid into slices of at most
//! a hundred, moving as few as may be: an endpoint stays in the slice it is in. Source: KEP-752; k8s.io/endpointslice.

mod endpoints;

use super::selector_index;
use crate::runtime::change::{
    absent, active_namespace, bump_generation, controller_reference, delete, map_at, put, unchanged,
};
use crate::runtime::{Decision, Draft, Reconciler, RoundState, Triggers, Waiting};
use crate::world::template::suffix;
use crate::world::{CachedObject, Delta, Index, Service, TypedView, World, resource};
use endpoints::Group;
use eventstore::{Expectation, Intent, Key, Time};
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub const NAME: &str = "endpointslice-controller";

/// Endpoints a slice.
const MAX_ENDPOINTS: usize = 100;

const SERVICE_LABEL: &str = "kubernetes.io/service-name";
const MANAGED_LABEL: &str = "endpointslice.kubernetes.io/managed-by";
const MANAGER: &str = "endpointslice-controller.k8s.io";
const HEADLESS_LABEL: &str = "service.kubernetes.io/headless";

/// Services by their selector. A Service without one is left out, because its slices are managed elsewhere.
const BY_SELECTOR: Index = Index {
    resource: resource::SERVICES,
    name: "selector",
    keys: |cached| {
        let Some(service) = cached
            .service()
            .filter(|service| !service.selector.is_empty())
        else {
            return Vec::new();
        };
        let labels = service.selector.iter();
        vec![selector_index::index_key(
            cached,
            labels.map(|(name, value)| (&**name, &**value)),
        )]
    },
};

/// The Services that select a pod, before or after its change.
fn selecting_services(delta: &Delta, world: &World) -> Vec<Key> {
    let distinct_versions = if delta.labels_changed() { 2 } else { 1 };
    delta
        .versions()
        .take(distinct_versions)
        .flat_map(|pod| selector_index::lookup(world, &BY_SELECTOR, pod))
        .map(|service| service.object.key.clone())
        .collect()
}

/// The Service that a slice belongs to.
pub fn service_of(slice: &CachedObject) -> Option<Key> {
    let name = slice.meta.labels.get(SERVICE_LABEL)?.clone();
    Some(Key::new(
        resource::SERVICES,
        slice.object.key.namespace.clone(),
        name,
    ))
}

/// The slices of a Service as JSON, whoever manages them.
pub fn slices_of<'a>(world: &'a World, service: &'a Key) -> impl Iterator<Item = Value> + 'a {
    world
        .list(resource::ENDPOINT_SLICES, Some(&service.namespace))
        .filter(|slice| slice.meta.labels.get(SERVICE_LABEL) == Some(&service.name))
        .map(|slice| slice.object.to_value())
}

/// The Service whose slices list the API servers. The leader writes them, not this controller.
pub fn api_service() -> Key {
    Key::new(resource::SERVICES, "default", "kubernetes")
}

#[derive(Debug)]
pub struct EndpointSlices;

impl Reconciler for EndpointSlices {
    fn name(&self) -> &'static str {
        NAME
    }

    fn triggers(&self) -> Triggers {
        Triggers::for_resource(resource::SERVICES)
            .watches(resource::ENDPOINT_SLICES, |delta, _| {
                delta
                    .versions()
                    .filter_map(|slice| service_of(slice))
                    .collect()
            })
            .watches(resource::PODS, selecting_services)
    }

    fn indexes(&self) -> Vec<Index> {
        vec![BY_SELECTOR]
    }

    fn decide(&self, world: &World, key: &Key, _: &mut RoundState, _: Time) -> Decision {
        let Some(cached) = world.get(key) else {
            return Decision::nothing();
        };
        match &cached.view {
            TypedView::Service(service) => decide(world, cached, service),
            TypedView::Unreadable(why) => Decision::wait(Waiting::Unreadable { why: why.clone() }),
            _ => Decision::nothing(),
        }
    }
}

/// A slice as it is to be.
struct Slice {
    /// The one that is there already.
    cached: Option<Arc<CachedObject>>,
    ports: Value,
    endpoints: Vec<Value>,
}

fn decide(world: &World, service: &Arc<CachedObject>, view: &Service) -> Decision {
    if view.selector.is_empty()
        || view.external_name
        || !service.object.living()
        || !world.namespace_is_active(&service.object.key.namespace)
    {
        return Decision::nothing();
    }
    let existing: Vec<&Arc<CachedObject>> = world
        .controlled(service.object.uid(), resource::ENDPOINT_SLICES)
        .filter(|slice| {
            slice.object.living()
                && slice
                    .meta
                    .labels
                    .get(MANAGED_LABEL)
                    .is_some_and(|manager| &**manager == MANAGER)
        })
        .collect();
    let slices = lay_out(&existing, endpoints::groups(world, service, view));
    let mut expectations: Vec<Expectation> = Vec::new();
    let mut changes = Vec::new();
    let kept: BTreeSet<&Key> = slices
        .iter()
        .filter_map(|slice| slice.cached.as_ref())
        .map(|cached| &cached.object.key)
        .collect();
    for slice in existing
        .iter()
        .filter(|slice| !kept.contains(&slice.object.key))
    {
        expectations.push(unchanged(slice));
        changes.extend(delete(slice));
    }
    let mut made = 0_u64;
    for slice in &slices {
        match &slice.cached {
            Some(cached) => {
                let before = cached.object.to_value();
                let mut object = before.clone();
                fill(&mut object, slice, service, view);
                if object != before {
                    bump_generation(&mut object);
                    expectations.push(unchanged(cached));
                    changes.push(put(&cached.object.key, &object));
                }
            }
            None => {
                let (key, mut object) = new_slice(world, service, &mut made);
                fill(&mut object, slice, service, view);
                expectations.push(absent(&key));
                changes.push(put(&key, &object));
            }
        }
    }
    if changes.is_empty() {
        return Decision::nothing();
    }
    expectations.extend([
        unchanged(service),
        active_namespace(&service.object.key.namespace),
    ]);
    Decision::propose(Draft {
        intent: Intent::Reconcile {
            what: "publish endpoints".into(),
        },
        expectations,
        changes,
    })
}

/// Lays endpoints into slices: what is in a slice stays there, what is new fills the slices that are there, then new ones.
fn lay_out(existing: &[&Arc<CachedObject>], groups: Vec<Group>) -> Vec<Slice> {
    let mut free: Vec<(Arc<CachedObject>, Value)> = existing
        .iter()
        .map(|cached| ((*cached).clone(), cached.object.to_value()))
        .collect();
    let mut slices = Vec::new();
    for group in groups {
        let mut left: BTreeMap<String, Value> = group.endpoints;
        let (same_ports, others): (Vec<_>, Vec<_>) = free
            .into_iter()
            .partition(|(_, object)| object["ports"] == group.ports);
        free = others;
        let mut laid: Vec<Slice> = Vec::new();
        for (cached, object) in same_ports {
            let written = object["endpoints"].as_array().cloned().unwrap_or_default();
            let endpoints = written
                .iter()
                .filter_map(|endpoint| left.remove(&endpoints::name(endpoint)))
                .take(MAX_ENDPOINTS)
                .collect();
            laid.push(Slice {
                cached: Some(cached),
                ports: group.ports.clone(),
                endpoints,
            });
        }
        let mut left = left.into_values();
        for slice in &mut laid {
            let room = MAX_ENDPOINTS.saturating_sub(slice.endpoints.len());
            slice.endpoints.extend(left.by_ref().take(room));
        }
        laid.retain(|slice| !slice.endpoints.is_empty());
        loop {
            let endpoints: Vec<Value> = left.by_ref().take(MAX_ENDPOINTS).collect();
            if endpoints.is_empty() {
                break;
            }
            laid.push(Slice {
                cached: free.pop().map(|(cached, _)| cached),
                ports: group.ports.clone(),
                endpoints,
            });
        }
        slices.extend(laid);
    }
    if slices.is_empty() {
        // A Service whose pods are nowhere has one empty slice, which says so.
        let cached = existing.first().map(|cached| (*cached).clone());
        slices.push(Slice {
            cached,
            ports: Value::Null,
            endpoints: Vec::new(),
        });
    }
    slices
}

/// Writes a slice's labels, ports and endpoints.
fn fill(object: &mut Value, slice: &Slice, service: &CachedObject, view: &Service) {
    let mut labels: Map<String, Value> = service
        .meta
        .labels
        .iter()
        .map(|(name, value)| (name.to_string(), json!(&**value)))
        .collect();
    for ours in [SERVICE_LABEL, MANAGED_LABEL, HEADLESS_LABEL] {
        labels.shift_remove(ours);
    }
    if view.headless {
        labels.insert(HEADLESS_LABEL.into(), json!(""));
    }
    labels.insert(MANAGED_LABEL.into(), json!(MANAGER));
    labels.insert(SERVICE_LABEL.into(), json!(&*service.object.key.name));
    map_at(object, "metadata").insert("labels".into(), Value::Object(labels));
    object["endpoints"] = if slice.endpoints.is_empty() {
        Value::Null
    } else {
        Value::Array(slice.endpoints.clone())
    };
    object["ports"] = slice.ports.clone();
}

fn new_slice(world: &World, service: &CachedObject, made: &mut u64) -> (Key, Value) {
    let owner = &service.object.key;
    loop {
        *made += 1;
        let seed: [&[u8]; 3] = [
            service.object.stamps.uid.as_bytes(),
            &world.revision.to_be_bytes(),
            &made.to_be_bytes(),
        ];
        let key = Key::new(
            resource::ENDPOINT_SLICES,
            owner.namespace.clone(),
            format!("{}-{}", owner.name, suffix(&seed)),
        );
        if world.get(&key).is_none() {
            let object = json!({
                "kind": "EndpointSlice", "apiVersion": "discovery.k8s.io/v1",
                "metadata": {
                    "name": &*key.name, "generateName": format!("{}-", owner.name), "namespace": &*key.namespace, "generation": 1,
                    "ownerReferences": [controller_reference(service)],
                },
                "addressType": "IPv4",
            });
            return (key, object);
        }
    }
}
