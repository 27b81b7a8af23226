//! What the pod workers of a node share, and the view of each pod that they publish.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use serde_json::Value;
use types::pod::Pod;

use super::Handle;
use crate::env::Downward;
use crate::instruments::{Instruments, ProbeCounts};
use crate::pods::plugins::Plugins;
use crate::pods::set_aside::SetAside;
use crate::resources::admission::Admission;
use crate::runtime::ContainerRuntime;
use crate::runtime::configs::NodeFacts;
use crate::runtime::images::Importer;
use crate::runtime::images::private::PrivateImages;
use crate::runtime::images::providers::Providers;
use crate::runtime::observed::Observed;
use crate::session::objects::Objects;
use crate::session::outbox::Outbox;
use crate::session::tokens::TokenClient;
use crate::storage::volumes::LocalVolumes;
use crate::{Timestamp, WallClock};

/// What all workers of a node share.
pub struct NodeContext {
    pub runtime: Arc<dyn ContainerRuntime>,
    /// The scheme of container IDs in a status, such as `containerd`.
    pub runtime_name: String,
    /// Where images come from without a registry.
    pub archives: tokio::sync::Mutex<Importer>,
    /// Set if the runtime's sandboxes use the agent's pause image.
    pub pause_archive: Option<PathBuf>,
    pub credential_providers: Arc<Providers>,
    pub private_images: PrivateImages,
    pub instruments: Instruments,
    pub admission: Admission,
    pub outbox: Outbox,
    pub objects: Objects,
    pub tokens: TokenClient,
    pub facts: NodeFacts,
    pub host_ip: String,
    pub allocatable_cpu_milli: i64,
    pub allocatable_memory: i64,
    pub allocatable_storage: i64,
    pub pods_dir: PathBuf,
    pub local_volumes: LocalVolumes,
    pub plugins: Plugins,
    pub set_aside: SetAside,
    pub logs_dir: PathBuf,
    /// The logs of removed containers.
    pub kept_logs_dir: PathBuf,
    pub wall_clock: WallClock,
    /// Is read while a sandbox or a container is being started, because an interrupted start fails. The agent writes it before it stops.
    pub starts: tokio::sync::RwLock<()>,
    /// What log readers ask: by pod uid.
    pub views: Mutex<BTreeMap<String, Arc<View>>>,
}

impl NodeContext {
    pub fn now(&self) -> Timestamp {
        (self.wall_clock)()
    }

    pub fn downward<'a>(&'a self, pod: &'a Pod, pod_ips: &'a [String]) -> Downward<'a> {
        Downward {
            pod,
            pod_ips,
            host_ip: &self.host_ip,
            host_ips: self.facts.network.host_ips(&self.host_ip),
            allocatable_cpu_milli: self.allocatable_cpu_milli,
            allocatable_memory: self.allocatable_memory,
            allocatable_storage: self.allocatable_storage,
        }
    }
}

/// A pod as it was last observed.
pub struct View {
    /// With the resources that the node has allocated.
    pub pod: Arc<Pod>,
    pub handle: Handle,
    pub observed: Observed,
    pub status: Value,
    pub probes: Arc<ProbeCounts>,
}

impl NodeContext {
    pub fn pod_views(&self) -> Vec<Arc<View>> {
        let views = self.views.lock();
        let views = views.unwrap_or_else(std::sync::PoisonError::into_inner);
        views.values().cloned().collect()
    }

    /// As `NAMESPACE/NAME`.
    pub fn pods_set_aside(&self) -> Vec<String> {
        let views = self.pod_views().into_iter();
        views
            .filter(|view| self.set_aside.why(&view.pod, self.now()).is_some())
            .map(|view| view.pod.path())
            .collect()
    }

    /// Records an Event about the Node.
    pub fn node_event(&self, kind: &str, reason: &str, message: String) {
        self.outbox.event(crate::proto::PodEvent {
            r#type: kind.to_owned(),
            reason: reason.to_owned(),
            message,
            time: crate::rfc3339(self.now()),
            ..Default::default()
        });
    }
}

#[cfg(test)]
impl NodeContext {
    /// A node with its files below `dir`, whose clock starts at the epoch and follows tokio's.
    pub fn for_tests(runtime: Arc<dyn ContainerRuntime>, dir: &std::path::Path) -> Self {
        let begin = tokio::time::Instant::now();
        NodeContext {
            runtime,
            runtime_name: "containerd".into(),
            archives: tokio::sync::Mutex::new(Importer::new(
                dir.join("images"),
                "ctr".into(),
                dir.join("containerd.sock"),
                "native",
                dir.join("imported.json"),
            )),
            pause_archive: None,
            credential_providers: Arc::default(),
            private_images: PrivateImages::default(),
            instruments: Instruments::default(),
            admission: Admission::default(),
            outbox: Outbox::default(),
            objects: Objects::default(),
            tokens: Default::default(),
            facts: NodeFacts {
                resources: Default::default(),
                features: Default::default(),
                network: Default::default(),
            },
            host_ip: "192.0.2.1".into(),
            allocatable_cpu_milli: 1000,
            allocatable_memory: 1 << 30,
            allocatable_storage: 1 << 30,
            pods_dir: dir.join("pods"),
            local_volumes: LocalVolumes::new(dir),
            plugins: Plugins::default(),
            set_aside: SetAside::default(),
            logs_dir: dir.join("logs"),
            kept_logs_dir: dir.join("kept-logs"),
            wall_clock: Arc::new(move || {
                Timestamp::UNIX_EPOCH + chrono::TimeDelta::from_std(begin.elapsed()).unwrap()
            }),
            views: Mutex::default(),
            starts: Default::default(),
        }
    }
}
