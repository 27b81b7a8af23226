//! A pod of a StatefulSet or a DaemonSet as it will be after the current decision.
//!
//! The status is counted from these, so that it is written once. If a draft is rejected, the next decision corrects it.

use super::OwnedPod;
use crate::world::World;
use eventstore::{Text, Time};

/// The label with a pod's ControllerRevision: its name for a StatefulSet, and its hash for a DaemonSet.
pub const REVISION_LABEL: &str = "controller-revision-hash";

#[derive(Clone, Debug, Default)]
pub struct Replica<'a> {
    /// None: this decision creates it.
    pub stored: Option<OwnedPod<'a>>,
    /// The value of `REVISION_LABEL`.
    pub revision: Text,
    pub ready: bool,
    /// Ready for `minReadySeconds`.
    pub available: bool,
    /// When a pod that is ready will be available.
    pub available_at: Option<Time>,
    pub terminating: bool,
}

impl<'a> Replica<'a> {
    pub fn stored(world: &World, owned: OwnedPod<'a>, min_ready_s: i64, now: Time) -> Self {
        let label = owned.cached.meta.labels.get(REVISION_LABEL);
        let ready = owned.pod.ready && !owned.pod.finished();
        let available = owned.pod.available(world, owned.cached, min_ready_s, now);
        Self {
            stored: Some(owned),
            revision: label.cloned().unwrap_or_default(),
            ready,
            available: ready && available.is_ok(),
            available_at: available.err().flatten(),
            terminating: owned.cached.object.is_terminating(),
        }
    }

    pub fn created(revision: Text) -> Self {
        Self {
            revision,
            ..Self::default()
        }
    }

    /// The stored pod, unless it is being deleted.
    pub fn live(&self) -> Option<OwnedPod<'a>> {
        self.stored.filter(|_| !self.terminating)
    }

    pub fn is_finished(&self) -> bool {
        self.stored.is_some_and(|owned| owned.pod.finished())
    }

    pub fn is_serving(&self) -> bool {
        self.available && !self.terminating
    }
}
