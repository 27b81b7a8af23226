//! Asks the node's admission for the resources of a resized pod. Until they are granted, the pod runs with those that it has.

use std::sync::Arc;

use chrono::TimeDelta;
use types::quantity::Quantity;

use super::{Handle, NodeContext, Worker};
use crate::Timestamp;
use crate::pods::resize::{self, InProgress, Pending};
use crate::resources::admission::Fit;
use crate::storage::volumes::{PodDirs, memory};

/// How often a deferred resize asks again.
const DEFERRED_RETRY_S: i64 = 3;
const DEFERRED: &str = "Deferred";

/// Takes the mounted size of each volume in memory as its allocation, so that a new agent finds a resize that it has yet to apply.
pub(super) fn take_mounted_sizes(context: &NodeContext, handle: &Handle) {
    let mut pod = handle.allocated();
    let dirs = PodDirs::new(&context.pods_dir, &pod.metadata.uid);
    let changes = memory::size_changes(&dirs, &context.downward(&pod, &[]));
    let changes = changes.unwrap_or_else(|error| {
        tracing::warn!(pod = pod.path(), %error, "failed to read the size of a volume in memory");
        Vec::new()
    });

    for change in changes {
        let limit = Quantity::bytes(change.mounted.cast_signed());
        resize::set_size_limit(Arc::make_mut(&mut pod), &change.name, Some(limit));
    }
    handle.lock().allocated = pod;
}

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
