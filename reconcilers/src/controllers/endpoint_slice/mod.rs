//! The EndpointSlice controller: publishes the addresses of the pods that each Service selects.
//!
//! `endpoints` groups the pods by the ports they listen on, and `layout` distributes them over slices. Follows KEP-752.

mod endpoints;
mod layout;

use super::selector_index;
use crate::controllers::generated_name::suffix;
use crate::runtime::change::{
    absent, active_namespace, controller_reference, create, delete, unchanged, update,
};
use crate::runtime::{Decision, Draft, Reconciler, RoundState, Triggers, Waiting};
use crate::world::{CachedObject, Delta, Index, World, resource};
use eventstore::{Expectation, Intent, Key, Time};
use layout::{Slice, lay_out};
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use types::decode;
use types::json::ensure_map;
use types::k8s_openapi::api::core::v1::ServiceSpec;

pub use endpoints::protocol;

pub const NAME: &str = "endpointslice-controller";

const SERVICE_LABEL: &str = "kubernetes.io/service-name";
const MANAGED_LABEL: &str = "endpointslice.kubernetes.io/managed-by";
const MANAGER: &str = "endpointslice-controller.k8s.io";
const HEADLESS_LABEL: &str = "service.kubernetes.io/headless";

/// Services by their selector. A Service without one is left out, because its slices are managed elsewhere.
const BY_SELECTOR: Index = Index {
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
        match cached.decode(decode::service) {
            Ok(service) => decide(world, cached, &service.spec.unwrap_or_default()),
            Err(why) => Decision::wait(Waiting::Unreadable { why }),
        }
    }
}

fn decide(world: &World, service: &Arc<CachedObject>, spec: &ServiceSpec) -> Decision {
    if spec.selector.as_ref().is_none_or(BTreeMap::is_empty)
        || spec.type_.as_deref() == Some("ExternalName")
        || service.object.is_terminating()
        || !world.namespace_is_active(&service.object.key.namespace)
    {
        return Decision::nothing();
    }
    let existing: Vec<&Arc<CachedObject>> = world
        .controlled(service.object.uid(), resource::ENDPOINT_SLICES)
        .filter(|slice| {
            !slice.object.is_terminating()
                && slice
                    .meta
                    .labels
                    .get(MANAGED_LABEL)
                    .is_some_and(|manager| &**manager == MANAGER)
        })
        .collect();
    let slices = lay_out(&existing, endpoints::groups(world, service, spec));
    let mut expectations: Vec<Expectation> = Vec::new();
    let mut writes = Vec::new();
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
        writes.push(delete(slice));
    }
    let mut made = 0_u64;
    for slice in &slices {
        match &slice.cached {
            Some(cached) => {
                let before = cached.object.to_value();
                let mut object = before.clone();
                fill(&mut object, slice, service, spec);
                if object != before {
                    expectations.push(unchanged(cached));
                    writes.push(update(cached, object));
                }
            }
            None => {
                let (key, mut object) = new_slice(world, service, &mut made);
                fill(&mut object, slice, service, spec);
                expectations.push(absent(&key));
                writes.push(create(&key, object));
            }
        }
    }
    if writes.is_empty() {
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
        writes,
    })
}

/// Writes a slice's labels, ports and endpoints.
fn fill(object: &mut Value, slice: &Slice, service: &CachedObject, spec: &ServiceSpec) {
    let mut labels: Map<String, Value> = service
        .meta
        .labels
        .iter()
        .map(|(name, value)| (name.to_string(), json!(&**value)))
        .collect();
    for ours in [SERVICE_LABEL, MANAGED_LABEL, HEADLESS_LABEL] {
        labels.shift_remove(ours);
    }
    if spec.cluster_ip.as_deref() == Some("None") {
        labels.insert(HEADLESS_LABEL.into(), json!(""));
    }
    labels.insert(MANAGED_LABEL.into(), json!(MANAGER));
    labels.insert(SERVICE_LABEL.into(), json!(&*service.object.key.name));
    ensure_map(&mut object["metadata"]).insert("labels".into(), Value::Object(labels));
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
