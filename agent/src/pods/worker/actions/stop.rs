//! Stops containers and runs their lifecycle hooks. A preStop hook, the wait for other containers and the signal share one grace period.

use std::time::Duration;

use futures::future::join_all;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};
use types::pod::{Container, Hook};

use super::start::Failure;
use super::{ActionRunner, Outcome};
use crate::pods::plan::Stop;
use crate::pods::probes;
use crate::runtime::{RuntimeError, stop_signal};

/// A container gets this long after its signal, even if the grace period is used up.
const LEAST_GRACE_S: u32 = 2;
/// Kubernetes has no limit for a postStart hook.
const POST_START_TIMEOUT: Duration = Duration::from_secs(600);
/// The waiting reason of a container whose postStart hook has failed.
pub(super) const POST_START_ERROR: &str = "PostStartHookError";

impl ActionRunner {
    pub(super) async fn stop_all(&mut self, stops: Vec<Stop>) -> Outcome {
        let turns = watch::Sender::new(stops.iter().map(|stop| stop.turn).collect::<Vec<_>>());
        let outcomes = join_all(stops.iter().map(|stop| self.stop(stop, &turns))).await;
        let mut done = Outcome::All;
        for (stop, outcome) in stops.into_iter().zip(outcomes) {
            if let Err(error) = outcome {
                tracing::warn!(pod = self.pod.path(), container = stop.name, %error, "failed to stop a container");
                done = Outcome::Failed;
            }
            if stop.replace {
                self.memory.replaced.insert(stop.id.clone());
            }
            if stop.hook {
                self.memory.hooked.insert(stop.id);
            }
        }
        done
    }

    /// `turns` has the turn of each container that has not stopped yet.
    async fn stop(
        &self,
        stop: &Stop,
        turns: &watch::Sender<Vec<usize>>,
    ) -> Result<(), RuntimeError> {
        self.event("Normal", "Killing", stop.why.clone(), &stop.name);
        // The Event from the container's start may have expired.
        if let Some(container) = self.containers.iter().find(|it| it.id == stop.id)
            && let Some(spec) = self.pod.container(&stop.name)
            && let Some(message) = stop_signal::mismatch(spec, container)
        {
            self.event("Warning", stop_signal::IGNORED, message, &stop.name);
        }
        let stopping = async {
            let begin = Instant::now();
            let grace = Duration::from_secs(u64::from(stop.grace_s));
            let _ = timeout_at(begin + grace, self.pre_stop(stop, grace)).await;
            let mut others = turns.subscribe();
            let its_turn = others.wait_for(|turns| turns.iter().all(|turn| *turn >= stop.turn));
            drop(timeout_at(begin + grace, its_turn).await);
            let left_s = stop
                .grace_s
                .saturating_sub(begin.elapsed().as_secs() as u32);
            let left_s = left_s.max(LEAST_GRACE_S.min(stop.grace_s));
            self.context.runtime.stop_container(&stop.id, left_s).await
        };
        // After an interruption the next plan gives the shorter grace period.
        let outcome = self.interrupt.run_until_cancelled(stopping).await;
        turns.send_modify(|turns| {
            if let Some(index) = turns.iter().position(|turn| *turn == stop.turn) {
                turns.swap_remove(index);
            }
        });
        outcome.unwrap_or(Ok(()))
    }

    async fn pre_stop(&self, stop: &Stop, grace: Duration) {
        if stop.hook
            && let Some(spec) = self.pod.container(&stop.name)
            && let Some(hook) = &spec.lifecycle.pre_stop
            && let Err(error) = self.run_hook(&stop.id, spec, hook, grace).await
        {
            // The cause stays out of the Event, because a hook's output may hold secrets.
            tracing::warn!(
                pod = self.pod.path(),
                container = stop.name,
                error,
                "failed to run a preStop hook"
            );
            self.event(
                "Warning",
                "FailedPreStopHook",
                "PreStopHook failed",
                &stop.name,
            );
        }
    }

    /// A hook that fails stops its container.
    pub(super) async fn post_start(&self, spec: &Container, id: &str) -> Result<(), Failure> {
        let Some(hook) = &spec.lifecycle.post_start else {
            return Ok(());
        };
        let running = self.run_hook(id, spec, hook, POST_START_TIMEOUT);
        let Some(Err(message)) = self.interrupt.run_until_cancelled(running).await else {
            return Ok(());
        };
        self.event(
            "Warning",
            "FailedPostStartHook",
            "PostStartHook failed",
            &spec.name,
        );
        let stop = Stop {
            id: id.to_owned(),
            name: spec.name.clone(),
            grace_s: self.pod.grace_s(),
            hook: true,
            turn: 0,
            replace: false,
            why: "FailedPostStartHook".to_owned(),
        };
        if let Err(error) = self.stop(&stop, &watch::Sender::default()).await {
            tracing::warn!(pod = self.pod.path(), %error, "failed to stop a container after its postStart hook failed");
        }
        Err((POST_START_ERROR, POST_START_ERROR, message.into()))
    }

    async fn run_hook(
        &self,
        id: &str,
        spec: &Container,
        hook: &Hook,
        limit: Duration,
    ) -> Result<(), String> {
        let target = probes::Target {
            container_id: id.to_owned(),
            spec: spec.clone(),
            ip: self.ips.first().cloned().unwrap_or_default(),
            runtime: self.context.runtime.clone(),
        };
        probes::run_hook(&target, hook, limit).await
    }
}
