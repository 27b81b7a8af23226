//! The Endpoints controller: publishes the pods of each Service in an Endpoints object of the same name, for clients that predate
//! EndpointSlices. As in Kubernetes, that object has no owner reference, and is deleted with its Service.

mod subsets;

use super::endpoint_slice::{api_service, selection};
use crate::runtime::change::{Write, absent, active_namespace, create, delete, unchanged, update};
use crate::runtime::{Decision, Draft, Reconciler, RoundState, Triggers, Waiting};
use crate::world::{CachedObject, Index, World, resource};
use eventstore::{Expectation, Intent, Key, Time};
use serde_json::{Value, json};
use types::decode;
use types::json::ensure_map;
use types::k8s_openapi::api::core::v1::ServiceSpec;

/// Also the value of `MANAGED_LABEL`.
pub const NAME: &str = "endpoint-controller";
pub const CLEANUP_NAME: &str = "endpoint-cleanup-controller";

const MANAGED_LABEL: &str = "endpoints.kubernetes.io/managed-by";
const OVER_CAPACITY: &str = "endpoints.kubernetes.io/over-capacity";

/// The key with the same namespace and name in another resource.
pub(super) fn namesake(key: &Key, resource: &str) -> Key {
    Key::new(resource, key.namespace.clone(), key.name.clone())
}

fn is_managed(endpoints: &CachedObject) -> bool {
    let manager = endpoints.meta.labels.get(MANAGED_LABEL);
    manager.is_some_and(|manager| manager == NAME)
}

#[derive(Debug)]
pub struct ServiceEndpoints;

impl Reconciler for ServiceEndpoints {
    fn name(&self) -> &'static str {
        NAME
    }

    fn triggers(&self) -> Triggers {
        Triggers::for_resource(resource::SERVICES)
            // Endpoints that a user creates before their Service must stay.
            .watches(resource::ENDPOINTS, |delta, world| {
                let service = namesake(&delta.key, resource::SERVICES);
                Vec::from_iter(world.get(&service).is_some().then_some(service))
            })
            .watches(resource::PODS, selection::selecting_services)
    }

    fn indexes(&self) -> Vec<Index> {
        vec![selection::BY_SELECTOR]
    }

    fn decide(&self, world: &World, key: &Key, _: &mut RoundState, _: Time) -> Decision {
        if *key == api_service() {
            return Decision::nothing();
        }
        let stored = world.get(&namesake(key, resource::ENDPOINTS));
        let Some(service) = world.get(key) else {
            return stored.map_or_else(Decision::nothing, |stored| remove(stored));
        };
        let spec = match service.decode(decode::service) {
            Ok(service) => service.spec.unwrap_or_default(),
            Err(why) => return Decision::wait(Waiting::Unreadable { why }),
        };
        match stored {
            Some(stored) if stored.object.is_terminating() => Decision::nothing(),
            Some(stored) if is_managed(stored) && !selection::has_selector(&spec) => {
                hand_over(service, stored)
            }
            _ if selection::is_published(world, service, &spec) => {
                publish(world, service, &spec, stored.map(|stored| &**stored))
            }
            _ => Decision::nothing(),
        }
    }
}

fn publish(
    world: &World,
    service: &CachedObject,
    spec: &ServiceSpec,
    stored: Option<&CachedObject>,
) -> Decision {
    if let Err(why) = selection::check_size(world, service, spec) {
        return Decision::wait(why);
    }
    let key = namesake(&service.object.key, resource::ENDPOINTS);
    let before = match stored {
        Some(stored) => stored.object.to_value(),
        None => {
            let metadata = json!({"name": &*key.name, "namespace": &*key.namespace});
            json!({"kind": "Endpoints", "apiVersion": "v1", "metadata": metadata})
        }
    };
    let mut object = before.clone();
    let mut labels = selection::labels(service, spec);
    labels.insert(MANAGED_LABEL.into(), json!(NAME));
    object["metadata"]["labels"] = Value::Object(labels);
    let (subsets, is_truncated) = subsets::of(world, service, spec);
    if is_truncated {
        object["metadata"]["annotations"][OVER_CAPACITY] = json!("truncated");
    } else if let Some(annotations) = object["metadata"].get_mut("annotations") {
        ensure_map(annotations).shift_remove(OVER_CAPACITY);
    }
    if subsets.is_empty() {
        ensure_map(&mut object).shift_remove("subsets");
    } else {
        object["subsets"] = Value::Array(subsets);
    }
    let (expected, write) = match stored {
        Some(_) if object == before => return Decision::nothing(),
        Some(stored) => (unchanged(stored), update(stored, object)),
        None => (absent(&key), create(&key, object)),
    };
    let expectations = vec![
        expected,
        unchanged(service),
        active_namespace(&key.namespace),
    ];
    propose("publish endpoints", expectations, write)
}

/// The object is the user's from now on. Without the label, a restore brings it back.
fn hand_over(service: &CachedObject, endpoints: &CachedObject) -> Decision {
    let mut object = endpoints.object.to_value();
    ensure_map(&mut object["metadata"]["labels"]).shift_remove(MANAGED_LABEL);
    propose(
        "stop managing the Endpoints of a Service without a selector",
        vec![unchanged(endpoints), unchanged(service)],
        update(endpoints, object),
    )
}

fn remove(endpoints: &CachedObject) -> Decision {
    if endpoints.object.is_terminating() {
        return Decision::nothing();
    }
    let service = namesake(&endpoints.object.key, resource::SERVICES);
    propose(
        "delete the Endpoints of a deleted Service",
        vec![unchanged(endpoints), absent(&service)],
        delete(endpoints),
    )
}

fn propose(intent: &str, expectations: Vec<Expectation>, write: Write) -> Decision {
    Decision::propose(Draft {
        intent: Intent::Reconcile {
            what: intent.into(),
        },
        expectations,
        writes: vec![write],
    })
}

/// Deletes managed Endpoints whose Service went while the leader changed.
#[derive(Debug)]
pub struct LeftoverEndpoints;

fn is_leftover(endpoints: &CachedObject, world: &World) -> bool {
    let service = namesake(&endpoints.object.key, resource::SERVICES);
    is_managed(endpoints) && world.get(&service).is_none()
}

impl Reconciler for LeftoverEndpoints {
    fn name(&self) -> &'static str {
        CLEANUP_NAME
    }

    fn triggers(&self) -> Triggers {
        Triggers::for_resource(resource::ENDPOINTS).only(is_leftover)
    }

    fn decide(&self, world: &World, key: &Key, _: &mut RoundState, _: Time) -> Decision {
        let leftover = world.get(key).filter(|one| is_leftover(one, world));
        leftover.map_or_else(Decision::nothing, |endpoints| remove(endpoints))
    }
}
