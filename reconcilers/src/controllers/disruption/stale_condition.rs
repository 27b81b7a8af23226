//! Resets the condition DisruptionTarget of a pod that was marked for a disruption and then not deleted.

use crate::runtime::change::{unchanged, update_status};
use crate::runtime::{Decision, Draft, Reconciler, RoundState, Triggers, Waiting};
use crate::world::{CachedObject, World, resource, rfc3339};
use eventstore::{Intent, Key, Time};
use serde_json::json;
use types::conditions::{self, Condition};

const NAME: &str = "stale-disruption-controller";
const TARGET: &str = "DisruptionTarget";
const STALE_AFTER_MS: i64 = 2 * 60 * 1000;

#[derive(Debug)]
pub struct StaleDisruptions;

impl Reconciler for StaleDisruptions {
    fn name(&self) -> &'static str {
        NAME
    }

    fn triggers(&self) -> Triggers {
        Triggers::for_resource(resource::PODS).only(|cached, _| is_marked(cached))
    }

    fn decide(&self, world: &World, key: &Key, _: &mut RoundState, now: Time) -> Decision {
        let Some(cached) = world.get(key).filter(|cached| is_marked(cached)) else {
            return Decision::nothing();
        };
        let mut pod = cached.object.to_value();
        // A node that marks a pod ends it itself, however long that takes.
        let condition = conditions::find(&pod["status"], TARGET);
        let Some(condition) = condition.filter(|found| found["reason"] != "TerminationByKubelet")
        else {
            return Decision::nothing();
        };
        let since = rfc3339(condition.get("lastTransitionTime")).unwrap_or_default();
        let until = world.rebase(since, cached, now).plus_ms(STALE_AFTER_MS);
        if now < until {
            return Decision::wait(Waiting::DisruptionTarget { until }).requeue(until);
        }
        let extra = json!({"observedGeneration": cached.meta.generation, "lastProbeTime": null});
        let reset = Condition::new(TARGET, "False", "", "");
        conditions::set(&mut pod["status"], &reset, &extra, now);
        Decision::propose(Draft {
            intent: Intent::Reconcile {
                what: "reset a stale DisruptionTarget condition".into(),
            },
            expectations: vec![unchanged(cached)],
            writes: vec![update_status(cached, pod)],
        })
    }
}

fn is_marked(cached: &CachedObject) -> bool {
    let pod = cached.pod();
    pod.is_some_and(|pod| pod.is_disruption_target && pod.active(cached))
}
