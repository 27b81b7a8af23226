//! Makes the EndpointSlices lead to the kept pods. Agents may get them before the controller's first round.

use std::collections::BTreeSet;
use std::sync::Arc;

use eventstore::{Key, Object};
use serde_json::{Value, json};
use types::json::{ensure_list, items, text};

use super::{PODS, Plan};
use past::Read;

pub(super) const SLICES: &str = "discovery.k8s.io/endpointslices";

/// None unless the built-in controller manages the slice.
pub(super) fn service_of(slice: &Object) -> Option<Key> {
    let labels = &slice.to_value()["metadata"]["labels"];
    let is_managed =
        labels["endpointslice.kubernetes.io/managed-by"] == "endpointslice-controller.k8s.io";
    is_managed.then(|| {
        Key::new(
            "services",
            slice.key.namespace.clone(),
            text(&labels["kubernetes.io/service-name"]),
        )
    })
}

pub(super) fn follow(plan: &mut Plan, namespace: &str, kept: &BTreeSet<Key>) -> Read<()> {
    if kept.is_empty() {
        return Ok(());
    }
    let end = plan.end;
    let pod_of = |endpoint: &Value| Key::new(PODS, namespace, text(&endpoint["targetRef"]["name"]));
    let selector = |service: &Arc<Object>| service.to_value()["spec"]["selector"].take();
    let slices = end.list(SLICES, Some(namespace));
    let of_kept = slices.filter(|slice| {
        items(&slice.to_value()["endpoints"])
            .iter()
            .any(|it| kept.contains(&pod_of(it)))
    });
    let mut services = BTreeSet::from_iter(of_kept.filter_map(|slice| service_of(slice)));
    services.retain(|key| {
        plan.objects
            .get(key)
            .is_some_and(|past| Some(selector(past)) == end.get(key).map(selector))
    });
    for past in plan.list_in(SLICES, namespace) {
        if service_of(&past).is_some_and(|it| services.contains(&it)) {
            plan.objects.remove(&past.key);
        }
    }
    for last in end.list(SLICES, Some(namespace)) {
        let Some(service) = service_of(last).filter(|it| services.contains(it)) else {
            continue;
        };
        let mut slice = last.to_value();
        ensure_list(&mut slice["endpoints"]).retain(|endpoint| {
            let pod = plan.objects.get(&pod_of(endpoint));
            pod.is_some_and(|pod| endpoint["targetRef"]["uid"] == json!(pod.uid()))
        });
        if let Some(uid) = slice.pointer_mut("/metadata/ownerReferences/0/uid") {
            *uid = json!(plan.objects[&service].uid());
        }
        plan.put(last);
        plan.edit(&last.key, |planned| *planned = slice)?;
    }
    Ok(())
}
