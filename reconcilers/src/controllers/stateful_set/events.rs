//! A StatefulSet's Events about its pods and claims, in Kubernetes' words.

use super::{NAME, Plan};
use crate::runtime::change::Write;
use crate::runtime::events::{MAX_SINGLE_EVENTS, record_event};
use crate::runtime::{Draft, Refusal, Verb};
use crate::world::{World, resource};
use eventstore::{Key, Time};
use types::events::{EventSpec, Severity};

impl Plan<'_> {
    /// Adds an Event for each written pod and each created claim to its draft. Many drafts of one sort share one Event.
    pub(super) fn record_events(&mut self) {
        let (world, set, now) = (self.world, self.set, self.now);
        let name = &set.object.key.name;
        let record = |verb: Verb, message: String| {
            let event = EventSpec {
                component: NAME,
                severity: Severity::Normal,
                reason: &format!("Successful{}", word(verb)),
                message,
            };
            record_event(world, set, &event, now)
        };
        for (verb, drafts) in [
            (Verb::Delete, &mut self.deletions),
            (Verb::Create, &mut self.creations),
            (Verb::Update, &mut self.repairs),
        ] {
            if drafts.len() > MAX_SINGLE_EVENTS {
                let (action, count) = (word(verb), drafts.len());
                let message = format!("{action} {count} Pods in StatefulSet {name} successful");
                drafts[0].writes.extend(record(verb, message));
                continue;
            }
            for draft in drafts {
                let messages = draft.writes.iter().rev().filter_map(|it| success(name, it));
                let events = messages.filter_map(|(verb, message)| record(verb, message));
                let events: Vec<Write> = events.collect();
                draft.writes.extend(events);
            }
        }
    }
}

fn success(set: &str, (key, operation): &Write) -> Option<(Verb, String)> {
    let (verb, name) = (Verb::of(operation), &key.name);
    let message = match (&*key.resource, verb) {
        (resource::PODS, _) => format!("{} Pod {name} in StatefulSet {set} successful", word(verb)),
        (resource::PERSISTENT_VOLUME_CLAIMS, Verb::Create) => {
            let pod = pod_of_claim(set, name);
            format!("Create Claim {name} Pod {pod} in StatefulSet {set} success")
        }
        _ => return None,
    };
    Some((verb, message))
}

/// The Warning Event for a refused write.
pub fn refusal(world: &World, key: &Key, refusal: &Refusal, now: Time) -> Vec<Draft> {
    let (set, name) = (&key.name, &refusal.key.name);
    let subject = match &*refusal.key.resource {
        resource::PODS => format!("Pod {name}"),
        resource::PERSISTENT_VOLUME_CLAIMS => {
            format!("Claim {name} for Pod {}", pod_of_claim(set, name))
        }
        _ => return refusal.warning(NAME, world, key, now),
    };
    let (action, why) = (word(refusal.verb), &refusal.message);
    let message = format!("{action} {subject} in StatefulSet {set} failed error: {why}");
    Vec::from_iter(refusal.warning_with(NAME, world, key, message, now))
}

fn pod_of_claim(set: &str, claim: &str) -> String {
    let ordinal = claim.rsplit('-').next().unwrap_or_default();
    format!("{set}-{ordinal}")
}

fn word(verb: Verb) -> &'static str {
    match verb {
        Verb::Create => "Create",
        Verb::Update => "Update",
        Verb::Delete => "Delete",
    }
}
