//! Takes new pods through admission to their workers.
//!
//! A pod that an earlier run of the agent admitted is adopted without a check, so that a restart disturbs nothing. New pods wait for the
//! end of a snapshot, because all adopted ones must be counted first.

use std::sync::Arc;

use serde_json::Value;
use types::pod::{Pod, PodPhase};

use super::NodeLoop;
use crate::pods::plan::Failure;
use crate::pods::worker::Handle;
use crate::resources::admission::{Rejection, is_static};

const PREEMPTED: &str = "Preempted in order to admit critical pod";

/// A pod that has no worker yet.
pub(super) struct Waiting {
    pub pod: Pod,
    revision: u64,
    /// RFC 3339. Older pods are admitted first.
    created: String,
    /// Once it is admitted: the uids of the pods that it has preempted, which must stop first.
    victims: Option<Vec<String>>,
}

impl NodeLoop {
    /// `created`: the pod's `creationTimestamp`.
    pub(super) fn take_in(&mut self, pod: Pod, revision: u64, created: &str) {
        let uid = pod.metadata.uid.clone();
        let before = self.waiting.remove(&uid);
        if has_ended(&pod) || pod.is_deleted() || !pod.raw_status["startTime"].is_null() {
            self.adopt(pod, revision);
            self.update_gates();
        } else {
            let waiting = Waiting {
                pod,
                revision,
                created: created.to_owned(),
                victims: before.and_then(|before| before.victims),
            };
            self.waiting.insert(uid, waiting);
            self.admit_waiting();
        }
    }

    /// `node`: the stored Node, as a server has sent it.
    pub(super) fn take_node(&mut self, node: Option<Value>) {
        let capacity = |node: &Value| node["status"]["capacity"].clone();
        let now = node.as_ref().map(capacity);
        let before = self.context.admission.set_node(node);
        if before.is_some_and(|before| Some(capacity(&before)) != now) {
            // An extended resource that somebody has added to the capacity becomes allocatable with the next report.
            self.status_sent = None;
            self.report();
        }
    }

    /// Decides on the waiting pods whose turn has come, and starts those that can start.
    pub(super) fn admit_waiting(&mut self) {
        self.release_ended();
        let due = self.waiting.iter().filter(|(_, one)| self.is_due(one));
        let mut due = Vec::from_iter(due.map(|(uid, one)| (one.created.clone(), uid.clone())));
        due.sort_by_key(|(created, uid)| (!self.held.contains_key(uid), created.clone()));
        for (_, uid) in due {
            if let Some(waiting) = self.waiting.remove(&uid) {
                self.decide(waiting);
            }
        }
        self.update_gates();
    }

    fn is_due(&self, waiting: &Waiting) -> bool {
        let pod = &waiting.pod;
        match &waiting.victims {
            Some(victims) => victims.iter().all(|uid| self.has_stopped(uid)),
            // After a cancelled shutdown, the worker of its last run may still be there.
            None if is_static(pod) => self.is_listed && !self.pods.contains_key(&pod.metadata.uid),
            None => !self.in_snapshot,
        }
    }

    fn has_stopped(&self, uid: &str) -> bool {
        let worker = self.pods.get(uid);
        worker.is_none_or(|(handle, task)| handle.is_terminated() || task.is_finished())
    }

    fn decide(&mut self, mut waiting: Waiting) {
        let uid = waiting.pod.metadata.uid.clone();
        let decision = if self.is_shutting_down {
            let message = "Pod was rejected as the node is shutting down.";
            Err(Rejection::new("NodeShutdown", message))
        } else if waiting.victims.is_some() || self.held.contains_key(&uid) {
            return self.adopt(waiting.pod, waiting.revision);
        } else {
            self.context.admission.admit(&waiting.pod)
        };
        match decision {
            Err(rejection) => self.reject(waiting, rejection),
            Ok(victims) if victims.is_empty() => self.start(waiting.pod, waiting.revision),
            Ok(victims) => {
                victims.iter().for_each(|victim| self.preempt(victim));
                let uids = victims.iter().map(|victim| victim.metadata.uid.clone());
                waiting.victims = Some(uids.collect());
                self.waiting.insert(uid, waiting);
            }
        }
    }

    fn adopt(&mut self, pod: Pod, revision: u64) {
        if !has_ended(&pod) {
            let allocated = crate::pods::resize::allocated_from_status(&pod);
            self.context.admission.adopt(allocated);
        }
        self.start(pod, revision);
    }

    fn start(&mut self, pod: Pod, revision: u64) {
        self.start_worker(Handle::new(Arc::new(pod), revision));
    }

    fn reject(&mut self, waiting: Waiting, rejection: Rejection) {
        let (pod, Rejection { reason, message }) = (waiting.pod, rejection);
        tracing::warn!(pod = pod.path(), reason, cause = message, "rejected a pod");
        self.context.event(&pod, "Warning", &reason, &message, "");
        let failure = Failure {
            reason,
            message: format!("Pod was rejected: {message}"),
            ..Failure::default()
        };
        let handle = Handle::new(Arc::new(pod), waiting.revision);
        handle.fail(failure);
        self.start_worker(handle);
    }

    fn preempt(&mut self, victim: &Pod) {
        let uid = &victim.metadata.uid;
        if let Some(waiting) = self.waiting.remove(uid) {
            return self.reject(waiting, Rejection::new("Preempting", PREEMPTED));
        }
        self.context
            .event(victim, "Warning", "Preempting", PREEMPTED, "");
        if let Some((handle, _)) = self.pods.get(uid) {
            handle.fail(Failure {
                reason: "Preempting".to_owned(),
                message: PREEMPTED.to_owned(),
                disruption: true,
                ..Failure::default()
            });
        }
    }

    /// A pod's resources are free no later than the scheduler takes them to be.
    fn release_ended(&self) {
        let is_active = |handle: &Handle| {
            !(handle.is_removed() || handle.is_terminated() || has_ended(&handle.pod()))
        };
        let running = self
            .pods
            .iter()
            .filter(|(_, (handle, _))| is_active(handle));
        let uids = running.map(|(uid, _)| uid).chain(self.waiting.keys());
        let uids = std::collections::BTreeSet::from_iter(uids.map(String::as_str));
        self.context.admission.retain(|uid| uids.contains(uid));
    }
}

pub(super) fn has_ended(pod: &Pod) -> bool {
    matches!(pod.status.phase, PodPhase::Succeeded | PodPhase::Failed)
}
