//! The `ContainerRuntime` trait, implemented over CRI (`cri`) and, for tests, in memory (`fake`).
//!
//! State that the agent needs after a restart is stored in the runtime's labels and annotations, under the kubelet's names, so tools
//! such as crictl work as usual.

pub mod configs;
pub mod containerd;
pub mod cri;
pub mod external;
#[cfg(test)]
pub mod fake;
pub mod features;
pub mod images;
pub mod isolation;
pub mod logs;
pub mod observed;
pub mod options;
pub mod stop_signal;
pub mod sysctls;
pub mod unsupported;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use agent_protocol::cri::{AuthConfig, ContainerConfig, PodSandboxConfig};
use async_trait::async_trait;
use thiserror::Error;

use crate::resources::config::CgroupDriver;
use crate::runtime::observed::Observed;

pub const LABEL_POD_NAME: &str = "io.kubernetes.pod.name";
pub const LABEL_POD_NAMESPACE: &str = "io.kubernetes.pod.namespace";
pub const LABEL_POD_UID: &str = "io.kubernetes.pod.uid";
pub const LABEL_CONTAINER_NAME: &str = "io.kubernetes.container.name";
pub const ANNOTATION_HASH: &str = "io.kubernetes.container.hash";
pub const ANNOTATION_RESTART_COUNT: &str = "io.kubernetes.container.restartCount";
/// Seconds to wait before the attempt after this one.
pub const ANNOTATION_BACKOFF: &str = "reckon.dev/backoff-seconds";

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum RuntimeError {
    #[error("{0}")]
    NotFound(String),
    #[error("{0}")]
    Failed(String),
    /// The runtime itself does not answer.
    #[error("the container runtime is not responding: {0}")]
    Unavailable(String),
}

/// A pod that the runtime holds something of.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PodSummary {
    pub namespace: String,
    pub name: String,
    /// Ids and states: it differs when something has changed.
    pub fingerprint: Vec<(String, i32)>,
    pub has_ready_sandbox: bool,
    /// A container runs, or is in an unknown state.
    pub is_running: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ExecOutput {
    pub exit_code: i32,
    pub stdout: Vec<u8>,
    pub stderr: Vec<u8>,
}

/// A request for a URL of the runtime's streaming server.
#[derive(Debug, Clone)]
pub enum StreamRequest {
    Exec(agent_protocol::cri::ExecRequest),
    Attach(agent_protocol::cri::AttachRequest),
    PortForward(agent_protocol::cri::PortForwardRequest),
}

/// An image that is there.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Image {
    pub id: String,
    /// The user that it names, when that is a number.
    pub uid: Option<i64>,
    /// The user that it names, when that is none.
    pub username: String,
    /// The group that it names, when that is a number.
    pub gid: Option<i64>,
}

/// What the runtime reports about itself.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RuntimeStatus {
    /// Why the runtime or its network cannot take pods.
    pub not_ready: Option<String>,
    /// By name; the default one has the empty name. Older runtimes report none.
    pub handlers: BTreeMap<String, HandlerFeatures>,
    pub supplemental_groups_policy: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct HandlerFeatures {
    pub recursive_read_only_mounts: bool,
    pub user_namespaces: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StoredImage {
    pub id: String,
    /// Its tags and digests, each with the repository.
    pub names: Vec<String>,
    pub size_bytes: u64,
    /// The runtime asks that it is never collected.
    pub pinned: bool,
}

/// Where the runtime keeps images, and what they take.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ImageFilesystem {
    pub mountpoint: std::path::PathBuf,
    pub used_bytes: u64,
    pub inodes_used: u64,
}

/// The disk space that a running container's root file system takes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct WritableLayer {
    pub container_id: String,
    pub container_name: String,
    /// 0 until the runtime has measured it.
    pub bytes: u64,
}

/// A running container's counters.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ContainerStats {
    pub id: String,
    pub name: String,
    pub pod_namespace: String,
    pub pod_name: String,
    pub pod_uid: String,
    /// When they were read, in Unix nanoseconds.
    pub time_ns: i64,
    /// CPU time since the container's start.
    pub cpu_ns: u64,
    pub working_set_bytes: u64,
    /// With the page cache.
    pub memory_usage_bytes: u64,
    pub rss_bytes: u64,
    pub page_faults: u64,
    pub major_page_faults: u64,
    /// Of the writable layer; 0 until the runtime has measured it.
    pub rootfs_bytes: u64,
    pub rootfs_inodes: u64,
}

#[async_trait]
pub trait ContainerRuntime: Send + Sync {
    /// `containerd://1.6.20`.
    async fn version(&self) -> Result<String, RuntimeError>;
    async fn status(&self) -> Result<RuntimeStatus, RuntimeError>;
    async fn writable_layers(&self, uid: &str) -> Result<Vec<WritableLayer>, RuntimeError>;
    /// Of every running container of a pod.
    async fn container_stats(&self) -> Result<Vec<ContainerStats>, RuntimeError>;
    /// Every pod that has a sandbox or container here, by uid.
    async fn list(&self) -> Result<BTreeMap<String, PodSummary>, RuntimeError>;
    /// Of all sandboxes, whatever their state and owner.
    async fn sandbox_ids(&self) -> Result<BTreeSet<String>, RuntimeError>;
    /// All of one pod.
    async fn observe(&self, uid: &str) -> Result<Observed, RuntimeError>;
    /// `handler` is a RuntimeClass's, or empty for the default.
    async fn run_sandbox(
        &self,
        config: PodSandboxConfig,
        handler: &str,
    ) -> Result<String, RuntimeError>;
    async fn stop_sandbox(&self, id: &str) -> Result<(), RuntimeError>;
    async fn remove_sandbox(&self, id: &str) -> Result<(), RuntimeError>;
    async fn create_container(
        &self,
        sandbox_id: &str,
        config: ContainerConfig,
        sandbox: PodSandboxConfig,
    ) -> Result<String, RuntimeError>;
    async fn start_container(&self, id: &str) -> Result<(), RuntimeError>;
    /// The container's stop signal, and SIGKILL after the grace; returns when it has ended.
    async fn stop_container(&self, id: &str, grace_s: u32) -> Result<(), RuntimeError>;
    /// Waits, for a few seconds at most, until the calls of [`Self::stop_container`] can be cancelled without losing a signal.
    async fn wait_for_stop_signals(&self);
    async fn remove_container(&self, id: &str) -> Result<(), RuntimeError>;
    async fn update_container_resources(
        &self,
        id: &str,
        resources: agent_protocol::cri::LinuxContainerResources,
    ) -> Result<(), RuntimeError>;
    async fn exec(
        &self,
        id: &str,
        command: &[String],
        timeout: Duration,
    ) -> Result<ExecOutput, RuntimeError>;
    /// A URL that serves the request once.
    async fn stream_url(&self, request: StreamRequest) -> Result<String, RuntimeError>;
    /// The log file was renamed: write to a new one under the old name.
    async fn reopen_log(&self, id: &str) -> Result<(), RuntimeError>;
    async fn image(&self, reference: &str) -> Result<Option<Image>, RuntimeError>;
    async fn list_images(&self) -> Result<Vec<StoredImage>, RuntimeError>;
    /// The ids or names of the images of all containers, whatever their state and owner.
    async fn images_in_use(&self) -> Result<BTreeSet<String>, RuntimeError>;
    async fn remove_image(&self, id: &str) -> Result<(), RuntimeError>;
    async fn image_filesystem(&self) -> Result<Option<ImageFilesystem>, RuntimeError>;
    /// `None` if the runtime predates the call.
    async fn cgroup_driver(&self) -> Result<Option<CgroupDriver>, RuntimeError>;
    async fn pull(
        &self,
        reference: &str,
        auth: Option<AuthConfig>,
        sandbox: PodSandboxConfig,
    ) -> Result<(), RuntimeError>;
}
