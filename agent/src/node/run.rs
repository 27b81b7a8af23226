//! Starts an agent: containerd, the network and images, then the session, a worker for each pod, and the background tasks.
//! `StopMode` decides what is left running at shutdown.

mod addresses;
mod background;
mod configz;
mod displaced_pods;
mod host_ports;
mod kernel;
mod node_config;
mod node_loop;
mod notices;
mod other_directory;
mod plugin_upkeep;
mod policy_events;
mod registry_hosts;
mod resources;
mod rule_repair;
mod service;
mod spawn;
mod stop;
mod watchdog;

use std::collections::BTreeMap;
use std::fs;
use std::future::Future;
use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde_json::Value;
use thiserror::Error;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use crate::network::NodeNetwork;
use crate::network::cni::Names;
use crate::network::config::NetworkConfig;
use crate::node::monitoring::listener;
use crate::node::status::{Health, Machine, own_address};
use crate::pods::plugins::Plugins;
use crate::pods::set_aside::SetAside;
use crate::pods::worker::NodeContext;
use crate::resources::NodeResources;
use crate::resources::admission::Rejection;
use crate::resources::config::ResourcesConfig;
use crate::runtime::configs::NodeFacts;
use crate::runtime::containerd::{self, ContainerdError};
use crate::runtime::external::EndpointError;
use crate::runtime::features::NodeFeatures;
use crate::runtime::images::{self, ImageError};
use crate::runtime::options::SecurityOptions;
use crate::runtime::{ContainerRuntime, RuntimeError, unsupported};
use crate::session::Seen;
use crate::session::dial::Dialer;
use crate::session::jitter::Jitter;
use crate::session::link::{self, LinkConfig};
use crate::session::objects::Objects;
use crate::session::outbox::Outbox;
use crate::storage::volumes::{Ctr, ImageSupport, LocalVolumes};
use crate::{CloudConfig, WallClock, data_lock};
pub use node_config::NodeConfig;
use node_loop::{NodeLoop, SavedPods};
use service::{Choice, RuntimeService};

/// Commands that wait for the agent: a snapshot of a full node with its objects. Past it its link, and so its server, waits.
const COMMAND_QUEUE: usize = 1024;

/// Everything that an agent is told at its start.
#[derive(Clone)]
pub struct AgentConfig {
    /// The node's name, as in its certificate.
    pub node_name: String,
    /// What tells this cluster from others on the machine: names in the kernel derive from it.
    pub cluster: String,
    /// Everything the agent keeps is below it.
    pub data_dir: PathBuf,
    /// Where plugins register and CSI volumes are mounted. `None`: `kubelet/` in the data directory.
    pub root_dir: Option<PathBuf>,
    /// Archives in it are imported.
    pub images_dir: PathBuf,
    /// Tried in turn: `https://127.0.0.1:6443`.
    pub servers: Vec<String>,
    /// The node's InternalIP; `None`: the machine's own towards others.
    pub node_ip: Option<IpAddr>,
    /// Most pods.
    pub pods: u32,
    pub resources: ResourcesConfig,
    /// Labels for the node beside the usual ones.
    pub labels: Vec<(String, String)>,
    pub cloud: CloudConfig,
    pub node: NodeConfig,
    /// Spreads waits; any number.
    pub seed: u64,
    pub wall_clock: WallClock,
    /// With `StopMode::RemoveAll`: the most that a pod's processes get between SIGTERM and SIGKILL.
    pub stop_grace: Duration,
    /// Registry mirrors and certificate authorities, in containerd's `hosts.toml` layout. `None`: `registries/` in the data directory.
    pub registries_dir: Option<PathBuf>,
    pub logs: crate::runtime::logs::LogConfig,
    pub network: NetworkConfig,
    pub security: SecurityOptions,
}

impl AgentConfig {
    /// With the usual values for the rest.
    pub fn new(
        node_name: &str,
        cluster: &str,
        data_dir: PathBuf,
        servers: Vec<String>,
        wall_clock: WallClock,
    ) -> Self {
        AgentConfig {
            node_name: node_name.to_owned(),
            cluster: cluster.to_owned(),
            images_dir: data_dir.join("images"),
            data_dir,
            root_dir: None,
            servers,
            node_ip: None,
            pods: 110,
            resources: ResourcesConfig::default(),
            labels: Vec::new(),
            cloud: CloudConfig::default(),
            node: NodeConfig::default(),
            seed: u64::from(std::process::id()),
            wall_clock,
            stop_grace: Duration::from_secs(10),
            registries_dir: None,
            logs: Default::default(),
            network: NetworkConfig::default(),
            security: SecurityOptions::default(),
        }
    }
}

/// What becomes of the pods when the agent stops.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StopMode {
    /// They run on, and the next agent adopts them.
    LeavePods,
    /// Nothing is left running, and no bridge, rule or mount; persistent volumes, and images and logs of containerd, stay on disk.
    RemoveAll,
}

#[derive(Debug, Error)]
pub enum AgentError {
    #[error(transparent)]
    Containerd(#[from] ContainerdError),
    #[error(transparent)]
    Endpoint(#[from] EndpointError),
    #[error(transparent)]
    Image(#[from] ImageError),
    #[error("{0} is in use by another agent; stop that agent or choose another data directory")]
    InUse(PathBuf),
    #[error(transparent)]
    OtherDirectory(#[from] other_directory::OtherDirectory),
    #[error("{path}: {error}")]
    Io { path: PathBuf, error: io::Error },
    #[error("failed to set up the node's network: {0}")]
    Network(io::Error),
    #[error("failed to listen on the kubelet's port; choose another --port, or 0 for none: {0}")]
    Listen(io::Error),
    #[error("{0}")]
    Resources(String),
    #[error(transparent)]
    Runtime(#[from] RuntimeError),
}

/// Whether this machine has what containers need; says which Debian package is missing. Starts nothing.
pub fn preflight() -> Result<(), AgentError> {
    containerd::find_installed()?;
    images::static_busybox().ok_or(ImageError::NoBusybox)?;
    Ok(())
}

/// Runs until `shutdown` says how to stop. Fails before anything is started where something is missing.
pub async fn run(
    config: AgentConfig,
    dialer: Arc<dyn Dialer>,
    shutdown: impl Future<Output = StopMode> + Send,
) -> Result<(), AgentError> {
    let mut shutdown = std::pin::pin!(shutdown);
    // A new containerd may have another version and other features, so the agent starts over with it. Pods keep running.
    loop {
        let choice = Choice::of(&config)?;
        let agent = watchdog::alive_during(Agent::prepare(config.clone(), choice)).await?;
        if agent.run(dialer.clone(), &mut shutdown).await?.is_some() {
            return Ok(());
        }
    }
}

struct Agent {
    config: AgentConfig,
    /// Held while the agent runs.
    _lock: fs::File,
    network: Arc<NodeNetwork>,
    service: Arc<RuntimeService>,
    context: Arc<NodeContext>,
    machine: Machine,
    listener: Option<tokio::net::TcpListener>,
}

fn io(path: &Path) -> impl FnOnce(std::io::Error) -> AgentError {
    move |error| AgentError::Io {
        path: path.to_owned(),
        error,
    }
}

/// Creates them, and locks the data directory. Returns the lock, and the directory of the logs.
fn open_directories(
    config: &mut AgentConfig,
) -> Result<(fs::File, std::path::PathBuf), AgentError> {
    for dir in [&config.data_dir, &config.images_dir] {
        fs::create_dir_all(dir).map_err(io(dir))?;
    }
    // Absolute: containerd and CNI run elsewhere.
    config.data_dir = config
        .data_dir
        .canonicalize()
        .map_err(io(&config.data_dir))?;
    config.images_dir = config
        .images_dir
        .canonicalize()
        .map_err(io(&config.images_dir))?;
    let data = config.data_dir.clone();
    let lock = data_lock::acquire(&data).map_err(io(&data))?;
    let lock = lock.ok_or_else(|| AgentError::InUse(data.clone()))?;
    for private in ["pods", "logs", "kept-logs"].map(|name| data.join(name)) {
        crate::storage::volumes::create_private_dir(&private).map_err(io(&private))?;
    }
    let logs_dir = config.logs.dir.clone().unwrap_or_else(|| data.join("logs"));
    let logs_dir = std::path::absolute(&logs_dir).map_err(io(&logs_dir))?;
    crate::runtime::logs::files::prepare(&logs_dir, &data.join("logs")).map_err(io(&logs_dir))?;
    Ok((lock, logs_dir))
}

impl Agent {
    /// Brings up what the node stands on.
    async fn prepare(mut config: AgentConfig, choice: Choice) -> Result<Self, AgentError> {
        let (lock, logs_dir) = open_directories(&mut config)?;
        let data = config.data_dir.clone();
        let names = Names::derive(&config.cluster, &config.node_name);
        other_directory::check(&data, &names, &choice)?;

        let plugins = Plugins::open(config.root_dir.as_deref(), &data, &config.node_name).await;
        let plugins = plugins.map_err(|(path, error)| AgentError::Io { path, error })?;
        let node_ip = *config.node_ip.get_or_insert_with(|| {
            own_address(&config.servers).unwrap_or(std::net::Ipv4Addr::LOCALHOST.into())
        });
        let has_ipv6 = node_ip.is_ipv6() || config.network.secondary_node_ip.is_some();
        let listener = listener::bind(config.node.port, has_ipv6)
            .await
            .map_err(AgentError::Listen)?;
        if config.node.sets_kernel_defaults {
            kernel::apply_settings();
        }
        let mut network = NodeNetwork::open(
            config.network.clone(),
            &config.node_name,
            node_ip,
            names.clone(),
            &data,
        )
        .await
        .map_err(AgentError::Network)?;
        let service = match choice {
            Choice::External(socket) => {
                RuntimeService::external(socket, &config, &names, &network).await?
            }
            Choice::Own(installed) => {
                resources::keep_driver_of_pods(&mut config, &names.cgroup_parent());
                RuntimeService::start_own(installed, &config, &names, &mut network).await?
            }
        };
        let runtime: Arc<dyn ContainerRuntime> = Arc::new(service.client(&names));
        if !config.network.cluster_dns.is_empty()
            && let Ok(Some(snapshots)) = runtime.image_filesystem().await
            && let Some(root) = snapshots.mountpoint.parent()
        {
            network.find_earlier_pods(root);
        }
        let (importer, pause_archive) = service.import_images(&config, &*runtime).await?;
        let node_resources = resources::open(&config, &*runtime, &names.cgroup_parent()).await?;
        let mut machine = Self::machine(&config, node_resources.clone(), runtime.version().await?);
        let image_volumes = match service.own() {
            Some(containerd) => ImageSupport::Ctr(Ctr {
                program: containerd.ctr().to_owned(),
                socket: containerd.socket(),
                snapshotter: containerd.snapshotter().to_owned(),
            }),
            None => ImageSupport::of_version(&machine.runtime_version),
        };
        let features = NodeFeatures {
            image_volumes,
            options: config.security.clone(),
            ..NodeFeatures::detect(&runtime.status().await?, service.snapshotter(), &data)
        };
        machine.port = listener
            .as_ref()
            .and_then(|it| it.local_addr().ok())
            .map_or(0, |it| it.port());
        machine.wireguard_key = network.wireguard_key().map(str::to_owned);
        machine.runtime_features = features.node_status();
        let pulled = data.join("private-images.json");
        let context = Arc::new(NodeContext {
            private_images: images::private::PrivateImages::open(pulled.clone(), &*runtime)
                .await
                .map_err(io(&pulled))?,
            runtime,
            runtime_name: machine.runtime_name().to_owned(),
            archives: tokio::sync::Mutex::new(importer),
            pause_archive,
            credential_providers: config.node.credential_providers.clone(),
            instruments: Default::default(),
            admission: Default::default(),
            outbox: Outbox::default(),
            objects: Objects::default(),
            tokens: Default::default(),
            facts: NodeFacts {
                resources: node_resources.clone(),
                features,
                network: network.for_pods(),
            },
            host_ip: machine.ip.clone(),
            allocatable_cpu_milli: node_resources.allocatable().get("cpu"),
            allocatable_memory: node_resources.allocatable().get("memory"),
            allocatable_storage: node_resources.allocatable().get("ephemeral-storage"),
            pods_dir: data.join("pods"),
            local_volumes: LocalVolumes::new(&data),
            set_aside: SetAside::open(&data, (config.wall_clock)()),
            plugins,
            logs_dir,
            kept_logs_dir: data.join("kept-logs"),
            wall_clock: config.wall_clock.clone(),
            views: Mutex::default(),
            starts: Default::default(),
        });
        let features = context.facts.features.clone();
        context.admission.add_check(Box::new(move |pod| {
            let rejection = unsupported::rejection(pod, &features);
            rejection.map_or(Ok(()), |(reason, why)| Err(Rejection::new(reason, why)))
        }));
        Ok(Agent {
            config,
            _lock: lock,
            network: Arc::new(network),
            service: Arc::new(service),
            context,
            machine,
            listener,
        })
    }

    fn machine(config: &AgentConfig, resources: NodeResources, runtime_version: String) -> Machine {
        let mut machine = Machine::look(&config.node_name, resources, config.node_ip, config.pods);
        machine.runtime_version = runtime_version;
        machine.secondary_ip = config.network.secondary_node_ip;
        machine.labels = config.labels.clone();
        machine.taints = config.node.taints.clone();
        machine.external_ips = config.node.external_ips.clone();
        machine.cloud = config.cloud.clone();
        machine
    }

    /// `None`: it must start again.
    async fn run(
        mut self,
        dialer: Arc<dyn Dialer>,
        shutdown: impl Future<Output = StopMode> + Send,
    ) -> Result<Option<StopMode>, AgentError> {
        let health = Arc::new(Mutex::new(
            background::health(&self.context).await.flatten(),
        ));
        let (commands, received) = mpsc::channel(COMMAND_QUEUE);
        let (streams, outgoing) = mpsc::channel(link::STREAM_QUEUE);
        let status = Arc::new(Mutex::new(Value::Null));
        let mut tasks = JoinSet::new();
        resources::start(&self.config, &self.context, &mut tasks).await;
        let (opened, sessions) = watch::channel(Seen::default());
        let (plugins, clock) = (&self.context.plugins, self.config.wall_clock.clone());
        plugins.spawn(&mut tasks, dialer.clone(), clock, sessions.clone());
        tasks.spawn(tasks::endless(
            "plugin-upkeep",
            plugin_upkeep::run(self.context.clone()),
        ));
        let runtime = self.context.runtime.clone();
        tasks.spawn(tasks::finite(
            "pod-addresses",
            addresses::run(self.network.cni.clone(), runtime.clone(), sessions.clone()),
        ));
        self.network.spawn(
            &mut tasks,
            dialer.clone(),
            sessions,
            Box::pin(addresses::in_use(runtime)),
        );
        self.context.tokens.connect(dialer.clone());
        let context = self.context.clone();
        tasks.spawn(tasks::endless("token-keys", async move {
            context.tokens.follow_keys().await
        }));
        tasks.spawn(tasks::finite(
            "session",
            link::keep(
                LinkConfig {
                    node_name: self.config.node_name.clone(),
                    simulated: false,
                    servers: self.config.servers.clone(),
                    seen: recall(&self.config.data_dir),
                    jitter: Jitter::of(self.config.seed, &self.config.node_name),
                    objects: Some(self.context.objects.clone()),
                },
                dialer.clone(),
                self.context.outbox.clone(),
                commands,
                outgoing,
                self.describe(&health, &status),
                self.remember(opened),
            ),
        ));
        let monitor = self.spawn_monitoring(&mut tasks, dialer.clone());
        self.spawn_upkeep(&mut tasks)?;
        let mut node = NodeLoop::new(
            self.context.clone(),
            self.machine.clone(),
            health,
            status,
            streams,
            monitor,
            SavedPods::open(
                data_lock::view_dir(&self.config.data_dir).join("pods"),
                &self.context.objects,
            ),
        );
        let (listed, looks) = mpsc::channel(1);
        tasks.spawn(tasks::finite(
            "container-list",
            background::list(self.context.clone(), self.service.clone(), listed),
        ));
        let local = node.spawn_local(&mut tasks, &self.config, dialer);
        let mode = tokio::select! {
            mode = shutdown => Some(mode),
            () = self.service.outdated(&self.context) => None,
            () = node.run(received, looks, local) => Some(StopMode::LeavePods),
        };

        self.context.set_aside.close();
        // From here on nothing is reported: what the servers know of the pods stays as it was.
        if mode == Some(StopMode::RemoveAll) {
            tasks.shutdown().await;
            let pods = node.halt(self.config.stop_grace).await;
            stop::remove_all(
                &self.context,
                self.service.own(),
                &self.network,
                &self.config.data_dir,
                pods,
            )
            .await?;
        } else {
            node.detach().await;
            self.context.runtime.wait_for_stop_signals().await;
            tasks.shutdown().await;
        }
        Ok(mode)
    }

    fn describe(
        &self,
        health: &Arc<Mutex<Health>>,
        status: &Arc<Mutex<Value>>,
    ) -> link::DescribeNode {
        let machine = self.machine.clone();
        let (network, context) = (self.network.clone(), self.context.clone());
        let (health, status, clock) = (
            health.clone(),
            status.clone(),
            self.config.wall_clock.clone(),
        );
        Arc::new(move || {
            const MOVES: &str = "no holder of this lock can panic: it only moves values";
            let before = status.lock().expect(MOVES).clone();
            let health = health.lock().expect(MOVES).clone();
            let mut now = machine.status(&health, clock(), &before);
            context.plugins.add_to_status(&mut now);
            notices::add(&context, &before, &mut now);
            *status.lock().expect(MOVES) = now.clone();
            let mut machine = machine.clone();
            machine.pod_cidr = network.pod_cidr().unwrap_or_default();
            machine.object(&now)
        })
    }

    fn remember(&self, opened: watch::Sender<Seen>) -> link::SaveSeen {
        let path = self.config.data_dir.join("session.json");
        Arc::new(move |seen| {
            opened.send_replace(seen.clone());
            if let Err(error) = crate::state_file::save(&path, seen) {
                tracing::warn!(%error, "failed to save the session state; after a restart the agent may accept an outdated server");
            }
        })
    }
}

/// What a former run of this agent had seen.
fn recall(data_dir: &Path) -> Seen {
    let bytes = fs::read(data_dir.join("session.json")).unwrap_or_default();
    serde_json::from_slice(&bytes).unwrap_or_default()
}

/// Workers by pod uid.
type Pods = BTreeMap<String, (crate::pods::worker::Handle, tokio::task::JoinHandle<()>)>;
