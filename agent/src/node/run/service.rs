//! The process behind the agent's CRI connection: a containerd of its own, or a runtime that somebody else runs.

use std::path::{Path, PathBuf};

use tokio::net::UnixStream;

use super::{AgentConfig, AgentError};
use crate::network::NodeNetwork;
use crate::network::cni::Names;
use crate::network::config::PodNetworkMode;
use crate::runtime::ContainerRuntime;
use crate::runtime::containerd::{self, Containerd, ContainerdError, Installed};
use crate::runtime::cri::CriRuntime;
use crate::runtime::external::{self, EndpointError, Settings};
use crate::runtime::images::{self, Importer};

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
            return match nix::unistd::geteuid().is_root() {
                true => Ok(Self::External(socket.clone())),
                false => Err(ContainerdError::NotRoot.into()),
            };
        }
        let mut installed = containerd::find_installed()?;
        if let PodNetworkMode::Cni { bin_dir, .. } = &config.network.mode {
            installed.cni_bin = bin_dir.clone();
        }
        images::static_busybox().ok_or(images::ImageError::NoBusybox)?;
        Ok(Self::Own(installed))
    }
}

impl RuntimeService {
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

    /// Imports the archives that are there, and the pause image if the runtime uses the agent's.
    pub async fn import_images(
        &self,
        config: &AgentConfig,
        runtime: &dyn ContainerRuntime,
    ) -> Result<Importer, AgentError> {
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
        if needs_pause {
            import_pause(&importer, runtime, &data.join("pause.tar")).await?;
        }
        importer.scan().await;
        Ok(importer)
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

async fn import_pause(
    importer: &Importer,
    runtime: &dyn ContainerRuntime,
    archive: &Path,
) -> Result<(), AgentError> {
    if !archive.exists() {
        images::build_pause(archive)?;
    }
    if runtime.image(images::PAUSE_IMAGE).await?.is_none() {
        importer.import(archive).await?;
    }
    Ok(())
}

/// `containerd://1.6.20` gives 1.
fn containerd_major(version: &str) -> Option<u32> {
    let number = version.strip_prefix("containerd://")?;
    number.split('.').next()?.parse().ok()
}
