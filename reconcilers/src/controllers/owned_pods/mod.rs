//! What the controllers that own pods share: pods from a template, the order of deletion, drafts, Events and the report of a refusal.

pub mod failure;
pub mod limit;
pub mod rank;
pub mod replica;
pub mod template;

use crate::runtime::change::{self, absent, active_namespace, unchanged};
use crate::runtime::events::{MAX_SINGLE_EVENTS, record_event};
use crate::runtime::{Draft, Verb};
use crate::world::{CachedObject, Pod, World, resource};
use eventstore::{Intent, Key, Text, Time};
use serde_json::Value;
use std::sync::Arc;
use types::deletion::pod_grace_s;
use types::events::{EventSpec, Severity};

/// How many pods one decision creates or deletes. The rest follows in later rounds.
pub const BURST: usize = 500;

/// A pod with its view.
#[derive(Clone, Copy, Debug)]
pub struct OwnedPod<'a> {
    pub cached: &'a CachedObject,
    pub pod: &'a Pod,
}

impl<'a> OwnedPod<'a> {
    /// The readable pods among these objects.
    pub fn all(objects: &'a [Arc<CachedObject>]) -> impl Iterator<Item = Self> {
        objects.iter().filter_map(|cached| Self::of(cached))
    }

    pub fn of(cached: &'a CachedObject) -> Option<Self> {
        let pod = cached.pod()?;
        Some(Self { cached, pod })
    }

    pub fn name(&self) -> &'a Text {
        &self.cached.object.key.name
    }

    /// Neither finished nor terminating.
    pub fn active(&self) -> bool {
        self.pod.active(self.cached)
    }

    /// Whether a deletion only marks it, because it has a grace period or finalizers.
    pub fn outlasts_deletion(&self) -> bool {
        let may_run = self.pod.node.is_some() && !self.pod.finished();
        pod_grace_s(may_run, self.pod.grace_s, None) > 0 || !self.cached.meta.finalizers.is_empty()
    }
}

/// The draft that creates a pod. It expects the owner's revision, so an older decision never undoes a concurrent scale.
pub fn create(owner: &CachedObject, key: &Key, pod: Value, intent: String) -> Draft {
    Draft {
        intent: Intent::Reconcile {
            what: intent.into(),
        },
        expectations: vec![
            absent(key),
            unchanged(owner),
            active_namespace(&key.namespace),
        ],
        writes: vec![change::create(key, pod)],
    }
}

/// The draft that deletes a pod, if neither it nor its owner has changed.
pub fn delete(owner: &CachedObject, pod: &CachedObject, intent: String) -> Draft {
    Draft {
        intent: Intent::Reconcile {
            what: intent.into(),
        },
        expectations: vec![unchanged(pod), unchanged(owner)],
        writes: vec![change::delete(pod)],
    }
}

/// Adds the Event SuccessfulCreate or SuccessfulDelete to each draft. Above `MAX_SINGLE_EVENTS`, the first draft gets one Event for all.
///
/// Either every draft creates one pod, or every draft deletes one and creates none.
pub fn record_events(
    component: &str,
    world: &World,
    owner: &CachedObject,
    drafts: &mut [Draft],
    now: Time,
) {
    let names_of = |verb: Verb| {
        let writes = drafts.iter().flat_map(|draft| &draft.writes);
        let pods =
            writes.filter(|(key, it)| key.resource == resource::PODS && Verb::of(it) == verb);
        Vec::from_iter(pods.map(|(key, _)| key.name.clone()))
    };
    let created = names_of(Verb::Create);
    let creates = !created.is_empty();
    let names = if creates {
        created
    } else {
        names_of(Verb::Delete)
    };
    let (reason, what) = if creates {
        ("SuccessfulCreate", "Created pod")
    } else {
        ("SuccessfulDelete", "Deleted pod")
    };
    let messages = match names.split_at_checked(MAX_SINGLE_EVENTS) {
        Some((first, rest)) if !rest.is_empty() => {
            let first = Vec::from_iter(first.iter().map(|name| &**name)).join(", ");
            vec![format!("{what}s: {first} and {} more", rest.len())]
        }
        _ => Vec::from_iter(names.iter().map(|name| format!("{what}: {name}"))),
    };
    for (draft, message) in drafts.iter_mut().zip(messages) {
        let event = EventSpec {
            component,
            severity: Severity::Normal,
            reason,
            message,
        };
        draft.writes.extend(record_event(world, owner, &event, now));
    }
}
