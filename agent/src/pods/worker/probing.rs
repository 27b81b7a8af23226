//! Runs a probing task for each of a pod's running containers, and records the results.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use serde_json::Value;
use tokio::task::AbortHandle;

use super::Worker;
use crate::pods::probes::{self, ProbeResult};
use crate::runtime::observed::State;

/// The task that probes one container. Dropping it ends the task.
pub(super) struct ProbeTask {
    task: AbortHandle,
    may_kill: Arc<AtomicBool>,
}

impl Drop for ProbeTask {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Worker {
    /// A probing task for each running container that has probes, none for others.
    pub(super) fn watch_probes(&mut self) {
        let running: Vec<_> = self
            .observed
            .containers
            .iter()
            .filter(|container| container.state == State::Running)
            .collect();
        self.probers
            .retain(|id, _| running.iter().any(|container| container.id == *id));

        let ip = self.ips().first().cloned().unwrap_or_default();
        for container in running {
            let Some(spec) = self.desired.pod.container(&container.name) else {
                continue;
            };
            let may_restart = self.memory.restarts.allows(&spec.name);
            if let Some(prober) = self.probers.get(&container.id) {
                prober.may_kill.store(may_restart, Ordering::Relaxed);
                continue;
            }
            if !probes::has_any(spec) {
                continue;
            }

            let (was_started, was_ready) = reported_of(&self.reported, &container.id);
            let verdict = probes::initial(spec, was_started, was_ready);
            self.memory.verdicts.insert(container.id.clone(), verdict);
            let target = probes::Target {
                container_id: container.id.clone(),
                spec: spec.clone(),
                ip: ip.clone(),
                runtime: self.context.runtime.clone(),
            };
            let age = container
                .started_at
                .map(|at| self.context.now() - at)
                .and_then(|age| age.to_std().ok());

            let may_kill = Arc::new(AtomicBool::new(may_restart));
            let task = probes::run(
                target,
                verdict,
                age.unwrap_or_default(),
                self.terminating.clone(),
                may_kill.clone(),
                self.findings.clone(),
                self.probe_counts.clone(),
            );
            let task = tokio::spawn(tasks::finite("probes", task)).abort_handle();
            self.probers
                .insert(container.id.clone(), ProbeTask { task, may_kill });
        }
    }

    pub(super) fn learn(&mut self, finding: ProbeResult) {
        let mut containers = self.observed.containers.iter();
        let container = containers.find(|container| container.id == finding.container_id);
        let Some(spec) = container.and_then(|one| self.desired.pod.container(&one.name)) else {
            return;
        };
        if let Some((reason, message)) = &finding.event {
            self.event("Warning", reason, message, &spec.name);
        }
        if let Some(verdict) = self.memory.verdicts.get_mut(&finding.container_id) {
            finding.apply(verdict, spec);
        }
    }
}

/// Whether a status told this container to be started, and ready.
fn reported_of(status: &Value, container_id: &str) -> (bool, bool) {
    let id = format!("://{container_id}");
    let mut told = ["containerStatuses", "initContainerStatuses"]
        .into_iter()
        .flat_map(|list| status[list].as_array().into_iter().flatten())
        .filter(|one| types::json::text(&one["containerID"]).ends_with(&id));
    told.next().map_or((false, false), |one| {
        (one["started"] == true, one["ready"] == true)
    })
}
