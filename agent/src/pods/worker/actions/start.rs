//! Starts one attempt of a container: image, environment, mounts, create, start, postStart. The failing step determines the status:
//! ErrImagePull, CreateContainerConfigError, CreateContainerError, or an ordinary exit once the container exists.

use super::stop::POST_START_ERROR;
use super::{ActionRunner, Outcome};
use crate::storage::setup_error::SetupError;
use agent_protocol::cri;
use types::pod::Container;

/// (reason, reason once its back-off is waited for, cause)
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
        let started = self.make(spec, sandbox_id, attempt, backoff_s).await;
        match started {
            Ok(()) => {
                self.memory.problems.remove(name);
                Outcome::All
            }
            Err(_) if self.interrupt.is_cancelled() => Outcome::All,
            Err((reason, later, error)) => {
                let message = error.message;
                let told = match reason {
                    "ErrImagePull" | "ErrImageNeverPull" | "ImageInspectError" => {
                        format!("Error: {reason}")
                    }
                    _ => format!("Error: {message}"),
                };
                if !error.waits_for_server && reason != POST_START_ERROR {
                    self.event("Warning", "Failed", told, name);
                }
                let before = self
                    .memory
                    .problems
                    .get(name)
                    .filter(|before| before.reason == reason);
                let problem = self.problem(before, reason, later, message);
                self.memory.problems.insert(name.to_owned(), problem);
                Outcome::BackingOff
            }
        }
    }

    async fn make(
        &self,
        spec: &Container,
        sandbox_id: &str,
        attempt: u32,
        backoff_s: u32,
    ) -> Result<(), Failure> {
        let image = self.image(spec).await?;
        self.provide_image_volumes(spec).await?;
        let refused = "CreateContainerConfigError";
        let config = self.container_config(spec, &image, attempt, backoff_s);
        let mut config = config.map_err(|error| (refused, refused, error))?;
        let create = |message: String| {
            (
                "CreateContainerError",
                "CreateContainerError",
                message.into(),
            )
        };
        let _ = std::fs::create_dir_all(self.log_dir().join(&spec.name));
        let joined = self.join_target(spec, &mut config).await;
        joined.map_err(|message| (refused, refused, message.into()))?;
        let (devices, uid) = (&self.context.plugins.devices, &self.pod.metadata.uid);
        let configured = devices.configure(uid, &spec.name, &mut config).await;
        configured.map_err(|message| (refused, refused, message.into()))?;
        let claimed = self
            .context
            .plugins
            .claims
            .of_container(uid, &spec.name)
            .await;
        let claimed = claimed.map_err(|message| (refused, refused, message.into()))?;
        config
            .cdi_devices
            .extend(claimed.into_iter().map(|name| cri::CdiDevice { name }));
        let _start = self.context.starts.read().await;
        let runtime = &self.context.runtime;
        let id = runtime
            .create_container(sandbox_id, config, self.sandbox_config(0))
            .await
            .map_err(|error| create(error.to_string()))?;
        self.event("Normal", "Created", "Container created", &spec.name);
        if let Err(error) = runtime.start_container(&id).await {
            // The runtime keeps it as one that has ended (StartError): the next plan backs off from that.
            self.event("Warning", "Failed", format!("Error: {error}"), &spec.name);
            return Ok(());
        }
        self.event("Normal", "Started", "Container started", &spec.name);
        self.post_start(spec, &id).await
    }
}
