//! Asks the node's admission for the resources of a resized pod. Until they are granted, the pod runs with those that it has.

use chrono::TimeDelta;

use super::Worker;
use crate::Timestamp;
use crate::pods::resize::{self, InProgress, Pending};
use crate::resources::admission::Fit;

/// How often a deferred resize asks again.
const DEFERRED_RETRY_S: i64 = 3;
const DEFERRED: &str = "Deferred";

impl Worker {
    pub(super) fn allocate(&mut self) {
        if self.desired.is_resumed {
            return;
        }
        let requested = self.requested.clone();
        if !self.should_run() || resize::same_resources(&requested, &self.desired.pod) {
            self.memory.resize.pending = None;
            return;
        }
        let generation = requested.metadata.generation;
        let (reason, message) = match self.context.admission.resize(&requested) {
            Fit::Deferred(message) => (DEFERRED, message),
            Fit::Infeasible(message) => ("Infeasible", message),
            Fit::Fits => {
                let message = resize::event_message("started", &requested, generation, None);
                self.event("Normal", "ResizeStarted", message, "");
                self.handle.lock().allocated = requested.clone();
                self.desired.pod = requested;
                self.memory.resize.pending = None;
                self.memory.resize.in_progress = Some(InProgress {
                    generation,
                    ..InProgress::default()
                });
                // Downward API volumes show the new resources.
                self.handle.refresh();
                return;
            }
        };
        let before = self.memory.resize.pending.as_ref();
        if before.is_none_or(|before| before.reason != reason || before.generation != generation) {
            let text = resize::event_message(reason, &requested, generation, Some(&message));
            self.event("Warning", &format!("Resize{reason}"), text, "");
        }
        self.memory.resize.pending = Some(Pending {
            reason,
            message,
            generation,
        });
    }

    /// When a deferred resize asks again.
    pub(super) fn next_allocation(&self, now: Timestamp) -> Option<Timestamp> {
        let pending = self.memory.resize.pending.as_ref()?;
        (pending.reason == DEFERRED).then(|| now + TimeDelta::seconds(DEFERRED_RETRY_S))
    }
}
