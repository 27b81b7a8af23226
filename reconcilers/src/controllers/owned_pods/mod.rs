//! What the controllers that own pods share: pods from a template, the order of deletion, drafts, Events and the report of a refusal.

pub mod failure;
pub mod rank;
pub mod template;

use crate::runtime::Draft;
use crate::runtime::change::{self, absent, active_namespace, unchanged};
use crate::runtime::events::{MAX_SINGLE_EVENTS, record_event};
use crate::world::{CachedObject, Pod, World};
use eventstore::{Intent, Key, Text, Time};
use serde_json::Value;
use std::sync::Arc;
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
/// The drafts come from `create`, or all from `delete`.
pub fn record_events(
    component: &str,
    world: &World,
    owner: &CachedObject,
    drafts: &mut [Draft],
    now: Time,
) {
    let writes = drafts.iter().filter_map(|draft| draft.writes.first());
    let names: Vec<Text> = writes.clone().map(|(key, _)| key.name.clone()).collect();
    let creates = writes.clone().any(|(_, write)| write.object().is_some());
    let (reason, what) = match creates {
        true => ("SuccessfulCreate", "Created pod"),
        false => ("SuccessfulDelete", "Deleted pod"),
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
