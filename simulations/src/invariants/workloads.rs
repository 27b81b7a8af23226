//! The invariants of workload controllers, policies and the scheduler's constraints, one per file.
//!
//! They share one decoded copy of the objects, and use none of the code that they check.

mod affinity;
mod budgets;
mod cron_once;
mod job_completions;
mod quotas;
mod stateful_identity;
#[cfg(test)]
mod tests;

use super::{HistoryInvariant, Violation};
use eventstore::{Actor, Event, EventKind, Intent, Key, Time};
use serde_json::Value;
use std::collections::BTreeMap;
use types::json::{entries, items};

const PODS: &str = "pods";
const NODES: &str = "nodes";
const JOBS: &str = "batch/jobs";
const BUDGETS: &str = "policy/poddisruptionbudgets";
const QUOTAS: &str = "resourcequotas";
const CONFIG_MAPS: &str = "configmaps";

#[derive(Default)]
pub struct Workloads {
    objects: Objects,
    affinity: affinity::Affinity,
    cron_once: cron_once::CronOnce,
    job_completions: job_completions::JobCompletions,
}

/// The current objects of the resources that the invariants read.
#[derive(Default)]
struct Objects(BTreeMap<Key, Value>);

/// One object's change. `Objects` already includes it.
struct Change<'a> {
    key: &'a Key,
    revision: u64,
    before: Option<&'a Value>,
    after: Option<&'a Value>,
    by: &'a Author<'a>,
}

struct Author<'a> {
    actor: &'a Actor,
    intent: &'a Intent,
    time: Time,
}

impl HistoryInvariant for Workloads {
    fn event(&mut self, event: &Event) -> Result<(), Violation> {
        let envelope = &event.envelope;
        if let Some((round, _)) = envelope.happened.round() {
            self.affinity.begin_round(round.world);
            self.cron_once.begin_round(round.world);
        }
        if let EventKind::ClockStepped { by_ms: by_ms @ ..0 } = envelope.happened {
            self.cron_once.step_back(envelope.last, by_ms);
        }
        let author = Author {
            actor: &envelope.actor,
            intent: &envelope.intent,
            time: envelope.time,
        };
        for folded in &event.objects {
            if [PODS, NODES, JOBS, BUDGETS, QUOTAS, CONFIG_MAPS].contains(&&*folded.key.resource) {
                let after = folded.after.as_ref().map(|object| object.to_value());
                self.change(&folded.key, folded.revision, after, &author)?;
            }
        }
        Ok(())
    }
}

impl Workloads {
    fn change(
        &mut self,
        key: &Key,
        revision: u64,
        after: Option<Value>,
        by: &Author,
    ) -> Result<(), Violation> {
        let before = match after {
            Some(after) => self.objects.0.insert(key.clone(), after),
            None => self.objects.0.remove(key),
        };
        let objects = &self.objects;
        let change = Change {
            key,
            revision,
            before: before.as_ref(),
            after: objects.0.get(key),
            by,
        };
        quotas::check(objects, &change)?;
        match &*key.resource {
            PODS => {
                stateful_identity::check(objects, &change)?;
                self.affinity.check(objects, &change)?;
                budgets::check(objects, &change)?;
                self.job_completions.check(objects, &change)
            }
            JOBS => self.cron_once.check(&change),
            _ => Ok(()),
        }
    }
}

impl Objects {
    fn list<'a>(
        &'a self,
        resource: &'a str,
        namespace: &'a str,
    ) -> impl Iterator<Item = &'a Value> {
        let from = self.0.range(Key::new(resource, namespace, "")..);
        from.take_while(move |(key, _)| key.resource == resource && key.namespace == namespace)
            .map(|(_, object)| object)
    }
}

impl Change<'_> {
    fn created(&self) -> Option<&Value> {
        self.after.filter(|_| self.before.is_none())
    }

    fn violates(&self, invariant: &'static str, detail: &str) -> Result<(), Violation> {
        let detail = format!("revision {}: {} {detail}", self.revision, self.key);
        Err(Violation::new(invariant, detail))
    }
}

/// The uid of the object's controller, if that is of this kind.
fn controller<'a>(object: &'a Value, kind: &str) -> Option<&'a str> {
    let mut owners = items(&object["metadata"]["ownerReferences"]).iter();
    owners.find(|owner| owner["controller"] == true && owner["kind"] == kind)?["uid"].as_str()
}

fn is_terminating(object: &Value) -> bool {
    !object["metadata"]["deletionTimestamp"].is_null()
}

fn has_ended(pod: &Value) -> bool {
    pod["status"]["phase"] == "Succeeded" || pod["status"]["phase"] == "Failed"
}

fn is_active(pod: &Value) -> bool {
    !is_terminating(pod) && !has_ended(pod)
}

/// The workload's selectors have only `matchLabels`.
fn selects(selector: &Value, object: &Value) -> bool {
    entries(&selector["matchLabels"])
        .all(|(key, value)| object["metadata"]["labels"][key] == *value)
}
