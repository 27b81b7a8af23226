//! The PodDisruptionBudget controller: computes how many of a budget's pods may be evicted.
//!
//! An eviction charges the budget in the proposal that deletes the pod, and a status expects the budget's revision. So a status that
//! has missed an eviction is rejected.

mod expected;
mod stale_condition;
mod status;

pub use stale_condition::StaleDisruptions;

use crate::controllers::selector_index;
use crate::runtime::change::{Write, unchanged, update_status};
use crate::runtime::events::{MAX_SINGLE_EVENTS, record_event, record_event_once};
use crate::runtime::{Decision, Draft, Reconciler, RoundState, Triggers, Waiting};
use crate::world::{CachedObject, Delta, Index, World, resource};
use eventstore::{Intent, Key, Time};
use serde_json::Value;
use status::Health;
use std::collections::BTreeSet;
use std::sync::Arc;
use types::definition::DEFINITIONS;
use types::events::{EventSpec, Severity};
use types::json::{entries, items, text};
use types::selector::LabelSelector;

pub const NAME: &str = "disruption-controller";

/// Budgets by their `matchLabels`. One without a selector selects nothing, and is left out.
const BY_SELECTOR: Index = Index {
    resource: resource::POD_DISRUPTION_BUDGETS,
    name: "match-labels",
    keys: |cached| {
        let selector = &cached.object.to_value()["spec"]["selector"];
        let labels = entries(&selector["matchLabels"]);
        let labels = labels.map(|(name, value)| (name.as_str(), text(value)));
        Vec::from_iter((!selector.is_null()).then(|| selector_index::index_key(cached, labels)))
    },
};

#[derive(Debug)]
pub struct DisruptionBudgets;

impl Reconciler for DisruptionBudgets {
    fn name(&self) -> &'static str {
        NAME
    }

    fn triggers(&self) -> Triggers {
        let all = |_: &Delta, world: &World| {
            let budgets = world.list(resource::POD_DISRUPTION_BUDGETS, None);
            budgets.map(|budget| budget.object.key.clone()).collect()
        };
        Triggers::for_resource(resource::POD_DISRUPTION_BUDGETS)
            .watches(resource::PODS, |delta, world| {
                budgets_of(world, delta.versions())
            })
            .when(|delta, world| changes_count(delta) && has_budgets(delta, world))
            .watches(resource::ANY, budgets_of_owner)
            .when(|delta, world| changes_scale(delta) && has_budgets(delta, world))
            .watches(DEFINITIONS, all)
    }

    fn indexes(&self) -> Vec<Index> {
        vec![BY_SELECTOR]
    }

    fn decide(&self, world: &World, key: &Key, _: &mut RoundState, now: Time) -> Decision {
        let Some(cached) = world.get(key) else {
            return Decision::nothing();
        };
        let mut budget = cached.object.to_value();
        let before = budget["status"].clone();
        let mut events = Vec::new();
        let mut decision = match count(world, cached, &budget["spec"], &mut events) {
            Ok((pods, expected)) => {
                let health = Health::of(world, cached, &pods, &before, now);
                status::write(&mut budget, &expected, &health, now);
                report_health(world, key, &expected, &health, now)
            }
            Err(why) => {
                status::write_failure(&mut budget, &why, now);
                Decision::wait(Waiting::ExpectedPodsUnknown { why })
            }
        };
        if budget["status"] == before {
            decision.drafts.clear();
        } else {
            decision.drafts.push(Draft {
                intent: Intent::Status,
                expectations: vec![unchanged(cached)],
                writes: vec![update_status(cached, budget)],
            });
        }
        let events = events.iter();
        let writes = events.filter_map(|event| record_event_once(world, cached, event, now));
        decision
            .drafts
            .extend(report("report on the selected pods", writes.collect()));
        decision
    }
}

/// The selected pods, and how many are expected and needed. `events` gets what the budget's owner should know about them.
fn count<'a>(
    world: &'a World,
    budget: &'a CachedObject,
    spec: &Value,
    events: &mut Vec<EventSpec<'static>>,
) -> Result<(Vec<&'a CachedObject>, expected::Expected), String> {
    let selector = LabelSelector::from_object(Some(&spec["selector"])).map_err(|error| {
        events.push(warning("NoPods", format!("Failed to get pods: {error}")));
        error.to_string()
    })?;
    let pods = world.list(resource::PODS, Some(&budget.object.key.namespace));
    let pods = pods.filter(|pod| selector.matches(&pod.meta.labels));
    let pods = Vec::from_iter(pods.map(|pod| &**pod));
    if pods.is_empty() {
        events.push(EventSpec {
            severity: Severity::Normal,
            ..warning("NoPods", "No matching pods found".to_owned())
        });
    }
    let expected = expected::of(world, spec, &pods).inspect_err(|why| {
        let message = format!("Failed to calculate the number of expected pods: {why}");
        events.push(warning("CalculateExpectedPodCountFailed", message));
    })?;
    if expected.ignores_unmanaged_pods {
        let selector = go_selector(&spec["selector"]);
        events.push(warning("UnmanagedPods", format!(
            "Pods selected by this PodDisruptionBudget (selector: {selector}) were found to be unmanaged. As a result, the status of \
             the PDB cannot be calculated correctly, which may result in undefined behavior. To account for these pods please set \
             \".spec.minAvailable\" field of the PDB to an integer value."
        )));
    }
    Ok((pods, expected))
}

/// The timer, the reason for waiting, and Events for the pods whose eviction was recorded and never happened.
fn report_health(
    world: &World,
    budget: &Key,
    expected: &expected::Expected,
    health: &Health,
    now: Time,
) -> Decision {
    let Key {
        namespace, name, ..
    } = budget;
    let message = format!("Pod was expected by PDB {namespace}/{name} to be deleted but it wasn't");
    let event = warning("NotDeleted", message);
    let overdue = health.overdue.iter().take(MAX_SINGLE_EVENTS);
    let writes = overdue.filter_map(|pod| record_event(world, pod, &event, now));
    let is_blocking = health.healthy <= expected.desired_healthy && expected.pods > 0;
    Decision {
        drafts: Vec::from_iter(report("report NotDeleted", writes.collect())),
        waiting: is_blocking.then_some(Waiting::NoDisruptionAllowed {
            healthy: health.healthy,
            needed: expected.desired_healthy,
        }),
        requeue_at: health.expires_at,
    }
}

fn report(what: &str, writes: Vec<Write>) -> Option<Draft> {
    (!writes.is_empty()).then(|| Draft {
        intent: Intent::Reconcile { what: what.into() },
        expectations: Vec::new(),
        writes,
    })
}

fn warning(reason: &'static str, message: String) -> EventSpec<'static> {
    EventSpec {
        component: NAME,
        severity: Severity::Warning,
        reason,
        message,
    }
}

/// A selector as Kubernetes prints it in an Event.
fn go_selector(selector: &Value) -> String {
    let labels = entries(&selector["matchLabels"]);
    let labels = labels.map(|(name, value)| format!("{name}: {},", text(value)));
    let labels = String::from_iter(BTreeSet::from_iter(labels));
    let expressions = String::from_iter(items(&selector["matchExpressions"]).iter().map(|one| {
        let values = Vec::from_iter(items(&one["values"]).iter().map(text)).join(" ");
        let (key, operator) = (text(&one["key"]), text(&one["operator"]));
        format!("LabelSelectorRequirement{{Key:{key},Operator:{operator},Values:[{values}],}},")
    }));
    format!(
        "&LabelSelector{{MatchLabels:map[string]string{{{labels}}},MatchExpressions:[]LabelSelectorRequirement{{{expressions}}},}}"
    )
}

fn has_budgets(delta: &Delta, world: &World) -> bool {
    let mut budgets = world.list(resource::POD_DISRUPTION_BUDGETS, Some(&delta.key.namespace));
    budgets.next().is_some()
}

fn changes_count(pod: &Delta) -> bool {
    pod.update().is_none_or(|(before, after)| {
        status::is_healthy(before) != status::is_healthy(after)
            || before.object.is_terminating() != after.object.is_terminating()
            || before.meta.labels != after.meta.labels
            || before.meta.owners != after.meta.owners
    })
}

/// A new object has no pods yet.
fn changes_scale(owner: &Delta) -> bool {
    let is_changed = |(before, after): (&CachedObject, &CachedObject)| {
        before.meta.generation != after.meta.generation || before.meta.owners != after.meta.owners
    };
    owner.key.resource != resource::PODS
        && owner.before.is_some()
        && owner.update().is_none_or(is_changed)
}

/// The budgets of an object's pods, and of its ReplicaSets' pods.
fn budgets_of_owner(delta: &Delta, world: &World) -> Vec<Key> {
    let Some(owner) = delta.before.as_ref().map(|owner| owner.object.uid()) else {
        return Vec::new();
    };
    let sets = world.controlled(owner, resource::REPLICA_SETS);
    let owners = sets.map(|set| set.object.uid()).chain([owner]);
    let pods = owners.flat_map(|owner| world.controlled(owner, resource::PODS));
    budgets_of(world, pods)
}

/// The budgets whose `matchLabels` one of these pods has.
fn budgets_of<'a>(world: &World, pods: impl Iterator<Item = &'a Arc<CachedObject>>) -> Vec<Key> {
    let (mut keys, mut last_labels) = (BTreeSet::new(), None);
    for pod in pods {
        if last_labels.replace(&pod.meta.labels) != Some(&pod.meta.labels) {
            let budgets = selector_index::lookup(world, &BY_SELECTOR, pod);
            keys.extend(budgets.iter().map(|budget| budget.object.key.clone()));
        }
    }
    Vec::from_iter(keys)
}
