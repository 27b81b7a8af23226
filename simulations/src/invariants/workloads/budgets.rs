//! No eviction of a ready pod leaves fewer ready pods than a PodDisruptionBudget's `minAvailable`.
//!
//! An eviction reads the budget's status, which follows the pods by one round. A pod that was lost otherwise just before therefore
//! still counts as ready.

use super::{BUDGETS, Change, Objects, PODS, Violation, is_active, selects};
use eventstore::{Actor, Intent, Key, Time};
use serde_json::Value;
use types::json::items;

#[derive(Default)]
pub(super) struct Budgets {
    /// The pods that recently stopped being ready without an eviction.
    lost: Vec<(Time, Key, Value)>,
}

/// How far the status may be behind: the workload's slowest disk, and an election.
const STATUS_LAG_MS: i64 = 10_000;

impl Budgets {
    pub(super) fn check(&mut self, objects: &Objects, change: &Change) -> Result<(), Violation> {
        let was_ready = change.before.filter(|pod| is_ready(pod));
        let Some(pod) = was_ready.filter(|_| !change.after.is_some_and(is_ready)) else {
            return Ok(());
        };
        let (now, namespace) = (change.by.time, &change.key.namespace);
        self.lost
            .retain(|(at, ..)| now.since_ms(*at) <= STATUS_LAG_MS);
        let by = (change.by.actor, change.by.intent);
        if !matches!(by, (Actor::User { .. }, Intent::Evict { .. })) {
            self.lost.push((now, change.key.clone(), pod.clone()));
            return Ok(());
        }
        for budget in objects.list(BUDGETS, namespace) {
            let (selector, least) = (&budget["spec"]["selector"], &budget["spec"]["minAvailable"]);
            let lost = self
                .lost
                .iter()
                .filter(|(_, key, _)| key.namespace == *namespace);
            let ready = objects.list(PODS, namespace).filter(|pod| is_ready(pod));
            let counted = ready.chain(lost.map(|(.., pod)| pod));
            let left = counted.filter(|pod| selects(selector, pod)).count() as u64;
            if selects(selector, pod) && least.as_u64().is_some_and(|least| left < least) {
                let what = format!("was evicted, which leaves {left} of {least} required pods");
                return change.violates("budgets hold", &what);
            }
        }
        Ok(())
    }
}

fn is_ready(pod: &Value) -> bool {
    let mut conditions = items(&pod["status"]["conditions"]).iter();
    is_active(pod) && conditions.any(|one| one["type"] == "Ready" && one["status"] == "True")
}
