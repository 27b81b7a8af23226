//! The EndpointSlice controller: publishes the addresses of the pods that each Service selects.
//!
//! `selection` finds the pods, `endpoints` groups them by the ports they listen on, `hints` adds topology hints, and `layout` distributes
//! them over slices. Follows KEP-752.

mod endpoints;
mod hints;
mod layout;
pub(super) mod selection;

use crate::controllers::generated_name::suffix;
use crate::runtime::change::{
    absent, active_namespace, controller_reference, create, delete, unchanged, update,
};
use crate::runtime::events::{record_event, record_event_once};
use crate::runtime::{Decision, Draft, Reconciler, RoundState, Triggers, Waiting, give_up};
use crate::world::{CachedObject, Index, World, resource};
use eventstore::{Expectation, Intent, Key, Time};
use layout::{Slice, lay_out};
use selection::Family;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::Arc;
use types::decode;
use types::events::{EventSpec, Severity};
use types::json::{ensure_map, items};
use types::k8s_openapi::api::core::v1::ServiceSpec;

pub use selection::protocol;

pub const NAME: &str = "endpointslice-controller";

pub(super) const SERVICE_LABEL: &str = "kubernetes.io/service-name";
pub(super) const MANAGED_LABEL: &str = "endpointslice.kubernetes.io/managed-by";
const MANAGER: &str = "endpointslice-controller.k8s.io";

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
            .watches(resource::PODS, selection::selecting_services)
            .watches(resource::NODES, hints::affected_services)
    }

    fn indexes(&self) -> Vec<Index> {
        vec![selection::BY_SELECTOR, hints::AUTOMATIC]
    }

    fn decide(&self, world: &World, key: &Key, round: &mut RoundState, now: Time) -> Decision {
        let Some(cached) = world.get(key) else {
            return Decision::nothing();
        };
        let spec = match cached.decode(decode::service) {
            Ok(service) => service.spec.unwrap_or_default(),
            Err(why) => return Decision::wait(Waiting::Unreadable { why }),
        };
        if !selection::is_published(world, cached, &spec) {
            return Decision::nothing();
        }
        if let Err(why) = selection::check_size(world, cached, &spec) {
            return give_up(NAME, world, key, why, now);
        }
        let (mut families, mut primary) = (Vec::new(), None);
        for family in Family::all_of(&spec) {
            let mut groups = endpoints::groups(world, cached, &spec, family);
            let hinted = hints::add(world, cached, &spec, &mut groups, round);
            primary.get_or_insert((family, hinted));
            families.push((family, groups));
        }
        let mut decision = publish(world, cached, &spec, families);
        if let Some((family, hinted)) = primary.filter(|_| hints::is_automatic(cached)) {
            report_hints(world, cached, family, hinted, &mut decision, now);
        }
        decision
    }
}

/// Records that automatic hints begin, or why there are none, for the primary family.
fn report_hints(
    world: &World,
    service: &CachedObject,
    family: Family,
    hinted: Result<(), String>,
    decision: &mut Decision,
    now: Time,
) {
    let event = |severity, reason, message: &str| EventSpec {
        component: NAME,
        severity,
        reason,
        message: format!("{message}, addressType: {}", family.name()),
    };
    let has_hints = |slice: &Arc<CachedObject>| {
        let slice = slice.object.to_value();
        let mut endpoints = items(&slice["endpoints"]).iter();
        endpoints.any(|endpoint| !endpoint["hints"].is_null())
    };
    let Err(why) = hinted else {
        let mut stored = world.controlled(service.object.uid(), resource::ENDPOINT_SLICES);
        if let Some(draft) = decision.drafts.first_mut()
            && !stored.any(has_hints)
        {
            let message = "Topology Aware Hints has been enabled";
            let event = event(Severity::Normal, "TopologyAwareHintsEnabled", message);
            draft
                .writes
                .extend(record_event(world, service, &event, now));
        }
        return;
    };
    let event = event(Severity::Warning, "TopologyAwareHintsDisabled", &why);
    let warning = record_event_once(world, service, &event, now).map(|write| Draft {
        intent: Intent::Reconcile {
            what: "report that topology hints are disabled".into(),
        },
        expectations: Vec::new(),
        writes: vec![write],
    });
    decision.drafts.extend(warning);
    decision.waiting = Some(Waiting::TopologyHints { why });
}

fn publish(
    world: &World,
    service: &CachedObject,
    spec: &ServiceSpec,
    families: Vec<(Family, Vec<endpoints::Group>)>,
) -> Decision {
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
    // A slice's address type cannot change, so each family has slices of its own.
    let mut slices = Vec::new();
    for (family, groups) in families {
        let mut own = existing.clone();
        own.retain(|slice| family_of(slice) == family);
        slices.extend(
            lay_out(&own, groups)
                .into_iter()
                .map(|slice| (family, slice)),
        );
    }
    let mut expectations: Vec<Expectation> = Vec::new();
    let mut writes = Vec::new();
    let kept: BTreeSet<&Key> = slices
        .iter()
        .filter_map(|(_, slice)| slice.cached.as_ref())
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
    for (family, slice) in &slices {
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
                object["addressType"] = json!(family.name());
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

fn family_of(slice: &CachedObject) -> Family {
    #[derive(Default, Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Typed {
        address_type: String,
    }
    let slice: Typed = serde_json::from_slice(&slice.object.bytes).unwrap_or_default();
    Family::named(&slice.address_type)
}

/// Writes a slice's labels, ports and endpoints.
fn fill(object: &mut Value, slice: &Slice, service: &CachedObject, spec: &ServiceSpec) {
    let mut labels = selection::labels(service, spec);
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

/// An empty IPv4 slice with an unused name. `made` counts the attempts of one decision.
pub(super) fn new_slice(world: &World, service: &CachedObject, made: &mut u64) -> (Key, Value) {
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
