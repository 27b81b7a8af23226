//! A budget's status: the healthy pods, the evictions that are still under way, and the condition DisruptionAllowed.

use super::expected::Expected;
use crate::world::{CachedObject, World, rfc3339};
use eventstore::Time;
use serde_json::{Map, Value, json};
use types::conditions::{self, Condition, status_of};

const ALLOWED: &str = "DisruptionAllowed";
/// How long a pod in `disruptedPods` counts as unhealthy without being deleted.
const DELETION_TIMEOUT_MS: i64 = 2 * 60 * 1000;

#[derive(Default)]
pub struct Health<'a> {
    pub healthy: i64,
    /// The entries of `disruptedPods` that stay.
    disrupted: Map<String, Value>,
    /// When the first of those expires.
    pub expires_at: Option<Time>,
    /// The pods whose entries have expired.
    pub overdue: Vec<&'a CachedObject>,
}

pub fn is_healthy(cached: &CachedObject) -> bool {
    cached.pod().is_some_and(|pod| pod.ready) && !cached.object.is_terminating()
}

impl<'a> Health<'a> {
    pub fn of(
        world: &World,
        budget: &CachedObject,
        pods: &[&'a CachedObject],
        status: &Value,
        now: Time,
    ) -> Self {
        let mut health = Self::default();
        for pod in pods.iter().filter(|pod| !pod.object.is_terminating()) {
            let name = pod.object.key.name.as_str();
            let entry = status["disruptedPods"].get(name);
            // An entry is in whole seconds. A pod that is younger has replaced the evicted one under the same name.
            let evicted = rfc3339(entry).map(|at| world.rebase(at, budget, now));
            let evicted = evicted.filter(|at| world.created(pod, now) < at.plus_ms(1000));
            match evicted.map(|at| at.plus_ms(DELETION_TIMEOUT_MS)) {
                Some(expiry) if now < expiry => {
                    health.disrupted.insert(name.to_owned(), json!(entry));
                    health.expires_at = Some(health.expires_at.map_or(expiry, |at| at.min(expiry)));
                    continue;
                }
                Some(_) => health.overdue.push(pod),
                None => {}
            }
            health.healthy += i64::from(is_healthy(pod));
        }
        health
    }
}

pub fn write(budget: &mut Value, expected: &Expected, health: &Health, now: Time) {
    let allowed = match expected.pods {
        0 => 0,
        _ => (health.healthy - expected.desired_healthy).max(0),
    };
    let mut status = json!({"observedGeneration": budget["metadata"]["generation"]});
    if !health.disrupted.is_empty() {
        status["disruptedPods"] = Value::Object(health.disrupted.clone());
    }
    status["disruptionsAllowed"] = json!(allowed);
    status["currentHealthy"] = json!(health.healthy);
    status["desiredHealthy"] = json!(expected.desired_healthy);
    status["expectedPods"] = json!(expected.pods);
    status["conditions"] = budget["status"]["conditions"].take();
    let reason = match allowed {
        0 => "InsufficientPods",
        _ => "SufficientPods",
    };
    let condition = Condition::new(ALLOWED, status_of(allowed > 0), reason, "");
    set_condition(&mut status, &condition, now);
    budget["status"] = status;
}

/// Allows no disruption, and leaves the counts and the observed generation as they were.
pub fn write_failure(budget: &mut Value, why: &str, now: Time) {
    let status = &mut budget["status"];
    status["disruptionsAllowed"] = json!(0);
    set_condition(
        status,
        &Condition::new(ALLOWED, "False", "SyncFailed", why),
        now,
    );
}

fn set_condition(status: &mut Value, condition: &Condition, now: Time) {
    let mut extra = json!({"message": ""});
    if let Some(generation) = status["observedGeneration"].as_i64() {
        extra["observedGeneration"] = json!(generation);
    }
    conditions::set(status, condition, &extra, now);
}
