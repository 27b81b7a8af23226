//! Builds the runtime's configuration of one attempt of a container: its restrictions, environment, volumes and devices.

use agent_protocol::cri;
use types::pod::Container;

use super::ActionRunner;
use super::start::Failure;
use crate::env;
use crate::runtime::isolation::Isolation;
use crate::runtime::{Image, configs, unsupported};
use crate::storage::setup_error::SetupError;
use crate::storage::volumes;

impl ActionRunner {
    /// Pulls and mounts the image volumes that the container mounts. A failed pull is reported like that of its own image.
    pub(super) async fn provide_image_volumes(&self, spec: &Container) -> Result<(), Failure> {
        let support = &self.context.facts.features.image_volumes;
        for volume in &self.pod.spec.volumes {
            let Some(source) = &volume.image else {
                continue;
            };
            let is_mounted = spec.volume_mounts.iter().any(|it| it.name == volume.name);
            if !is_mounted || support.is_ready(&self.dirs, &volume.name) {
                continue;
            }
            let wanted = Container {
                name: spec.name.clone(),
                image: source.reference.clone(),
                image_pull_policy: source.pull_policy.clone(),
                ..Container::default()
            };
            let id = self.image(&wanted).await?.id;
            let (support, dirs, name) = (support.clone(), self.dirs.clone(), volume.name.clone());
            let provide = move || {
                support
                    .provide(&dirs, &name, &id)
                    .map_err(|e| e.to_string())
            };
            let provided = tokio::task::spawn_blocking(provide).await;
            provided
                .unwrap_or_else(|panic| Err(panic.to_string()))
                .map_err(|message| {
                    (
                        "CreateContainerError",
                        "CreateContainerError",
                        message.into(),
                    )
                })?;
        }
        Ok(())
    }

    /// An error is a `CreateContainerConfigError`.
    pub(super) fn container_config(
        &self,
        spec: &Container,
        image: &Image,
        attempt: u32,
        backoff_s: u32,
    ) -> Result<cri::ContainerConfig, SetupError> {
        let (pod, facts) = (&self.pod, &self.context.facts);
        let isolation = Isolation::of_sandbox(&self.dirs);
        let handler = facts.features.handler(&isolation.handler);
        let refused = unsupported::of_ephemeral(pod, spec, &facts.features, handler);
        if !refused.is_empty() {
            return Err(refused.join("; ").into());
        }
        configs::check_non_root(pod, spec, image)?;
        let env = self.environment(spec)?;
        let support = facts.features.mount_support(&isolation.handler);
        let mounts = volumes::mounts(pod, spec, attempt, &self.dirs, &support, &env);
        let attempt = configs::Attempt {
            number: attempt,
            backoff_s,
            image,
            env,
            mounts: mounts?,
        };
        let mut config = configs::container(pod, spec, attempt, facts)?;
        let devices = volumes::devices(spec, &self.dirs)?;
        config.devices.extend(devices);
        isolation.apply_to_container(&mut config);
        // The kernel cannot map the IDs of an overlay, so an image's files belong to nobody. They are read-only anyway.
        let images = pod.spec.volumes.iter().filter(|it| it.image.is_some());
        for name in images.map(|volume| &volume.name) {
            let mounts = spec.volume_mounts.iter().zip(&mut config.mounts);
            for (_, mount) in mounts.filter(|(asked, _)| asked.name == *name) {
                mount.uid_mappings.clear();
                mount.gid_mappings.clear();
            }
        }
        Ok(config)
    }

    fn environment(&self, spec: &Container) -> Result<Vec<(String, String)>, SetupError> {
        let (pod, network) = (&self.pod, &self.context.facts.network);
        let from_file = |wanted: &types::pod::FileKeyRef| {
            volumes::env_file_value(&self.dirs, pod, wanted).map_err(|error| error.to_string())
        };
        let mut env = env::environment(
            spec,
            network.service_env(pod),
            &self.context.downward(pod, &self.ips),
            &self.context.objects,
            &from_file,
        )?;
        // On the host's network the runtime sets the host's name.
        if !pod.spec.host_network && !env.iter().any(|(name, _)| name == "HOSTNAME") {
            let hostname = volumes::hosts::kernel_hostname(pod, network.cluster_domain());
            env.insert(0, ("HOSTNAME".to_owned(), hostname));
        }
        Ok(env)
    }
}
