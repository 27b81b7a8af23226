//! No eviction of a ready pod leaves fewer ready pods than a PodDisruptionBudget's `minAvailable`.

use super::{BUDGETS, Change, Objects, PODS, Violation, is_active, selects};
use eventstore::{Actor, Intent};
use serde_json::Value;
use types::json::items;

pub(super) fn check(objects: &Objects, change: &Change) -> Result<(), Violation> {
    // The controllers' evictions from lost nodes, and preemption, are not bound by budgets.
    let by = (change.by.actor, change.by.intent);
    let is_eviction = matches!(by, (Actor::User { .. }, Intent::Evict { .. }));
    let Some(pod) = change.before.filter(|pod| is_eviction && is_ready(pod)) else {
        return Ok(());
    };
    let namespace = &change.key.namespace;
    for budget in objects.list(BUDGETS, namespace) {
        let (selector, min) = (&budget["spec"]["selector"], &budget["spec"]["minAvailable"]);
        let pods = objects.list(PODS, namespace);
        let left = pods
            .filter(|pod| is_ready(pod) && selects(selector, pod))
            .count() as u64;
        if selects(selector, pod) && min.as_u64().is_some_and(|min| left < min) {
            let detail = format!("was evicted, which leaves {left} of {min} required pods");
            return change.violates("budgets hold", &detail);
        }
    }
    Ok(())
}

fn is_ready(pod: &Value) -> bool {
    let mut conditions = items(&pod["status"]["conditions"]).iter();
    is_active(pod) && conditions.any(|one| one["type"] == "Ready" && one["status"] == "True")
}
