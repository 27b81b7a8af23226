//! Starts one attempt of a container: image, environment, mounts, create, start, postStart. The failing step determines the status:
//! ErrImagePull, CreateContainerConfigError, CreateContainerError, or an ordinary exit once the container exists.

use super::stop::POST_START_ERROR;
use super::{ActionRunner, Outcome};
use crate::env::{self, Downward};
use crate::runtime::{Image, configs};
use crate::volumes;
use types::pod::Container;

/// (reason, reason once its back-off is waited for, message)
pub(super) type Failure = (&'static str, &'static str, String);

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
            Err((reason, later, message)) => {
                let told = match reason {
                    "ErrImagePull" | "ErrImageNeverPull" | "ImageInspectError" => {
                        format!("Error: {reason}")
                    }
                    _ => format!("Error: {message}"),
                };
                // What the server sends in a moment is no failure.
                if !message.ends_with("has not arrived yet") && reason != POST_START_ERROR {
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
        let config = |message: String| {
            (
                "CreateContainerConfigError",
                "CreateContainerConfigError",
                message,
            )
        };
        self.check_user(spec, &image).map_err(config)?;
        let downward = Downward {
            pod: &self.pod,
            pod_ips: &self.ips,
            host_ip: &self.context.host_ip,
            allocatable_cpu_milli: self.context.allocatable_cpu_milli,
            allocatable_memory: self.context.allocatable_memory,
        };
        let network = &self.context.facts.network;
        let mut env = env::environment(
            spec,
            network.service_env(&self.pod),
            &downward,
            &self.context.objects,
        )
        .map_err(|error| config(error.to_string()))?;
        // On the host's network the runtime sets the host's name.
        if !self.pod.spec.host_network && !env.iter().any(|(name, _)| name == "HOSTNAME") {
            let hostname = volumes::hosts::kernel_hostname(&self.pod, network.cluster_domain());
            env.insert(0, ("HOSTNAME".to_owned(), hostname));
        }
        let expand = |text: &str| {
            env::expand(text, &|name| {
                env.iter()
                    .find(|(held, _)| held == name)
                    .map(|(_, value)| value.clone())
            })
        };
        let features = &self.context.facts.features;
        let support = volumes::MountSupport {
            recursive_read_only_mounts: features.recursive_read_only_mounts,
            se_linux: features.se_linux,
        };
        let mounts = volumes::mounts(&self.pod, spec, attempt, &self.dirs, &support, &expand)
            .map_err(|error| config(error.to_string()))?;
        let create = |message: String| ("CreateContainerError", "CreateContainerError", message);
        let _ = std::fs::create_dir_all(self.log_dir().join(&spec.name));
        let attempt = configs::Attempt {
            number: attempt,
            backoff_s,
            image: &image,
            env,
            mounts,
        };
        let config = configs::container(&self.pod, spec, attempt, &self.context.facts);
        let mut config = config;
        let refused = "CreateContainerConfigError";
        let joined = self.join_target(spec, &mut config).await;
        joined.map_err(|message| (refused, refused, message))?;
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

    /// runAsNonRoot: refused when the user is root, or can't be known not to be.
    fn check_user(&self, spec: &Container, image: &Image) -> Result<(), String> {
        let (own, shared) = (&spec.security_context, &self.pod.spec.security_context);
        if own.run_as_non_root.or(shared.run_as_non_root) != Some(true) {
            return Ok(());
        }
        match own.run_as_user.or(shared.run_as_user).or(image.uid) {
            Some(0) if own.run_as_user.or(shared.run_as_user).is_some() => {
                Err("container's runAsUser breaks non-root policy".to_owned())
            }
            Some(0) => Err("container has runAsNonRoot and image will run as root".to_owned()),
            Some(_) => Ok(()),
            None if image.username.is_empty() => {
                Err("container has runAsNonRoot and image will run as root".to_owned())
            }
            None => Err(format!(
                "container has runAsNonRoot and image has non-numeric user ({}), cannot verify user is non-root",
                image.username
            )),
        }
    }
}
