//! A pod's devices and CSI volumes: obtained before its other volumes, and released after them.

use super::{ActionRunner, Outcome};
use crate::pods::plan::Failure;
use crate::resources::devices::AllocationError;
use crate::storage::csi::PodContext;
use crate::storage::setup_error::SetupError;

impl ActionRunner {
    /// None if the pod has all that it needs.
    pub(super) async fn set_up_plugins(&mut self) -> Option<Outcome> {
        let plugins = &self.context.plugins;
        // A sandbox is created only after the pod has its devices.
        let allocated = if self.had_sandbox {
            Ok(())
        } else {
            plugins.devices.allocate(&self.pod).await
        };
        let (reason, error): (_, SetupError) = match allocated {
            Err(AllocationError::NotYet(why)) => ("DevicesUnavailable", why.into()),
            Err(AllocationError::Failed(why)) => {
                let reason = "UnexpectedAdmissionError";
                let message = format!("Allocate failed due to {why}, which is unexpected");
                (
                    reason,
                    SetupError {
                        message,
                        waits_for_server: false,
                        rejection: Some(reason),
                    },
                )
            }
            Ok(()) if let Err(why) = self.set_up_claims().await => {
                ("FailedPrepareDynamicResources", why.into())
            }
            Ok(()) => {
                let event = |kind: &str, reason: &str, message: String| {
                    self.event(kind, reason, message, "");
                };
                let at = PodContext {
                    pod: &self.pod,
                    dirs: &self.dirs,
                    objects: &self.context.objects,
                    event: &event,
                };
                let mounted = plugins.csi.set_up(&at, self.had_sandbox, &self.interrupt);
                ("FailedMount", mounted.await.err()?)
            }
        };
        if let Some(reason) = error.rejection.filter(|_| !self.had_sandbox) {
            self.memory.ended = true;
            self.memory.failure = Some(Failure {
                reason: reason.to_owned(),
                message: format!("Pod was rejected: {}", error.message),
                ..Failure::default()
            });
        }
        if !self.interrupt.is_cancelled() && !error.waits_for_server {
            self.event("Warning", reason, error.message.clone(), "");
        }
        let (before, waiting) = (self.memory.pod_problem.as_ref(), "ContainerCreating");
        self.memory.pod_problem = Some(self.problem(before, waiting, waiting, error.message));
        Some(Outcome::BackingOff)
    }

    async fn set_up_claims(&self) -> Result<(), String> {
        let has_claims = !self.pod.spec.resource_claims.is_empty()
            || self.pod.status.extended_resource_claim_status.is_some();
        if self.had_sandbox || !has_claims {
            return Ok(());
        }
        let runtime = self
            .context
            .runtime
            .version()
            .await
            .map_err(|error| error.to_string())?;
        // It would start the container without its devices.
        if (0..7).any(|minor| runtime.starts_with(&format!("containerd://1.{minor}."))) {
            return Err(format!(
                "{runtime} does not support CDI devices; install containerd 1.7 or later"
            ));
        }
        self.context.plugins.claims.set_up(&self.pod).await
    }

    /// The pod stays until its drivers have released its volumes and claims, unless the node is stopping, and the drivers with it.
    pub(super) async fn release_plugins(&self) -> Outcome {
        let plugins = &self.context.plugins;
        match plugins.release(&self.pod.metadata.uid, &self.dirs).await {
            Err(error) if !self.silent => {
                tracing::debug!(
                    pod = self.pod.path(),
                    error,
                    "failed to release the pod's CSI volumes or ResourceClaims"
                );
                Outcome::Failed
            }
            _ => Outcome::All,
        }
    }
}
