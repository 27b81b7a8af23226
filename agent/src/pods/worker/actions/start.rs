//! Starts one attempt of a container: image, environment, mounts, create, start, postStart. The failing step determines the status:
//! ErrImagePull, CreateContainerConfigError, CreateContainerError, or an ordinary exit once the container exists.

use super::stop::POST_START_ERROR;
use super::{ActionRunner, Outcome};
use crate::storage::setup_error::SetupError;
use agent_protocol::cri;
use types::pod::Container;

/// The container's waiting reason, the reason that replaces it during the back-off, and the cause.
pub(super) type Failure = (&'static str, &'static str, SetupError);

impl ActionRunner {
    pub(super) async fn start_container(
        &mut self,
        name: &str,
        sandbox_id: &str,
        attempt: u32,
        backoff_s: u32,
    ) -> Outcome {
        let pod = self.pod.clone();
        let Some(spec) = pod.container(name) else {
            return Outcome::All;
        };

        let started = self
            .create_and_start(spec, sandbox_id, attempt, backoff_s)
            .await;
        match started {
            Ok(()) => {
                self.memory.problems.remove(name);
                Outcome::All
            }
            Err(_) if self.interrupt.is_cancelled() => Outcome::All,
            Err((reason, backoff_reason, error)) => {
                let message = error.message;
                let event_message = match reason {
                    "ErrImagePull" | "ErrImageNeverPull" | "ImageInspectError" => {
                        format!("Error: {reason}")
                    }
                    _ => format!("Error: {message}"),
                };
                if !error.waits_for_server && reason != POST_START_ERROR {
                    self.event("Warning", "Failed", event_message, name);
                }

                let before = self
                    .memory
                    .problems
                    .get(name)
                    .filter(|before| before.reason == reason);
                let problem = self.problem(before, reason, backoff_reason, message);
                self.memory.problems.insert(name.to_owned(), problem);
                Outcome::BackingOff
            }
        }
    }

    async fn create_and_start(
        &self,
        spec: &Container,
        sandbox_id: &str,
        attempt: u32,
        backoff_s: u32,
    ) -> Result<(), Failure> {
        let image = self.image(spec).await?;
        self.provide_image_volumes(spec).await?;

        let config = self.container_config(spec, &image, attempt, backoff_s);
        let mut config = config.map_err(config_failure)?;

        let _ = std::fs::create_dir_all(self.log_dir().join(&spec.name));
        let joined = self.join_target(spec, &mut config).await;
        joined.map_err(config_failure)?;
        let (devices, uid) = (&self.context.plugins.devices, &self.pod.metadata.uid);
        let configured = devices.configure(uid, &spec.name, &mut config).await;
        configured.map_err(config_failure)?;
        let claimed = self
            .context
            .plugins
            .claims
            .of_container(uid, &spec.name)
            .await;
        let claimed = claimed.map_err(config_failure)?;
        config
            .cdi_devices
            .extend(claimed.into_iter().map(|name| cri::CdiDevice { name }));

        let _start = self.context.starts.read().await;
        let runtime = &self.context.runtime;
        let id = runtime
            .create_container(sandbox_id, config, self.sandbox_config(0))
            .await
            .map_err(|error| create_failure(error.to_string()))?;
        self.event("Normal", "Created", "Container created", &spec.name);

        if let Err(error) = runtime.start_container(&id).await {
            // The runtime keeps the container as exited with StartError, and the next plan backs off from that.
            self.event("Warning", "Failed", format!("Error: {error}"), &spec.name);
            return Ok(());
        }

        self.event("Normal", "Started", "Container started", &spec.name);
        self.post_start(spec, &id).await
    }
}

fn config_failure(cause: impl Into<SetupError>) -> Failure {
    const REASON: &str = "CreateContainerConfigError";
    (REASON, REASON, cause.into())
}

fn create_failure(message: String) -> Failure {
    const REASON: &str = "CreateContainerError";
    (REASON, REASON, message.into())
}
