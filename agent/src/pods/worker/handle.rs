//! Passes a pod's desired state from the node loop to its worker. It is not a queue: the worker sees only the newest state.

use std::sync::{Arc, Mutex, MutexGuard};

use tokio::sync::Notify;
use types::pod::Pod;

use super::{NodeContext, start};
use crate::Timestamp;
use crate::pods::plan::{Failure, Gate};
use crate::pods::resize;

/// What is wanted of a pod, as its worker finds it when it looks.
#[derive(Clone)]
pub(super) struct Desired {
    pub pod: Arc<Pod>,
    pub revision: u64,
    /// The object is gone, or the node stops: how long its processes have.
    pub removed: Option<u32>,
    /// The node stops: nothing is reported.
    pub silent: bool,
    /// What the pod's files or problems depend on has changed.
    pub refresh: bool,
    /// The pod is over a storage limit: the message of its eviction.
    pub eviction: Option<String>,
    /// Why the node ends the pod.
    pub failure: Option<Failure>,
    /// The pod with the resources that the node has allocated. The worker sets it.
    pub allocated: Arc<Pod>,
    /// It has ended or is deleted, and no container runs. The worker sets it.
    pub terminated: bool,
    /// The node needs the disk space of the pod once it has ended.
    pub free_disk: bool,
    pub gate: Gate,
    /// Only the saved view has the pod. Its running containers are probed and restarted, and nothing of it is changed or removed.
    pub is_resumed: bool,
    /// When the grace period of a deleted or removed pod ends. The worker sets it.
    pub grace_ends: Option<Timestamp>,
}

impl Desired {
    /// The grace period, if the pod is deleted or removed.
    pub fn stop_grace_s(&self) -> Option<u32> {
        self.removed
            .or(self.pod.is_deleted().then(|| self.pod.grace_s()))
    }

    pub fn max_grace_s(&self) -> Option<u32> {
        self.failure.as_ref()?.max_grace_s
    }

    /// Brings `allocated` up to the newest version of the pod in everything but its resources.
    pub fn keep_allocation(&mut self) {
        self.allocated = if resize::same_resources(&self.pod, &self.allocated) {
            self.pod.clone()
        } else {
            Arc::new(resize::with_resources_of(&self.pod, &self.allocated))
        };
    }
}

/// How the node tells a pod's worker what is wanted.
#[derive(Clone)]
pub struct Handle {
    desired: Arc<Mutex<Desired>>,
    pub(super) notify: Arc<Notify>,
}

impl Handle {
    pub fn new(pod: Arc<Pod>, revision: u64) -> Self {
        let desired = Desired {
            allocated: Arc::new(resize::allocated_from_status(&pod)),
            free_disk: false,
            terminated: has_ended(&pod),
            failure: None,
            pod,
            revision,
            removed: None,
            silent: false,
            refresh: false,
            eviction: None,
            gate: Gate::Undecided,
            is_resumed: false,
            grace_ends: None,
        };
        Handle {
            desired: Arc::new(Mutex::new(desired)),
            notify: Arc::new(Notify::new()),
        }
    }

    pub fn changed(&self, pod: Pod, revision: u64) {
        let mut desired = self.lock();
        // Each report comes back as a change of the status: that alone is nothing to act on.
        let before = &desired.pod;
        desired.refresh |= before.spec != pod.spec || before.metadata != pod.metadata;
        desired.pod = Arc::new(pod);
        desired.revision = revision;
        drop(desired);
        self.wake();
    }

    /// The object is gone. A later call can only shorten the grace period.
    pub fn removed(&self, max_grace_s: u32) {
        let mut desired = self.lock();
        let grace_s = desired.removed.unwrap_or(desired.pod.grace_s());
        desired.removed = Some(grace_s.min(max_grace_s));
        drop(desired);
        self.wake();
    }

    /// A new worker in the place of one that has died.
    pub fn again(&self, context: Arc<NodeContext>) -> (Handle, tokio::task::JoinHandle<()>) {
        start(context, self.clone())
    }

    pub fn set_gate(&self, gate: Gate) {
        let mut desired = self.lock();
        if desired.gate != gate {
            desired.gate = gate;
            self.wake();
        }
    }

    pub fn set_resumed(&self, is_resumed: bool) {
        self.lock().is_resumed = is_resumed;
        self.wake();
    }

    pub fn is_resumed(&self) -> bool {
        self.lock().is_resumed
    }

    pub fn is_removed(&self) -> bool {
        self.lock().removed.is_some()
    }

    /// `None` unless the pod is being stopped for its deletion or removal.
    pub fn grace_ends(&self) -> Option<Timestamp> {
        self.lock().grace_ends
    }

    /// Stops it without a word, for the node stops.
    pub fn halt(&self, grace_s: u32) {
        let mut desired = self.lock();
        desired.removed = Some(desired.pod.grace_s().min(grace_s));
        desired.silent = true;
        drop(desired);
        self.wake();
    }

    pub(super) fn evict(&self, message: String) {
        self.lock().eviction = Some(message);
        self.wake();
    }

    /// Stops the pod and gives it the phase `Failed`. For a pod that has failed or ended already, it can only shorten the grace period.
    pub fn fail(&self, failure: Failure) {
        let mut desired = self.lock();
        let caps = [desired.max_grace_s(), failure.max_grace_s];
        desired.failure.get_or_insert(failure).max_grace_s = caps.into_iter().flatten().min();
        drop(desired);
        self.wake();
    }

    /// Removes the pod's containers, logs and volumes once it has ended. Its last status stands.
    pub fn free_disk(&self) {
        self.lock().free_disk = true;
        self.wake();
    }

    /// Whether the pod has ended or is deleted, and none of its containers runs.
    pub fn is_terminated(&self) -> bool {
        self.lock().terminated
    }

    /// The pod with the resources that the node has allocated, which differ from its spec's while a resize is pending.
    pub fn allocated(&self) -> Arc<Pod> {
        self.lock().allocated.clone()
    }

    /// A ConfigMap or Secret has changed.
    pub fn refresh(&self) {
        self.lock().refresh = true;
        self.wake();
    }

    /// Something has changed in the runtime.
    pub fn wake(&self) {
        self.notify.notify_one();
    }

    pub fn pod(&self) -> Arc<Pod> {
        self.lock().pod.clone()
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Desired> {
        self.desired
            .lock()
            .expect("no holder of this lock can panic: it only moves values")
    }
}

pub(super) fn has_ended(pod: &Pod) -> bool {
    matches!(
        pod.raw_status["phase"].as_str(),
        Some("Succeeded" | "Failed")
    )
}
