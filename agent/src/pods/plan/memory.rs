//! The planner's input that is kept only in the agent's memory: probe results, failures with their back-off, and the target state.
//!
//! State that must survive a restart of the agent is in the runtime's labels and annotations instead.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use crate::Timestamp;
use crate::pods::resize::Resize;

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
    pub fn reason_changes_at(&self) -> Timestamp {
        self.since + chrono::TimeDelta::seconds(2)
    }

    pub fn reason_at(&self, now: Timestamp) -> &'static str {
        if now >= self.reason_changes_at() {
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
    /// Containers that were stopped to apply a new spec, by id.
    pub replaced: BTreeSet<String>,
    /// Containers from before the last restart of all containers, by id. Also kept in a file.
    pub superseded: BTreeSet<String>,
    pub resize: Resize,
    /// It has ended once, and never starts again.
    pub ended: bool,
    /// Why the node has ended the pod.
    pub failure: Option<Failure>,
    /// Caps what is left of any grace period, also for a pod that was stopping already.
    pub max_grace_s: Option<u32>,
    /// The node needs the disk space of the pod once it has ended.
    pub free_disk: bool,
    /// Names the restricting fields that this node cannot enforce. The pod gets no new sandbox.
    pub unsupported: Option<String>,
    pub gate: Gate,
    pub restarts: Restarts,
}

/// Which containers may be started, and so may be stopped for a restart.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Restarts {
    #[default]
    Any,
    /// No server has confirmed the pod, which may have been deleted and run elsewhere by now. These containers, by name, have been seen
    /// running by this process, and can start again without a server.
    Only(BTreeSet<String>),
}

impl Restarts {
    pub fn allows(&self, container: &str) -> bool {
        match self {
            Restarts::Any => true,
            Restarts::Only(names) => names.contains(container),
        }
    }
}

/// Whether a pod may get a new sandbox.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Gate {
    #[default]
    Open,
    /// The node does not know yet what runs, or what is assigned to it.
    Undecided,
    /// Says which pod it waits for, and how to end the wait.
    Held(String),
}

impl Gate {
    /// Of a held pod's Event and container statuses.
    pub const REASON: &str = "WaitingForPredecessor";
}

/// Why the node ends a pod: an eviction, a deadline, a rejection or a shutdown.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Failure {
    /// For `status.reason`.
    pub reason: String,
    pub message: String,
    /// Caps the pod's own grace period.
    pub max_grace_s: Option<u32>,
    /// The pod gets the condition `DisruptionTarget`.
    pub disruption: bool,
    /// Its containers, logs and volumes are removed once it has stopped.
    pub free_disk: bool,
}

impl Failure {
    /// An eviction for exceeding a storage limit. The grace is short, because the pod must stop filling the disk.
    pub fn evicted(message: String) -> Self {
        Failure {
            reason: "Evicted".to_owned(),
            message,
            max_grace_s: Some(1),
            disruption: false,
            free_disk: true,
        }
    }

    pub fn deadline_exceeded() -> Self {
        Failure {
            reason: "DeadlineExceeded".to_owned(),
            message: "Pod was active on the node longer than the specified deadline".to_owned(),
            ..Failure::default()
        }
    }

    /// The failure that an ended pod's status records.
    pub fn reported(status: &Value) -> Option<Self> {
        let reason = status["reason"].as_str()?;
        let message = status["message"].as_str().unwrap_or_default().to_owned();
        Some(match reason {
            "Evicted" => Failure::evicted(message),
            _ => Failure {
                reason: reason.to_owned(),
                message,
                ..Failure::default()
            },
        })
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
