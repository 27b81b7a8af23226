//! One task per pod that observes, plans, reports and acts until the pod is gone, so the pod's actions never overlap.
//!
//! A deletion interrupts slow steps: an image pull, a hook, a grace period. All decisions are the planner's.

mod actions;
mod context;
mod events;
mod eviction;
mod handle;
mod limits;
mod pod_cgroup;
mod probing;
mod token_refresh;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;
use tokio::sync::{mpsc, watch};
use tokio::task::AbortHandle;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::env::Downward;
use crate::pods::plan::{self, Failure, Input, Memory, TargetState};
use crate::pods::probes::{self, ProbeResult};
use crate::pods::status;
use crate::runtime::logs;
use crate::runtime::observed::{Observed, State};
use crate::tokens::PodTokens;
use crate::volumes::{self, PodDirs};
use crate::{Timestamp, proto};
pub use context::{NodeContext, View};
use handle::Desired;
pub use handle::Handle;
use types::pod::Pod;

/// The wait after the runtime has failed to answer.
const RUNTIME_RETRY: Duration = Duration::from_secs(1);
/// How often a pod that waits for the node's network checks it again.
const NETWORK_RETRY: Duration = Duration::from_millis(250);

/// Starts a pod's worker. The task ends when nothing of the pod is left.
pub fn spawn(
    context: Arc<NodeContext>,
    pod: Pod,
    revision: u64,
) -> (Handle, tokio::task::JoinHandle<()>) {
    start(context, Handle::new(Arc::new(pod), revision))
}

/// Starts the worker of a pod that the node has rejected. None of its containers starts.
pub fn spawn_failed(
    context: Arc<NodeContext>,
    pod: Pod,
    revision: u64,
    failure: Failure,
) -> (Handle, tokio::task::JoinHandle<()>) {
    let handle = Handle::new(Arc::new(pod), revision);
    handle.fail(failure);
    start(context, handle)
}

fn start(context: Arc<NodeContext>, handle: Handle) -> (Handle, tokio::task::JoinHandle<()>) {
    let pod = handle.pod();
    let (findings, found) = mpsc::channel(probes::VERDICT_QUEUE);
    let uid = pod.metadata.uid.clone();
    let now = context.now();
    let started = pod.raw_status["startTime"]
        .as_str()
        .and_then(|text| text.parse().ok())
        .unwrap_or(now);
    let ended = matches!(
        pod.raw_status["phase"].as_str(),
        Some("Succeeded" | "Failed")
    );
    let worker = Worker {
        dirs: PodDirs::new(&context.pods_dir, &uid),
        memory: Memory {
            start_time: started,
            ended,
            failure: Failure::reported(&pod.raw_status).filter(|_| ended),
            ..Memory::default()
        },
        reported: pod.raw_status.clone(),
        sent: None,
        desired: handle.lock().clone(),
        handle: handle.clone(),
        observed: Observed::default(),
        target_state: TargetState::Run,
        probers: BTreeMap::new(),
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

/// Starts a worker for a pod that only the runtime knows, to take it down.
pub fn spawn_orphan(
    context: Arc<NodeContext>,
    uid: &str,
    held: &crate::runtime::PodSummary,
) -> (Handle, tokio::task::JoinHandle<()>) {
    spawn(context, actions::orphan(uid, held), 0)
}

struct Worker {
    context: Arc<NodeContext>,
    handle: Handle,
    desired: Desired,
    dirs: PodDirs,
    target_state: TargetState,
    observed: Observed,
    memory: Memory,
    /// The status as last computed, or the object's own.
    reported: Value,
    /// The status as last handed on. Two that differ in the order of fields alone are one.
    sent: Option<(Value, Vec<u8>)>,
    /// By container id.
    probers: BTreeMap<String, AbortHandle>,
    storage_watch: Option<AbortHandle>,
    tokens: watch::Sender<PodTokens>,
    token_refresh: Option<AbortHandle>,
    findings: mpsc::Sender<ProbeResult>,
    found: mpsc::Receiver<ProbeResult>,
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.probers
            .values()
            .chain(&self.storage_watch)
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
            self.watch_probes();
            self.check_unsupported_fields();
            self.watch_storage();
            self.watch_tokens();
            let now = self.context.now();
            if !self.memory.ended {
                self.memory.failure = self
                    .memory
                    .failure
                    .take()
                    .or(self.desired.failure.clone())
                    .or(self.deadline_passed(now).then(Failure::deadline_exceeded));
            }
            let mut plan = plan::plan(&self.input(now));
            if plan.ended && !self.memory.ended {
                self.memory.ended = true;
                plan = plan::plan(&self.input(now));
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
        Downward {
            pod: &self.desired.pod,
            pod_ips: ips,
            host_ip: &self.context.host_ip,
            allocatable_cpu_milli: self.context.allocatable_cpu_milli,
            allocatable_memory: self.context.allocatable_memory,
        }
    }

    /// Takes over what is wanted now.
    fn take_desired(&mut self) {
        let refresh = {
            let mut held = self.handle.lock();
            let refresh = std::mem::take(&mut held.refresh);
            self.desired = held.clone();
            refresh
        };
        let now = self.context.now();
        let stop = match self.desired.removed {
            Some(grace_s) => Some(grace_s),
            None => self
                .desired
                .pod
                .is_deleted()
                .then(|| self.desired.pod.grace_s()),
        };
        match (stop, &mut self.target_state) {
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
            if self.memory.volumes_ready && !self.memory.ended {
                self.refresh_volumes();
            }
        }
    }

    fn refresh_volumes(&mut self) {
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
            Some(_) if self.desired.pod.spec.host_network => vec![self.context.host_ip.clone()],
            Some(sandbox) => sandbox.ips.clone(),
            None => Vec::new(),
        }
    }

    async fn observe(&mut self) -> Result<(), crate::runtime::RuntimeError> {
        let mut observed = self
            .context
            .runtime
            .observe(&self.desired.pod.metadata.uid)
            .await?;
        for container in observed
            .containers
            .iter_mut()
            .filter(|container| container.state == State::Exited)
        {
            let Some(spec) = self.desired.pod.container(&container.name) else {
                continue;
            };
            let file = self.dirs.termination(&container.name, container.attempt);
            let said = std::fs::read(&file).unwrap_or_default();
            if !said.is_empty() {
                const MOST: usize = 4096;
                container.message =
                    String::from_utf8_lossy(&said[..said.len().min(MOST)]).into_owned();
            } else if spec.termination_message_policy == "FallbackToLogsOnError"
                && container.exit_code != 0
            {
                let meta = &self.desired.pod.metadata;
                let dir = logs::pod_dir(
                    &self.context.logs_dir,
                    &meta.namespace,
                    &meta.name,
                    &meta.uid,
                );
                container.message =
                    logs::tail(&logs::file(&dir, &container.name, container.attempt)).await;
            }
        }
        self.observed = observed;
        // What is kept of containers that are gone is of no more use.
        let lives = |id: &String| {
            self.observed
                .containers
                .iter()
                .any(|container| container.id == *id)
        };
        self.memory.verdicts.retain(|id, _| lives(id));
        self.memory.hooked.retain(|id| lives(id));
        Ok(())
    }

    fn deadline_passed(&self, now: Timestamp) -> bool {
        let limit = self.desired.pod.spec.active_deadline_seconds;
        limit.is_some_and(|limit| now >= self.memory.start_time + chrono::TimeDelta::seconds(limit))
            && !self.memory.ended
    }

    /// Computes the status and hands it on if it differs.
    fn report(&mut self, now: Timestamp) {
        let stands = self.last_word_stands();
        if !stands {
            let mut status =
                status::pod_status(&self.input(now), &self.context.host_ip, &self.reported);
            if status["podIP"].is_null() && !self.reported["podIP"].is_null() && self.memory.ended {
                // A pod that has ended keeps the address that it had.
                status["podIP"] = self.reported["podIP"].clone();
                status["podIPs"] = self.reported["podIPs"].clone();
            }
            let before = std::mem::replace(&mut self.reported, status);
            self.tell_back_offs(&before);
        }
        let view = View {
            pod: self.desired.pod.clone(),
            handle: self.handle.clone(),
            observed: self.observed.clone(),
            status: self.reported.clone(),
        };
        let meta = &self.desired.pod.metadata;
        self.context
            .views
            .lock()
            .expect("no holder of this lock can panic: it only moves values")
            .insert(meta.uid.clone(), Arc::new(view));
        if self.desired.silent || self.desired.removed.is_some() || stands {
            return;
        }
        let bytes = match &self.sent {
            Some((value, bytes)) if *value == self.reported => bytes.clone(),
            _ => self.reported.to_string().into_bytes(),
        };
        self.sent = Some((self.reported.clone(), bytes.clone()));
        self.context.outbox.pod_status(proto::PodStatus {
            namespace: meta.namespace.clone(),
            name: meta.name.clone(),
            uid: meta.uid.clone(),
            status: bytes,
            base_revision: self.desired.revision,
        });
    }

    /// The containers of a pod that is deleted, or has ended, were removed: the last status, with how they ended, stands.
    fn last_word_stands(&self) -> bool {
        let ended = matches!(
            self.reported["phase"].as_str(),
            Some("Succeeded" | "Failed")
        );
        (self.target_state != TargetState::Run || ended) && self.observed.containers.is_empty()
    }

    async fn wait(&mut self, until: Option<Timestamp>, now: Timestamp) {
        // A problem's reason changes two seconds after it.
        let restless = !self.memory.problems.is_empty();
        let until =
            until.map(|at| (at - now).to_std().unwrap_or_default() + Duration::from_millis(1));
        let until = if restless {
            Some(
                until
                    .unwrap_or(Duration::from_secs(2))
                    .min(Duration::from_secs(2)),
            )
        } else {
            until
        };
        tokio::select! {
            () = self.handle.notify.notified() => {}
            Some(finding) = self.found.recv() => self.learn(finding),
            () = sleep(until.unwrap_or_default()), if until.is_some() => {}
        }
    }

    async fn pause(&mut self, duration: Duration) {
        tokio::select! {
            () = self.handle.notify.notified() => {}
            () = sleep(duration) => {}
        }
    }

    /// Carries the actions out, one after another, while listening.
    async fn act(&mut self, actions: Vec<plan::Action>) -> actions::Outcome {
        let interrupt = CancellationToken::new();
        let mut act = Box::pin(
            actions::ActionRunner {
                context: self.context.clone(),
                pod: self.desired.pod.clone(),
                dirs: self.dirs.clone(),
                ips: self.ips(),
                tokens: self.tokens.subscribe(),
                had_sandbox: self.has_sandbox(),
                memory: self.memory.clone(),
                interrupt: interrupt.clone(),
                silent: self.desired.silent,
            }
            .run(actions),
        );
        let target_state = self.target_state;
        let mut heard = Vec::new();
        let (done, memory) = loop {
            tokio::select! {
                outcome = &mut act => break outcome,
                () = self.handle.notify.notified() => {
                    if self.cuts_short(target_state) {
                        interrupt.cancel();
                    }
                }
                Some(finding) = self.found.recv() => heard.push(finding),
            }
        };
        drop(act);
        self.memory = memory;
        heard.into_iter().for_each(|finding| self.learn(finding));
        if matches!(done, actions::Outcome::Gone) {
            self.say_gone();
        }
        done
    }

    /// Whether what is wanted by now leaves no time for what is being done.
    fn cuts_short(&self, target_state: TargetState) -> bool {
        let desired = self.handle.lock();
        let grace = desired
            .removed
            .or(desired.pod.is_deleted().then(|| desired.pod.grace_s()));
        match (target_state, grace) {
            (_, None) => false,
            (TargetState::Run, Some(_)) => true,
            (TargetState::Stop { grace_s, .. }, Some(now)) => now < grace_s,
        }
    }

    fn say_gone(&self) {
        if self.desired.silent || self.handle.lock().removed.is_some() {
            return;
        }
        let meta = &self.desired.pod.metadata;
        self.context.outbox.pod_gone(proto::PodGone {
            namespace: meta.namespace.clone(),
            name: meta.name.clone(),
            uid: meta.uid.clone(),
            status: self.reported.to_string().into_bytes(),
        });
    }
}

#[cfg(test)]
#[path = "worker/tests.rs"]
mod tests;
