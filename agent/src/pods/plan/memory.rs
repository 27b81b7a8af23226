//! The planner's input that is kept only in the agent's memory: probe results, failures with their back-off, and the target state.
//!
//! State that must survive a restart of the agent is in the runtime's labels and annotations instead.

use std::collections::{BTreeMap, BTreeSet};

use crate::Timestamp;

/// What probes have found of one running container. Filled in by `probes`, by container id.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Verdict {
    /// The startup probe has passed, or there is none.
    pub started: bool,
    /// The readiness probe passes, or there is none.
    pub ready: bool,
    /// The startup or liveness probe has failed for good: the container is to be killed.
    pub failed: Option<&'static str>,
}

/// Why something could not be done, and when it is tried again.
#[derive(Debug, Clone, PartialEq)]
pub struct Problem {
    /// As in a container status' `waiting.reason`.
    pub reason: &'static str,
    /// From two seconds after the failure on, when it is the back-off that is waited for.
    pub reason_later: &'static str,
    pub message: String,
    pub since: Timestamp,
    pub retry_at: Timestamp,
    pub backoff_s: u32,
}

impl Problem {
    pub fn reason_at(&self, now: Timestamp) -> &'static str {
        if now - self.since >= chrono::TimeDelta::seconds(2) {
            self.reason_later
        } else {
            self.reason
        }
    }
}

/// What this process knows of a pod beyond what the runtime shows.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Memory {
    pub start_time: Timestamp,
    pub volumes_ready: bool,
    /// The sandbox or the volumes could not be made.
    pub pod_problem: Option<Problem>,
    /// Set while the pod waits for the node's network: when the next `NetworkNotReady` event is due.
    pub network_event_at: Option<Timestamp>,
    /// By container name: no image, a missing ConfigMap, a failed creation.
    pub problems: BTreeMap<String, Problem>,
    /// By container id.
    pub verdicts: BTreeMap<String, Verdict>,
    /// Containers whose preStop hook has run, by id.
    pub hooked: BTreeSet<String>,
    /// It has ended once, and never starts again.
    pub ended: bool,
    pub deadline_exceeded: bool,
    /// The message of the pod's eviction.
    pub eviction: Option<String>,
    /// Names the restricting fields that this node cannot enforce. The pod gets no new sandbox.
    pub unsupported: Option<String>,
}

impl Memory {
    /// The reason and message, if the node has failed the pod.
    pub fn failure(&self) -> Option<(&'static str, &str)> {
        match &self.eviction {
            Some(message) => Some(("Evicted", message)),
            None => self.deadline_exceeded.then_some((
                "DeadlineExceeded",
                "Pod was active on the node longer than the specified deadline",
            )),
        }
    }
}

/// What is to become of the pod.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum TargetState {
    Run,
    /// Its object is being deleted, or is gone: stop it, and leave nothing.
    Stop {
        since: Timestamp,
        grace_s: u32,
    },
}
