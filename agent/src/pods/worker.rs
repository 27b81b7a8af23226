//! One task per pod that observes, plans, reports and acts until the pod is gone, so the pod's actions never overlap.
//!
//! A deletion interrupts slow steps: an image pull, a hook, a grace period. All decisions are the planner's.

mod acting;
mod actions;
mod allocation;
mod context;
mod events;
mod eviction;
mod handle;
mod ignored_fields;
mod limits;
mod observe;
mod pod_cgroup;
mod probing;
mod report;
mod resumed;
mod token_refresh;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;
use tokio::sync::{mpsc, watch};
use tokio::task::AbortHandle;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::Timestamp;
use crate::env::Downward;
use crate::instruments::ProbeCounts;
use crate::pods::plan::{self, Failure, Gate, Input, Memory, TargetState};
use crate::pods::probes::{self, ProbeResult};
use crate::pods::resize::Resize;
use crate::runtime::observed::Observed;
use crate::session::tokens::PodTokens;
use crate::storage::volumes::{self, PodDirs};
pub use context::{NodeContext, View};
use handle::Desired;
pub use handle::Handle;
use types::pod::Pod;

/// The wait after the runtime has failed to answer.
const RUNTIME_RETRY: Duration = Duration::from_secs(1);
/// How often a pod that waits for the node's network checks it again.
const NETWORK_RETRY: Duration = Duration::from_millis(250);

#[cfg(test)]
pub fn spawn(
    context: Arc<NodeContext>,
    pod: Pod,
    revision: u64,
) -> (Handle, tokio::task::JoinHandle<()>) {
    let handle = Handle::new(Arc::new(pod), revision);
    handle.set_gate(Gate::Open);
    start(context, handle)
}

/// Starts a pod's worker. The task ends when nothing of the pod is left.
pub fn start(context: Arc<NodeContext>, handle: Handle) -> (Handle, tokio::task::JoinHandle<()>) {
    allocation::take_mounted_sizes(&context, &handle);
    let pod = handle.allocated();
    let (findings, found) = mpsc::channel(probes::VERDICT_QUEUE);
    let uid = pod.metadata.uid.clone();
    let now = context.now();
    let started = pod.raw_status["startTime"]
        .as_str()
        .and_then(|text| text.parse().ok())
        .unwrap_or(now);
    let ended = handle::has_ended(&pod);
    let dirs = PodDirs::new(&context.pods_dir, &uid);
    let worker = Worker {
        memory: Memory {
            start_time: started,
            ended,
            failure: Failure::reported(&pod.raw_status).filter(|_| ended),
            superseded: actions::read_superseded(&dirs),
            resize: Resize::reported(&pod),
            ..Memory::default()
        },
        ignores_new_fields: dirs.predates_new_fields(),
        has_warned_of_ignored_fields: false,
        dirs,
        requested: handle.pod(),
        terminating: CancellationToken::new(),
        reported: pod.raw_status.clone(),
        sent: None,
        desired: handle.lock().clone(),
        handle: handle.clone(),
        observed: Observed::default(),
        target_state: TargetState::Run,
        probers: BTreeMap::new(),
        probe_counts: Arc::default(),
        has_warned_of_se_linux: false,
        storage_watch: None,
        tokens: watch::Sender::default(),
        token_refresh: None,
        findings,
        found,
        context,
    };
    let task = tokio::spawn(worker.run());
    (handle, task)
}

struct Worker {
    context: Arc<NodeContext>,
    handle: Handle,
    /// Its pod has the allocated resources.
    desired: Desired,
    /// The pod with the resources of its spec.
    requested: Arc<Pod>,
    /// Cancelled once the pod is deleted or has ended.
    terminating: CancellationToken,
    dirs: PodDirs,
    target_state: TargetState,
    observed: Observed,
    memory: Memory,
    /// The status as last computed, or the object's own.
    reported: Value,
    /// The status as last handed on. Two that differ in the order of fields alone are one.
    sent: Option<(Value, Vec<u8>)>,
    /// By container id.
    probers: BTreeMap<String, probing::ProbeTask>,
    probe_counts: Arc<ProbeCounts>,
    has_warned_of_se_linux: bool,
    /// An earlier release set up the pod: see `ignored_fields`.
    ignores_new_fields: bool,
    has_warned_of_ignored_fields: bool,
    storage_watch: Option<AbortHandle>,
    tokens: watch::Sender<PodTokens>,
    token_refresh: Option<AbortHandle>,
    findings: mpsc::Sender<ProbeResult>,
    found: mpsc::Receiver<ProbeResult>,
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.storage_watch
            .iter()
            .chain(&self.token_refresh)
            .for_each(AbortHandle::abort);
    }
}

impl Worker {
    async fn run(mut self) {
        loop {
            self.take_desired();
            if let Err(error) = self.observe().await {
                tracing::debug!(pod = self.desired.pod.path(), %error, "failed to get the pod's state from the runtime");
                sleep(RUNTIME_RETRY).await;
                continue;
            }
            self.take_failure();
            self.take_gate();
            self.allocate();
            self.limit_restarts();
            self.watch_probes();
            self.check_unsupported_fields();
            self.watch_storage();
            self.watch_tokens();
            let now = self.context.now();
            let mut plan = plan::plan(&self.input(now));
            if plan.ended && !self.memory.ended {
                self.memory.ended = true;
                plan = plan::plan(&self.input(now));
            }
            if !self.should_run() {
                self.terminating.cancel();
            }
            self.report(now);
            if plan.actions.is_empty() {
                self.wait(plan.look_again, now).await;
                continue;
            }
            match self.act(plan.actions).await {
                actions::Outcome::All | actions::Outcome::BackingOff => {}
                actions::Outcome::Failed => self.pause(RUNTIME_RETRY).await,
                actions::Outcome::NetworkNotReady => self.pause(NETWORK_RETRY).await,
                actions::Outcome::Gone => break,
            }
        }
        let uid = &self.desired.pod.metadata.uid;
        self.context
            .views
            .lock()
            .expect("no holder of this lock can panic: it only moves values")
            .remove(uid);
    }

    fn should_run(&self) -> bool {
        self.target_state == TargetState::Run && !self.memory.ended
    }

    fn input(&self, now: Timestamp) -> Input<'_> {
        Input {
            pod: &self.desired.pod,
            target_state: self.target_state,
            observed: &self.observed,
            memory: &self.memory,
            now,
        }
    }

    fn downward<'a>(&'a self, ips: &'a [String]) -> Downward<'a> {
        self.context.downward(&self.desired.pod, ips)
    }

    /// Takes over what is wanted now.
    fn take_desired(&mut self) {
        let refresh = {
            let mut held = self.handle.lock();
            let refresh = std::mem::take(&mut held.refresh);
            held.keep_allocation();
            // An ephemeral container may be the first to use a volume.
            self.memory.volumes_ready &=
                self.requested.spec.volumes.len() == held.pod.spec.volumes.len();
            // A resumed pod has its volumes, and they stay as they are until a server has assigned it.
            if held.is_resumed || self.desired.is_resumed {
                self.memory.volumes_ready = held.is_resumed;
            }
            self.requested = held.pod.clone();
            self.desired = held.clone();
            self.desired.pod = held.allocated.clone();
            refresh
        };
        let now = self.context.now();
        self.memory.max_grace_s = self.desired.max_grace_s();
        self.memory.free_disk = self.desired.free_disk && !self.desired.is_resumed;
        match (self.desired.stop_grace_s(), &mut self.target_state) {
            (None, _) => {}
            (Some(grace_s), TargetState::Run) => {
                self.target_state = TargetState::Stop {
                    since: now,
                    grace_s,
                }
            }
            // A grace period is only shortened, never begun again.
            (Some(grace_s), TargetState::Stop { grace_s: held, .. }) => *held = grace_s.min(*held),
        }
        if let TargetState::Stop { since, grace_s } = self.target_state {
            let end = since + chrono::TimeDelta::seconds(i64::from(grace_s));
            self.handle.lock().grace_ends = Some(end);
        }
        self.drop_ignored_fields();
        if refresh {
            // What was missing may have come: try again now. The problem stays until it is known to be solved, for it is in the status.
            let problems = self.memory.problems.values_mut();
            let missing = problems.filter(|problem| {
                matches!(
                    problem.reason,
                    "CreateContainerConfigError" | "ContainerCreating" | "ErrImagePull"
                )
            });
            for problem in missing.chain(&mut self.memory.pod_problem) {
                problem.retry_at = now;
            }
            if self.memory.volumes_ready && !self.memory.ended && !self.desired.is_resumed {
                self.refresh_volumes();
            }
        }
    }

    fn refresh_volumes(&mut self) {
        let _mark = self.context.set_aside.mark(&self.desired.pod);
        let ips = self.ips();
        if let Err(error) = volumes::prepare(
            &self.dirs,
            &self.context.objects,
            &self.tokens.borrow(),
            &self.downward(&ips),
            true,
        ) {
            // The files stay as they were: what is gone from the API goes from no running pod.
            tracing::debug!(pod = self.desired.pod.path(), %error, "failed to update the pod's volumes");
        }
    }

    fn has_sandbox(&self) -> bool {
        self.observed.sandboxes.iter().any(|sandbox| sandbox.ready)
    }

    fn ips(&self) -> Vec<String> {
        match self
            .observed
            .sandboxes
            .iter()
            .filter(|sandbox| sandbox.ready)
            .max_by_key(|sandbox| sandbox.attempt)
        {
            Some(_) if self.desired.pod.spec.host_network => {
                self.context.facts.network.host_ips(&self.context.host_ip)
            }
            Some(sandbox) => sandbox.ips.clone(),
            None => Vec::new(),
        }
    }

    fn take_gate(&mut self) {
        let before = std::mem::replace(&mut self.memory.gate, self.desired.gate.clone());
        if let Gate::Held(message) = &self.memory.gate
            && !matches!(before, Gate::Held(_))
            && self.should_run()
            && !self.has_sandbox()
        {
            self.event("Normal", Gate::REASON, message, "");
        }
    }

    fn take_failure(&mut self) {
        if self.memory.ended {
            return;
        }
        self.memory.failure = self.desired.failure.clone();
        let passed = self
            .deadline(&self.desired.pod)
            .is_some_and(|at| at <= self.context.now());
        if self.memory.failure.is_none() && passed {
            let failure = Failure::deadline_exceeded();
            self.event("Normal", &failure.reason, failure.message.as_str(), "");
            self.memory.failure = Some(failure);
        }
        self.memory.ended = self.memory.failure.is_some();
    }

    /// When `activeDeadlineSeconds` fails the pod.
    fn deadline(&self, pod: &Pod) -> Option<Timestamp> {
        let limit = pod
            .spec
            .active_deadline_seconds
            .filter(|_| self.should_run() && !self.desired.is_resumed)?;
        Some(self.memory.start_time + chrono::TimeDelta::seconds(limit))
    }

    async fn wait(&mut self, planned: Option<Timestamp>, now: Timestamp) {
        let problems = self.memory.problems.values();
        let reason_changes = problems.map(|problem| problem.reason_changes_at());
        let reason_changes = reason_changes.filter(|at| *at > now);
        let until = reason_changes
            .chain(planned)
            .chain(self.next_allocation(now))
            .min();
        tokio::select! {
            () = self.handle.notify.notified() => {}
            Some(finding) = self.found.recv() => self.learn(finding),
            () = sleep_until(until, now) => {}
        }
    }

    async fn pause(&mut self, duration: Duration) {
        tokio::select! {
            () = self.handle.notify.notified() => {}
            () = sleep(duration) => {}
        }
    }
}

/// Sleeps until just after `at`, and forever without it.
async fn sleep_until(at: Option<Timestamp>, now: Timestamp) {
    match at {
        Some(at) => sleep((at - now).to_std().unwrap_or_default() + Duration::from_millis(1)).await,
        None => std::future::pending().await,
    }
}

#[cfg(test)]
mod lifecycle_tests;
#[cfg(test)]
mod tests;
