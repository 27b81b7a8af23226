//! The process behind the agent's CRI connection: a containerd of its own, or a runtime that somebody else runs.

use std::path::PathBuf;

use tokio::net::UnixStream;

use super::{AgentConfig, AgentError};
use crate::network::NodeNetwork;
use crate::network::cni::Names;
use crate::network::config::PodNetworkMode;
use crate::pods::worker::NodeContext;
use crate::resources::config::CgroupDriver;
use crate::runtime::ContainerRuntime;
use crate::runtime::containerd::{self, Containerd, ContainerdError, Installed};
use crate::runtime::cri::CriRuntime;
use crate::runtime::external::{self, EndpointError, Settings};
use crate::runtime::images::{self, Importer};

/// A package replaces several files, so a change must be this old before it is used.
const SETTLE_TIME: std::time::Duration = std::time::Duration::from_secs(3);

/// What the agent is about to use.
pub(super) enum Choice {
    Own(Installed),
    External(PathBuf),
}

pub(super) enum RuntimeService {
    Own(Containerd),
    /// Never started, restarted or stopped by the agent, and perhaps shared with others.
    External {
        socket: PathBuf,
        settings: Settings,
    },
}

impl Choice {
    /// Fails if something is missing. Starts nothing.
    pub fn of(config: &AgentConfig) -> Result<Self, AgentError> {
        if let Some(socket) = &config.node.runtime_endpoint {
            return if nix::unistd::geteuid().is_root() {
                Ok(Self::External(socket.clone()))
            } else {
                Err(ContainerdError::NotRoot.into())
            };
        }
        let installed = containerd::find_installed()?;
        images::static_busybox().ok_or(images::ImageError::NoBusybox)?;
        Ok(Self::Own(installed))
    }
}

impl RuntimeService {
    pub async fn start_own(
        mut installed: Installed,
        config: &AgentConfig,
        names: &Names,
        network: &mut NodeNetwork,
    ) -> Result<Self, AgentError> {
        let data = &config.data_dir;
        installed.cni_bin = network
            .use_plugins(&installed.cni_bin)
            .map_err(AgentError::Network)?;
        let options = containerd::Options {
            cni_conf: &network.cni_config_dir(),
            systemd_cgroups: config.resources.cgroup_driver == Some(CgroupDriver::Systemd),
            sandbox_image: images::PAUSE_IMAGE,
            registries: &containerd::registries_dir(config.registries_dir.as_deref(), data)?,
            handlers: &config.security.runtime_handlers,
            drop_ins: &config
                .node
                .containerd_config_dir
                .clone()
                .unwrap_or_else(|| data.join("containerd.d")),
        };
        Ok(Self::Own(
            Containerd::start(installed, &data.join("containerd"), &names.id(), options).await?,
        ))
    }

    /// Resolves when the agent's own containerd has a new program or new drop-ins, and these are usable.
    pub async fn outdated(&self, context: &NodeContext) {
        let Some(containerd) = self.own() else {
            return std::future::pending().await;
        };
        let mut checked = containerd.inputs_at_start.clone();
        loop {
            let before = containerd.inputs();
            tokio::time::sleep(SETTLE_TIME).await;
            if before == checked || before != containerd.inputs() {
                continue;
            }
            let Err(error) = containerd::find_installed().and_then(|_| containerd.checked_config())
            else {
                return;
            };
            tracing::warn!(%error, "failed to update containerd; it keeps running as it is");
            context.node_event("Warning", "InvalidContainerdConfig", error.to_string());
            checked = before;
        }
    }

    pub async fn external(
        socket: PathBuf,
        config: &AgentConfig,
        names: &Names,
        network: &NodeNetwork,
    ) -> Result<Self, AgentError> {
        let own = containerd::run_dir(&config.data_dir.join("containerd"), &names.id());
        if UnixStream::connect(own.join("containerd.sock"))
            .await
            .is_ok()
        {
            let cause = "the agent's own containerd still runs its pods; first run the agent with --remove and without the endpoint";
            let cause = cause.to_owned();
            return Err(EndpointError { socket, cause }.into());
        }
        let is_built_in = !matches!(config.network.mode, PodNetworkMode::Cni { .. });
        let cni_config_dir = is_built_in.then(|| network.cni_config_dir());
        let settings = external::check(&socket, cni_config_dir.as_deref()).await?;
        if let Some(dir) = cni_config_dir.filter(|_| settings.cni_config_dir.is_none()) {
            tracing::warn!(dir = %dir.display(), "the runtime does not say where it reads its CNI configuration; it must be this directory");
        }
        Ok(Self::External { socket, settings })
    }

    /// The agent's own containerd has no containers of others, and those of earlier releases have no owner label.
    pub fn client(&self, names: &Names) -> CriRuntime {
        match self {
            Self::Own(containerd) => CriRuntime::new(&containerd.socket()),
            Self::External { socket, .. } => CriRuntime::new(socket).owned_by(names.id()),
        }
    }

    /// Imports the archives that are there, and the pause image if the runtime uses the agent's. Also returns that image's archive.
    pub async fn import_images(
        &self,
        config: &AgentConfig,
        runtime: &dyn ContainerRuntime,
    ) -> Result<(Importer, Option<PathBuf>), AgentError> {
        let (data, dir) = (&config.data_dir, config.images_dir.clone());
        let (mut importer, needs_pause) = match self {
            Self::Own(containerd) => {
                let (ctr, record) = (containerd.ctr(), data.join("containerd/imported.json"));
                let snapshotter = containerd.snapshotter();
                let importer = Importer::new(
                    dir,
                    ctr.to_owned(),
                    containerd.socket(),
                    snapshotter,
                    record,
                );
                (importer.for_containerd(containerd.major_version()), true)
            }
            Self::External { socket, settings } => {
                let record = data.join("imported.json");
                // The runtime may have lost its images while the agent was not running.
                let _ = std::fs::remove_file(&record);
                let importer = Importer::new(
                    dir,
                    "ctr".into(),
                    socket.clone(),
                    self.snapshotter(),
                    record,
                );
                let importer = match containerd_major(&runtime.version().await?) {
                    Some(major) => importer.for_containerd(major),
                    None => importer.for_other_runtime(),
                };
                (
                    importer,
                    settings.sandbox_image.as_deref() == Some(images::PAUSE_IMAGE),
                )
            }
        };
        importer.unpacked = runtime
            .image_filesystem()
            .await
            .ok()
            .flatten()
            .map(|it| it.mountpoint);
        let pause = needs_pause.then(|| data.join("pause.tar"));
        if let Some(archive) = &pause {
            importer.provide_pause(runtime, archive).await?;
        }
        importer.scan().await;
        Ok((importer, pause))
    }

    pub fn own(&self) -> Option<&Containerd> {
        match self {
            Self::Own(containerd) => Some(containerd),
            Self::External { .. } => None,
        }
    }

    pub fn snapshotter(&self) -> &str {
        match self {
            Self::Own(containerd) => containerd.snapshotter(),
            Self::External { settings, .. } => {
                settings.snapshotter.as_deref().unwrap_or("overlayfs")
            }
        }
    }
}

/// `containerd://1.6.20` gives 1.
fn containerd_major(version: &str) -> Option<u32> {
    let number = version.strip_prefix("containerd://")?;
    number.split('.').next()?.parse().ok()
}
