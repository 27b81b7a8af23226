//! Carries out the planner's actions. A failure is recorded as a `Problem` with a back-off, for the next plan and for the status.

mod configure;
mod ephemeral;
mod image;
mod network;
mod plugins;
mod resize;
mod restart_all;
mod start;
mod stop;

use std::sync::Arc;
use std::time::Duration;

use chrono::TimeDelta;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use types::pod::Pod;

use super::{NodeContext, pod_cgroup};
use crate::pods::plan::{Action, BACKOFF_FIRST_S, BACKOFF_LONGEST_S, Memory, Problem};
use crate::runtime::isolation::Isolation;
use crate::runtime::logs;
use crate::runtime::observed::Container;
use crate::runtime::{RuntimeError, configs};
use crate::session::tokens::{PodTokens, TokenSource};
use crate::storage::setup_error::SetupError;
use crate::storage::volumes::{self, PodDirs};
pub(super) use restart_all::read_superseded;

/// The status repeats a problem's message for each container.
const MAX_PROBLEM_BYTES: usize = 4 << 10;
/// How long a pod waits for its tokens before its status says so.
const TOKEN_WAIT: Duration = Duration::from_secs(2);

/// How an action, or a list of them, ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    All,
    /// One failed, and the memory holds why and until when; only in `one`.
    BackingOff,
    /// One failed and the rest was left: to be tried again in a moment.
    Failed,
    /// A sandbox or container was skipped because the node's network is not ready.
    NetworkNotReady,
    /// Nothing of the pod is left.
    Gone,
}

/// Everything that carrying out needs; it changes only the memory, which it gives back.
pub(super) struct ActionRunner {
    pub context: Arc<NodeContext>,
    pub pod: Arc<Pod>,
    pub dirs: PodDirs,
    pub ips: Vec<String>,
    pub tokens: watch::Receiver<PodTokens>,
    /// A sandbox was ready when the actions were planned.
    pub had_sandbox: bool,
    /// The containers at that time.
    pub containers: Vec<Container>,
    pub memory: Memory,
    pub interrupt: CancellationToken,
    /// The node stops: no events.
    pub silent: bool,
}

impl ActionRunner {
    pub async fn run(mut self, actions: Vec<Action>) -> (Outcome, Memory) {
        let mut done = Outcome::All;
        for action in actions {
            if self.interrupt.is_cancelled() {
                break;
            }
            let sets_up = matches!(
                action,
                Action::PrepareVolumes | Action::RunSandbox { .. } | Action::StartContainer { .. }
            );
            let outcome = if sets_up {
                self.set_up(action).await
            } else {
                self.one(action).await
            };
            match outcome {
                Outcome::All => {}
                // Without volumes or a sandbox nothing else can be; a container that can't be started keeps no other from starting.
                Outcome::BackingOff if self.memory.pod_problem.is_some() => break,
                Outcome::BackingOff => {}
                Outcome::NetworkNotReady => done = Outcome::NetworkNotReady,
                ended @ (Outcome::Failed | Outcome::Gone) => return (ended, self.memory),
            }
        }
        (done, self.memory)
    }

    async fn set_up(&mut self, action: Action) -> Outcome {
        let (context, pod) = (self.context.clone(), self.pod.clone());
        let Some(why) = context.set_aside.why(&pod, context.now()) else {
            return context
                .set_aside
                .mark_polls(&pod, Box::pin(self.one(action)))
                .await;
        };
        let (before, waiting) = (self.memory.pod_problem.as_ref(), "ContainerCreating");
        if before.is_none() {
            self.event("Warning", types::deaths::SET_ASIDE, &why, "");
        }
        self.memory.pod_problem = Some(self.problem(before, waiting, waiting, why));
        Outcome::BackingOff
    }

    async fn one(&mut self, action: Action) -> Outcome {
        let creates = matches!(
            action,
            Action::RunSandbox { .. } | Action::StartContainer { .. }
        );
        if creates && !self.network_is_ready(&action).await {
            return Outcome::NetworkNotReady;
        }
        let runtime = self.context.runtime.clone();
        let outcome = match action {
            Action::PrepareVolumes => return self.prepare_volumes().await,
            Action::RunSandbox { attempt } => return self.run_sandbox(attempt).await,
            Action::StartContainer {
                name,
                sandbox_id,
                attempt,
                backoff_s,
            } => {
                return self
                    .start_container(&name, &sandbox_id, attempt, backoff_s)
                    .await;
            }
            Action::StopContainers(stops) => return self.stop_all(stops).await,
            Action::Supersede(ids) => return self.supersede(ids),
            Action::Resize(containers) => return self.resize(&containers).await,
            Action::RemoveContainer { id } => runtime.remove_container(&id).await,
            Action::StopSandbox { id } => runtime.stop_sandbox(&id).await,
            Action::RemoveSandbox { id } => runtime.remove_sandbox(&id).await,
            Action::CleanUp => return self.clean_up().await,
            Action::Gone => return Outcome::Gone,
        };
        match outcome {
            Ok(()) => Outcome::All,
            Err(error) => {
                tracing::warn!(pod = self.pod.path(), %error, "failed to stop or remove a container or sandbox; retrying");
                Outcome::Failed
            }
        }
    }

    async fn prepare_volumes(&mut self) -> Outcome {
        if let Some(outcome) = self.set_up_plugins().await {
            return outcome;
        }
        let (context, pod, dirs, ips) = (
            self.context.clone(),
            self.pod.clone(),
            self.dirs.clone(),
            self.ips.clone(),
        );
        let in_use = self.had_sandbox;
        let wanted = TokenSource::all(&pod).len();
        let answered = self
            .tokens
            .wait_for(|tokens| in_use || tokens.len() >= wanted);
        drop(timeout(TOKEN_WAIT, answered).await);
        let tokens = self.tokens.borrow().clone();
        let made = tokio::task::spawn_blocking(move || {
            let _mark = context.set_aside.mark(&pod);
            let downward = context.downward(&pod, &ips);
            volumes::prepare(&dirs, &context.objects, &tokens, &downward, in_use)?;
            volumes::prepare_claims(&dirs, &pod, &context.objects, &context.local_volumes)?;
            if let Some(root) = context.plugins.public_root()
                && let Err(error) = volumes::publish(root, &dirs, &pod, &context.objects)
            {
                tracing::warn!(pod = pod.path(), %error, "failed to show the pod's volumes below the root directory");
            }
            // The sandbox of an adopted pod has its address already.
            if ips.is_empty() {
                Ok(())
            } else {
                volumes::hosts::write(&dirs, &pod, &ips, context.facts.network.cluster_domain())
            }
        })
        .await;
        let failed = match made {
            Ok(Ok(())) => {
                self.memory.volumes_ready = true;
                self.memory.pod_problem = None;
                return Outcome::All;
            }
            Ok(Err(error)) => SetupError::from(error),
            Err(panic) => panic.to_string().into(),
        };
        if !failed.waits_for_server {
            self.event(
                "Warning",
                "FailedMount",
                format!("MountVolume.SetUp failed: {}", failed.message),
                "",
            );
        }
        let problem = self.problem(
            self.memory.pod_problem.as_ref(),
            "ContainerCreating",
            "ContainerCreating",
            failed.message,
        );
        self.memory.pod_problem = Some(problem);
        Outcome::BackingOff
    }

    async fn run_sandbox(&mut self, attempt: u32) -> Outcome {
        let log_directory = self.log_dir();
        if let Err(error) = std::fs::create_dir_all(&log_directory) {
            tracing::warn!(log_directory = %log_directory.display(), %error, "failed to create the pod's log directory");
        }
        match self.create_sandbox(attempt).await {
            Ok(()) => {
                self.memory.pod_problem = None;
                Outcome::All
            }
            Err(error) => {
                let message = format!("Failed to create pod sandbox: {error}");
                self.event("Warning", "FailedCreatePodSandBox", message.clone(), "");
                let problem = self.problem(
                    self.memory.pod_problem.as_ref(),
                    "ContainerCreating",
                    "ContainerCreating",
                    message,
                );
                self.memory.pod_problem = Some(problem);
                Outcome::BackingOff
            }
        }
    }

    /// Also writes the pod's /etc/hosts, which needs the sandbox's address.
    async fn create_sandbox(&mut self, attempt: u32) -> Result<(), RuntimeError> {
        let (objects, facts) = (&self.context.objects, &self.context.facts);
        let isolation = volumes::hosts::check_hostname(&self.pod, facts.network.cluster_domain())
            .and_then(|()| Isolation::choose(&self.pod, &self.dirs, objects, &facts.features))
            .map_err(RuntimeError::Failed)?;
        self.provide_pause_image().await?;
        let config = self.sandbox_config(attempt);
        let marker = self.dirs.limits_marker();
        std::fs::write(&marker, "")
            .map_err(|error| RuntimeError::Failed(format!("{}: {error}", marker.display())))?;
        let cgroup = pod_cgroup::create(&self.context, &self.pod).await;
        cgroup.map_err(RuntimeError::Failed)?;
        let _start = self.context.starts.read().await;
        self.context
            .runtime
            .run_sandbox(config, &isolation.handler)
            .await?;
        let observed = self.context.runtime.observe(&self.pod.metadata.uid).await?;
        let newest = observed
            .sandboxes
            .into_iter()
            .max_by_key(|sandbox| sandbox.attempt);
        self.ips = match newest {
            Some(_) if self.pod.spec.host_network => {
                self.context.facts.network.host_ips(&self.context.host_ip)
            }
            Some(sandbox) => sandbox.ips,
            None => Vec::new(),
        };
        let domain = self.context.facts.network.cluster_domain();
        volumes::hosts::write(&self.dirs, &self.pod, &self.ips, domain)
            .map_err(|error| RuntimeError::Failed(error.to_string()))
    }

    fn sandbox_config(&self, attempt: u32) -> agent_protocol::cri::PodSandboxConfig {
        let mut config = configs::sandbox(
            &self.pod,
            attempt,
            &self.log_dir().to_string_lossy(),
            &self.context.facts,
        );
        Isolation::of_sandbox(&self.dirs).apply_to_sandbox(&mut config);
        config
    }

    fn log_dir(&self) -> std::path::PathBuf {
        let meta = &self.pod.metadata;
        logs::pod_dir(
            &self.context.logs_dir,
            &meta.namespace,
            &meta.name,
            &meta.uid,
        )
    }

    async fn clean_up(&mut self) -> Outcome {
        let dirs = self.dirs.clone();
        let (context, pod) = (self.context.clone(), self.pod.clone());
        let cleaned = tokio::task::spawn_blocking(move || {
            context.facts.features.image_volumes.release(&dirs)?;
            volumes::clean_up(&dirs)?;
            logs::files::remove(&context.logs_dir, &context.kept_logs_dir, &pod.metadata);
            pod_cgroup::remove(&context, &pod);
            Ok::<_, volumes::VolumeError>(())
        })
        .await;
        match cleaned {
            Ok(Ok(())) => self.release_plugins().await,
            Ok(Err(error)) => {
                tracing::warn!(pod = self.pod.path(), %error, "failed to remove the pod's volumes; retrying");
                Outcome::Failed
            }
            Err(_) => Outcome::Failed,
        }
    }

    fn event(&self, kind: &str, reason: &str, message: impl Into<String>, container: &str) {
        if self.silent {
            return;
        }
        self.context
            .event(&self.pod, kind, reason, message, container);
    }

    /// The problem after `before`, with twice its back-off.
    fn problem(
        &self,
        before: Option<&Problem>,
        reason: &'static str,
        reason_later: &'static str,
        mut message: String,
    ) -> Problem {
        message.truncate(message.floor_char_boundary(MAX_PROBLEM_BYTES));
        let now = self.context.now();
        // These are the reasons of a pod that waits for an object, which may arrive at any moment.
        let soon = reason == "CreateContainerConfigError" || reason == "ContainerCreating";
        let first = if soon { 1 } else { BACKOFF_FIRST_S };
        let backoff_s = before.map_or(first, |before| {
            (before.backoff_s * 2).clamp(first, BACKOFF_LONGEST_S)
        });
        let backoff_s = if soon { backoff_s.min(10) } else { backoff_s };
        Problem {
            reason,
            reason_later,
            message,
            since: now,
            retry_at: now + TimeDelta::seconds(i64::from(backoff_s)),
            backoff_s,
        }
    }
}
