//! Of the changes that enqueued a key, the one that history records as the cause of its decision.

use crate::world::{CachedObject, Delta};
use eventstore::Key;
use std::sync::Arc;

#[derive(Clone, Copy, Debug)]
pub(super) struct WakeCause {
    pub(super) revision: u64,
    relevance: Relevance,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Relevance {
    /// Another object changed, or a timer fired.
    Indirect,
    OwnObject,
    /// The key's object was created or deleted, or got a new generation.
    OwnSpec,
}

impl WakeCause {
    /// Keeps the first of the most relevant causes, so that a pod's later status report does not hide the user's change.
    pub(super) fn merge(&mut self, later: Self) {
        if later.relevance > self.relevance {
            *self = later;
        }
    }

    pub(super) fn indirect(revision: u64) -> Self {
        Self {
            revision,
            relevance: Relevance::Indirect,
        }
    }

    pub(super) fn of(delta: &Delta, enqueued: &Key) -> Self {
        let desired = |version: &Option<Arc<CachedObject>>| {
            let version = version.as_ref();
            version.map(|cached| (cached.meta.generation, !cached.object.is_terminating()))
        };
        let relevance = if delta.key != *enqueued {
            Relevance::Indirect
        } else if desired(&delta.before) == desired(&delta.after) {
            Relevance::OwnObject
        } else {
            Relevance::OwnSpec
        };
        Self {
            revision: delta.revision,
            relevance,
        }
    }
}
