//! Compares what a running pod uses with what the recovered state has.

use std::sync::Arc;

use eventstore::{Key, Object};
use serde_json::Value;
use types::json::entries;
use types::pod::references::{self, CLAIMS, Place, RESOURCE_CLAIMS, SECRETS, SERVICE_ACCOUNTS};

use super::{LastPod, OpenSecret, Plan, REPLICA_SETS, owner_of};

/// The first thing that the pod needs and the plan lacks.
pub(super) fn missing(plan: &Plan, pod: &LastPod, open: OpenSecret) -> Option<String> {
    let node = Key::node_object(pod.object.node.clone());
    if !plan.objects.contains_key(&node) {
        return Some(node.to_string());
    }
    if let Some(owner) = owner_of(&pod.value).filter(|it| it.resource == REPLICA_SETS)
        && plan.end.get(&owner).is_none_or(|it| it.is_terminating())
    {
        return Some(owner.to_string());
    }
    let whole = used(pod)
        .filter(|(_, place)| !is_data(place))
        .chain(used(pod).filter(|(key, _)| key.resource == CLAIMS));
    let mut whole = whole.filter_map(|(key, _)| plan.end.get(&key));
    whole
        .find_map(|last| missing_object(plan, last))
        .or_else(|| missing_data(plan, pod, open))
}

/// A ConfigMap or Secret that goes back, and whose newer content the pod may have read at its start.
pub(super) fn changed_data(plan: &Plan, pod: &LastPod, open: OpenSecret) -> Option<Key> {
    let mut keys = used(pod)
        .filter(|(key, place)| is_data(place) && key.resource != CLAIMS)
        .map(|(key, _)| key);
    keys.find(|key| {
        let last = plan.end.get(key).filter(|it| !plan.has(it));
        last.is_some_and(|last| data(last, open) != planned_data(plan, key, open))
    })
}

fn used(pod: &LastPod) -> impl Iterator<Item = (Key, Place<'_>)> {
    let key = &pod.object.key;
    let all = references::all(&pod.value, &key.name).into_iter();
    all.map(|(it, place)| {
        (
            Key::new(it.resource, it.namespace(&key.namespace), it.name),
            place,
        )
    })
}

fn is_data(place: &Place) -> bool {
    matches!(
        place,
        Place::Volume | Place::Projection | Place::Environment { .. }
    )
}

fn missing_object(plan: &Plan, last: &Object) -> Option<String> {
    let key = &last.key;
    let Some(past) = plan.objects.get(key).filter(|it| !it.is_terminating()) else {
        return Some(key.to_string());
    };
    let (pointer, what) = match key.resource.as_str() {
        CLAIMS => ("/spec/volumeName", "volume"),
        RESOURCE_CLAIMS => ("/status", "allocation"),
        // The pod's tokens name it.
        SERVICE_ACCOUNTS => ("/metadata/uid", "uid"),
        _ => return None,
    };
    (past.to_value().pointer(pointer) != last.to_value().pointer(pointer))
        .then(|| format!("{key} with the same {what}"))
}

/// The first required ConfigMap, Secret or key that the plan lacks.
fn missing_data(plan: &Plan, pod: &LastPod, open: OpenSecret) -> Option<String> {
    let own = &pod.object.key;
    let sources = references::sources(&pod.value, &own.name).into_iter();
    sources
        .filter(|it| it.is_data() && !it.is_optional())
        .find_map(|source| {
            let key = Key::new(
                source.reference.resource,
                own.namespace.clone(),
                source.reference.name.clone(),
            );
            let Some(data) = planned_data(plan, &key, open) else {
                return Some(key.to_string());
            };
            let absent = source
                .keys()
                .into_iter()
                .find(|name| data.get(name).is_none())?;
            Some(format!("the key {absent} of {key}"))
        })
}

/// A shredded Secret gets its last version.
fn planned_data(plan: &Plan, key: &Key, open: OpenSecret) -> Option<Value> {
    data(plan.objects.get(key)?, open).or_else(|| data(plan.end.get(key)?, open))
}

fn data(object: &Arc<Object>, open: OpenSecret) -> Option<Value> {
    let value = if object.key.resource == SECRETS {
        open(object)?
    } else {
        object.to_value()
    };
    let all = entries(&value["data"]).chain(entries(&value["binaryData"]));
    Some(
        all.map(|(name, content)| (name.clone(), content.clone()))
            .collect(),
    )
}
