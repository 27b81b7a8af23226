//! Admission on the node, as the kubelet does it: whether a new pod, or a resize, fits beside the pods that are already admitted.
//!
//! The scheduler checks the same, but it can be bypassed (`nodeName`, static pods) or lose a race.

mod fit;
mod preemption;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use serde::Deserialize;
use serde_json::Value;
use types::pod::Pod;
use types::resources::Resources;

/// The priority of `system-cluster-critical`.
pub const CRITICAL_PRIORITY: i64 = 2_000_000_000;

/// Why a pod may not run on this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rejection {
    pub reason: String,
    pub message: String,
}

impl Rejection {
    pub fn new(reason: impl Into<String>, message: impl Into<String>) -> Self {
        Self {
            reason: reason.into(),
            message: message.into(),
        }
    }
}

/// Runs in the node loop for each new pod, so it must not block or call [`Admission`].
pub type Check = Box<dyn Fn(&Pod) -> Result<(), Rejection> + Send + Sync>;

/// The answer to a resize, with the message of the condition `PodResizePending`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fit {
    Fits,
    /// It fits once other pods have gone.
    Deferred(String),
    /// It does not fit on the empty node either.
    Infeasible(String),
}

#[derive(Default)]
pub struct Admission(Mutex<State>);

#[derive(Default)]
struct State {
    checks: Vec<Check>,
    /// As the agent reports it.
    allocatable: Resources,
    /// The stored Node, once a server has sent it.
    node: Option<Value>,
    /// The pods that hold resources, by uid, with the requests that they were granted.
    admitted: BTreeMap<String, Arc<Pod>>,
}

impl Admission {
    pub fn add_check(&self, check: Check) {
        self.lock().checks.push(check);
    }

    /// `list`: the `allocatable` of the status that the agent reports.
    pub(crate) fn set_allocatable(&self, list: &Value) {
        self.lock().allocatable = Resources::deserialize(list).unwrap_or_default();
    }

    /// Returns the Node that it replaces.
    pub(crate) fn set_node(&self, node: Option<Value>) -> Option<Value> {
        std::mem::replace(&mut self.lock().node, node)
    }

    /// Admits a new pod. It may start once the returned pods, which it preempts, have stopped.
    pub(crate) fn admit(&self, pod: &Pod) -> Result<Vec<Arc<Pod>>, Rejection> {
        let mut state = self.lock();
        state.admitted.remove(&pod.metadata.uid);
        state.checks.iter().try_for_each(|check| check(pod))?;
        fit::check_os(pod)?;
        let shortages = state.shortages(pod);
        if let Some(first) = shortages.first().filter(|_| !is_critical(pod)) {
            return Err(first.rejection());
        }
        state.check_placement(pod)?;
        let victims = if shortages.is_empty() {
            Vec::new()
        } else {
            preemption::victims(pod, state.admitted.values(), &shortages)?
        };
        for victim in &victims {
            state.admitted.remove(&victim.metadata.uid);
        }
        let uid = pod.metadata.uid.clone();
        state.admitted.insert(uid, Arc::new(pod.clone()));
        Ok(victims)
    }

    /// Counts a pod that an earlier run of the agent has admitted.
    pub(crate) fn adopt(&self, pod: Pod) {
        let uid = pod.metadata.uid.clone();
        self.lock().admitted.insert(uid, Arc::new(pod));
    }

    /// Releases the resources of all pods whose uid does not pass.
    pub(crate) fn retain(&self, is_active: impl Fn(&str) -> bool) {
        self.lock().admitted.retain(|uid, _| is_active(uid));
    }

    /// The admitted pods that have not ended.
    pub fn active(&self) -> Vec<Arc<Pod>> {
        self.lock().admitted.values().cloned().collect()
    }

    /// Grants an admitted pod the requests that `pod` has, if they fit. A request that does not grow always fits.
    pub fn resize(&self, pod: &Pod) -> Fit {
        let mut state = self.lock();
        let uid = &pod.metadata.uid;
        let Some(granted) = state.admitted.get(uid).map(|held| held.spec.requests()) else {
            return Fit::Fits;
        };
        let (wanted, used) = (pod.spec.requests(), state.used_without(uid));
        let mut deferred = None;
        for name in ["cpu", "memory"] {
            let (requested, used) = (wanted.get(name), used.get(name));
            let capacity = state.allocatable.get(name);
            if requested <= granted.get(name) {
                continue;
            }
            if requested > capacity {
                return Fit::Infeasible(format!(
                    "Node didn't have enough capacity: {name}, requested: {requested}, capacity: {capacity}"
                ));
            }
            if requested > capacity.saturating_sub(used) {
                deferred.get_or_insert(fit::Shortage {
                    resource: name.to_owned(),
                    requested,
                    used,
                    capacity,
                });
            }
        }
        if let Some(shortage) = deferred {
            return Fit::Deferred(shortage.rejection().message);
        }
        state.admitted.insert(uid.clone(), Arc::new(pod.clone()));
        Fit::Fits
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn used_without(&self, uid: &str) -> Resources {
        let mut used = Resources::default();
        for (_, pod) in self.admitted.iter().filter(|(other, _)| *other != uid) {
            used.add(&demand(pod));
        }
        used
    }
}

/// A pod's requests that no ResourceClaim serves, and one of the node's `pods`.
fn demand(pod: &Pod) -> Resources {
    let mut demand = pod.spec.requests();
    demand
        .0
        .retain(|name, _| !pod.status.is_served_by_claim(name));
    demand.0.insert("pods".into(), 1);
    demand
}

/// Whether the pod comes from a manifest on this node.
pub fn is_static(pod: &Pod) -> bool {
    is_static_uid(&pod.metadata.uid)
}

/// A static pod's uid is 32 hexadecimal digits, whereas the API's have dashes. Unlike an annotation, no API client can choose it.
pub fn is_static_uid(uid: &str) -> bool {
    uid.len() == 32 && uid.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// A critical pod may preempt others, and is not evicted under pressure.
pub fn is_critical(pod: &Pod) -> bool {
    is_static(pod) || pod.spec.priority >= CRITICAL_PRIORITY
}
