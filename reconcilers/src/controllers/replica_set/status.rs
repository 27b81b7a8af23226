//! The status of a ReplicaSet or a ReplicationController, counted from its pods. Only this controller writes it.

use crate::controllers::owned_pods::OwnedPod;
use crate::runtime::Draft;
use crate::runtime::change::{unchanged, update_status};
use crate::world::{CachedObject, World, resource};
use eventstore::{Intent, Time};
use serde_json::{Map, Value, json};
use types::conditions::{self, Condition};
use types::json::set_unless_zero;
use types::k8s_openapi::api::apps::v1::ReplicaSetSpec;

pub const FAILURE: &str = "ReplicaFailure";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counted {
    replicas: i64,
    fully_labeled: i64,
    ready: i64,
    pub available: i64,
    terminating: i64,
    /// When the next of those that are ready will count as available.
    pub available_at: Option<Time>,
}

pub(super) fn count(
    world: &World,
    spec: &ReplicaSetSpec,
    active: &[OwnedPod],
    others: &[OwnedPod],
    now: Time,
) -> Counted {
    let mut counted = Counted::default();
    for held in active {
        counted.add(world, spec, held, 1, now);
        if let Err(Some(at)) = held
            .pod
            .available(world, held.cached, min_ready_s(spec), now)
        {
            counted.available_at = Some(counted.available_at.map_or(at, |before| before.min(at)));
        }
    }
    counted.terminating = others
        .iter()
        .filter(|held| held.cached.object.is_terminating() && !held.pod.finished())
        .count() as i64;
    counted
}

fn min_ready_s(spec: &ReplicaSetSpec) -> i64 {
    spec.min_ready_seconds.unwrap_or(0).into()
}

/// Whether the pod has all labels of the template.
fn fully_labeled(spec: &ReplicaSetSpec, pod: &CachedObject) -> bool {
    let metadata = spec.template.iter().flat_map(|template| &template.metadata);
    let mut labels = metadata.flat_map(|metadata| &metadata.labels).flatten();
    labels.all(|(name, value)| pod.meta.labels.get(&**name).is_some_and(|has| has == value))
}

impl Counted {
    fn add(
        &mut self,
        world: &World,
        spec: &ReplicaSetSpec,
        held: &OwnedPod,
        times: i64,
        now: Time,
    ) {
        self.replicas += times;
        self.fully_labeled += times * i64::from(fully_labeled(spec, held.cached));
        self.ready += times * i64::from(held.pod.ready);
        self.available += times
            * i64::from(
                held.pod
                    .available(world, held.cached, min_ready_s(spec), now)
                    .is_ok(),
            );
    }

    /// So many pods are made of the template.
    pub(super) fn made(&mut self, pods: usize) {
        self.replicas += pods as i64;
        self.fully_labeled += pods as i64;
    }

    /// These pods are deleted: those with a node, or with finalizers, are still there for a while.
    pub(super) fn left(
        &mut self,
        world: &World,
        spec: &ReplicaSetSpec,
        leaving: &[OwnedPod],
        now: Time,
    ) {
        for held in leaving {
            self.add(world, spec, held, -1, now);
            self.terminating += i64::from(held.outlasts_deletion());
        }
    }
}

/// The draft that writes the status, if it differs from the stored one. Without a `failure`, the condition ReplicaFailure is removed.
pub(super) fn write(
    cached: &CachedObject,
    counted: &Counted,
    failure: Option<&Condition>,
    now: Time,
) -> Option<Draft> {
    let mut object = cached.object.to_value();
    let before = object["status"].clone();
    let mut status = Map::new();
    status.insert("replicas".into(), json!(counted.replicas));
    set_unless_zero(&mut status, "fullyLabeledReplicas", counted.fully_labeled);
    set_unless_zero(&mut status, "readyReplicas", counted.ready);
    set_unless_zero(&mut status, "availableReplicas", counted.available);
    if cached.object.key.resource == resource::REPLICA_SETS {
        status.insert("terminatingReplicas".into(), json!(counted.terminating));
    }
    set_unless_zero(&mut status, "observedGeneration", cached.meta.generation);
    let mut kept = json!({ "conditions": before["conditions"].clone() });
    match failure {
        // A stored failure stays as it is. Rewriting its message would wake this key after every refusal.
        Some(_) if conditions::find(&kept, FAILURE).is_some() => false,
        Some(failure) => conditions::set(&mut kept, failure, &Value::Null, now),
        None => conditions::remove(&mut kept, FAILURE),
    };
    if let Some(conditions) = kept
        .get("conditions")
        .filter(|conditions| conditions.as_array().is_some_and(|list| !list.is_empty()))
    {
        status.insert("conditions".into(), conditions.clone());
    }
    let after = Value::Object(status);
    if after == before {
        return None;
    }
    object["status"] = after;
    Some(Draft {
        intent: Intent::Status,
        expectations: vec![unchanged(cached)],
        writes: vec![update_status(cached, object)],
    })
}
