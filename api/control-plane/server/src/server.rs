//! One server as a process: its parts started in order, one HTTPS port for API, agents, peers and the plain log, and a clean stop.

use crate::controller_loop::{self, BrokenDecisions, DeathRecorder, LeaderError, LoopMetrics};
use crate::credentials::Credentials;
use crate::listener::{self, Drain, Limits, Services};
use crate::log::Log;
use crate::members::{self, MemberRoutes, reachability};
use crate::metrics::ServerCollector;
use crate::peers::Peers;
use crate::succession::Succession;
use crate::virtual_ip::Holder;
use crate::webhook_client::HttpsWebhookClient;
use crate::{Config, aggregation, bootstrap, recovery};
use apiserver::catalogs::Catalogs;
use apiserver::registry::Registry;
use apiserver::registry::mirror::Origin;
use apiserver::{Api, Extensions, Settings};
use futures::future::OptionFuture;
use history::HistoryRoutes;
use history::archive;
use history::restore::new_cluster::{FirstStartError, begin};
use nodes::{Hub, Kubelets};
use raft::DiskIdentity;
use raft_grpc::TonicNetwork;
use raft_storage::FileDirectory;
use replica::controllers::{self, Fault, FaultKind};
use replica::damage::recovery_advice;
use replica::membership::moves;
use replica::membership::reconcile;
use replica::rebuild::{self, handover};
use replica::retention::budget;
use replica::{
    METHOD_REPLICATION_STATUS, Replica, ReplicaConfig, StartError, Tamper, compaction, disk_check,
    hash_check, log_version,
};
use seams::{DiskError, Seams, SystemClock, SystemEntropy, TaskGroup, ThreadRuntime};
use security::authority::{self, Authority, CurrentTrust, Trust};
use security::checkpoint::CheckpointRoutes;
use security::encryption;
use security::kms::{KmsClient, KmsHealth};
use security::peer_certificates;
use security::revocation::{self, Connections};
use security::service_accounts::{DiscoveryRoutes, KeyRoutes};
use security::signer::Signers;
use security::tls::{self, FrontProxyCa, TlsError};
use std::future::Future;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinHandle};
use tokio::time::timeout;

/// The stack of a thread that serves requests. Parsers recurse up to their depth limits, and an overflow aborts the process.
pub const STACK_BYTES: usize = 8 << 20;
/// How often the log tells of a certificate that ends soon.
const CERTIFICATE_WARNING_EVERY: Duration = Duration::from_secs(86_400);
/// How long a stop waits for leadership to move and the fold to be flushed.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
const RELEASE_TIMEOUT: Duration = Duration::from_secs(2);
/// For tests: how often agents report their usage and autoscalers read it.
const USAGE_PERIOD_VARIABLE: &str = "RECKON_METRICS_PERIOD_MS";

#[derive(Debug, thiserror::Error)]
pub enum RunError {
    #[error("failed to listen on {listen}: {error}")]
    Listen {
        listen: SocketAddr,
        error: std::io::Error,
    },
    #[error("failed to open the data directory: {0}")]
    Directory(#[from] DiskError),
    #[error("failed to open the data directory: {0}")]
    Identity(#[from] std::io::Error),
    #[error("{0}")]
    Configuration(String),
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error(transparent)]
    Start(#[from] StartError),
    #[error(transparent)]
    Begin(#[from] FirstStartError),
    #[error("failed to start a thread: {0}")]
    Thread(#[from] seams::WorkerError),
    #[error("this server cannot continue: {0}")]
    Fault(String),
    #[error("this server cannot continue: {0}")]
    Removed(String),
    #[error("{error}. {}", recovery_advice(name))]
    Damaged { name: String, error: Box<RunError> },
}

impl RunError {
    /// Whether this server was removed from its cluster, so that a restart cannot help.
    pub fn is_removal(&self) -> bool {
        matches!(self, Self::Removed(_))
    }

    /// It came of a disk that has not kept what was written to it.
    fn is_corrupt(&self) -> bool {
        match self {
            Self::Directory(error) => error.is_corrupt(),
            Self::Identity(error) => DiskError::wraps_corruption(error),
            Self::Start(StartError::Store(error)) => error.is_corrupt(),
            Self::Start(StartError::Raft(error)) => error.is_corrupt(),
            Self::Begin(error) => error.is_corrupt(),
            Self::Start(StartError::Damaged { .. }) | Self::Damaged { .. } => true,
            Self::Listen { .. }
            | Self::Configuration(_)
            | Self::Tls(_)
            | Self::Thread(_)
            | Self::Removed(_)
            | Self::Fault(_) => false,
        }
    }

    /// With what to do, where it is known.
    fn with_advice(self, name: &str, damaged: bool) -> Self {
        if damaged {
            Self::Damaged {
                name: name.to_owned(),
                error: Box::new(self),
            }
        } else {
            self
        }
    }
}

/// Runs until `stop` resolves, then drains its clients, hands over leadership and flushes.
pub async fn run(config: Config, stop: impl Future<Output = ()>) -> Result<(), RunError> {
    let socket = listener::bind(config.listen).map_err(|error| RunError::Listen {
        listen: config.listen,
        error,
    })?;
    run_on(socket, Limits::of_process, config, stop).await
}

/// `limits` is called once the data directory is open, which raises the limit of open files.
pub async fn run_on(
    socket: TcpListener,
    limits: impl FnOnce() -> Limits,
    config: Config,
    stop: impl Future<Output = ()>,
) -> Result<(), RunError> {
    outbound::proxy::set_cluster_ranges(&[&config.service_cidr, &config.cluster_cidr]);
    let identity = tls::Identity::read(&config.identity_files())?;
    let admission = security::admission_config::Settings::read(&config.security)
        .map_err(RunError::Configuration)?;
    let holder = OptionFuture::from(config.virtual_ip.as_ref().map(Holder::open)).await;
    let holder = holder.transpose().map_err(RunError::Configuration)?;
    let mut background = Vec::new();
    let front_proxy = config.security.authentication.front_proxy.as_ref();
    let front_proxy =
        front_proxy.map(|proxy| FrontProxyCa::start(&proxy.ca, &identity.ca_pem, &mut background));
    let front_proxy = front_proxy.transpose().map_err(RunError::Configuration)?;
    let make_acceptor = move |identity: &tls::Identity| identity.acceptor(front_proxy.as_ref());
    let (acceptor, current_acceptor) = watch::channel(make_acceptor(&identity)?);
    let directory = Arc::new(FileDirectory::open(&config.data_dir)?);
    let task_group = TaskGroup::new();
    let network = Arc::new(TonicNetwork::new(identity.peer_tls(), task_group.clone()));
    let seams = Seams {
        directory,
        network: network.clone(),
        clock: Arc::new(SystemClock),
        runtime: Arc::new(ThreadRuntime),
        entropy: Arc::new(SystemEntropy),
        task_group: task_group.clone(),
    };
    let deaths = DeathRecorder::open(&config.data_dir);
    let parts = Parts::start(&config, seams, identity.ca_text(), deaths, None)
        .await
        .map_err(|error| {
            let damaged = error.is_corrupt();
            error.with_advice(&config.name, damaged)
        })?;
    if let Ok(period) = std::env::var(USAGE_PERIOD_VARIABLE) {
        match period.parse() {
            Ok(ms) => parts.hub.set_usage_period(ms),
            Err(error) => tracing::warn!(%error, "ignoring {USAGE_PERIOD_VARIABLE}"),
        }
    }
    let webhooks = HttpsWebhookClient::new(
        parts.replica.clone(),
        Arc::new(parts.hub.clone()),
        admission,
    );
    parts.api.registry().set_webhook_client(Arc::new(webhooks));
    let nodes = Arc::new(parts.hub.clone());
    aggregation::start(&config, &parts.api, nodes, &mut background)
        .map_err(RunError::Configuration)?;
    let kubelets = Kubelets::new(
        parts.api.registry().clone(),
        config.kubelet_files(),
        parts.connections.clone(),
    );
    parts
        .hub
        .set_kubelets(kubelets.map_err(RunError::Configuration)?);
    parts
        .hub
        .review_access_with(&parts.api, parts.connections.clone());
    let credentials = Credentials {
        config: config.clone(),
        replica: parts.replica.clone(),
        network: network.clone(),
        trust: parts.trust.clone(),
        connections: parts.connections.clone(),
        acceptor,
        make_acceptor: Box::new(make_acceptor),
    };
    let signers = Signers {
        api: parts.api.clone(),
        trust: parts.trust.clone(),
        connections: parts.connections.clone(),
        duration_s: config.security.signing.duration_s,
        has_load_balancer: config.load_balancer,
    };
    let removed = revocation::removed::run(parts.replica.clone(), parts.connections.clone());
    background.extend([
        credentials.start(identity),
        tasks::spawn("majority", replica::majority::run(parts.replica.clone())),
        tasks::spawn("removed-member-revocation", removed),
        tasks::spawn(
            "certificate-expiry",
            warn_of_certificate_expiry(parts.replica.clone()),
        ),
    ]);
    if config.mirror.is_none() {
        background.push(signers.spawn());
        let endpoints = crate::api_endpoints::ApiEndpoints::new(parts.api.registry(), &config);
        apiserver::control_loop::spawn(&parts.replica, endpoints);
    }
    let audit = &config.security.audit;
    let access_history = (!audit.no_access_history).then(|| {
        apiserver::access_log::Writer::start(
            parts.api.registry().access_log(),
            &parts.replica,
            &config.data_dir,
            audit.exec_arguments,
        )
    });
    let (peers, drain) = (network.service(), Drain::default());
    let services = Services {
        replica: parts.replica.clone(),
        api: parts.api.clone(),
        console: config.security.console.clone(),
        hub: parts.hub.clone(),
        log: Log::new(parts.replica.clone()),
        peers,
        task_group,
        drain: drain.clone(),
        connections: parts.connections.clone(),
    };
    tracing::info!(name = config.name, listen = %config.listen, "serving");
    let accepting = tokio::spawn(tasks::endless(
        "listener",
        listener::accept(socket, current_acceptor, services, limits()),
    ));
    background.push(
        tokio::spawn(tasks::finite(
            "readiness",
            crate::readiness::notify(parts.api.clone()),
        ))
        .abort_handle(),
    );
    background.extend(crate::readiness::start_watchdog(&parts.api));
    let holding = holder.map(|holder| holder.start(parts.replica.clone(), drain.clone(), &config));
    let result = tokio::select! {
        () = stop => {
            drain.run().await;
            if let Some(writer) = access_history {
                writer.stop().await;
            }
            Ok(())
        }
        fault = parts.replica.failed() => {
            let damaged = parts.replica.damage_warning().is_some();
            let removed = parts.replica.node().status().removed;
            let error = if removed { RunError::Removed(fault) } else { RunError::Fault(fault) };
            Err(error.with_advice(&config.name, damaged))
        }
        Ok(Err(why)) = parts.admission => Err(RunError::Fault(why)),
        result = parts.leading => Err(RunError::Fault(format!("the controller loop exited: {result:?}"))),
    };
    match timeout(STOP_TIMEOUT, parts.replica.stop()).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => {
            tracing::warn!(%error, "failed to shut down cleanly; the next start replays the log")
        }
        Err(_) => tracing::warn!("timed out shutting down; the next start replays the log"),
    }
    if let Some(holding) = holding {
        holding.stop().await;
    }
    if config.archive.is_some()
        && !matches!(
            timeout(
                RELEASE_TIMEOUT,
                archive::owner::release(&parts.replica, &parts.archiving)
            )
            .await,
            Ok(Ok(()))
        )
    {
        tracing::warn!(
            "failed to release the archive; the next start waits for its ownership to expire"
        );
    }
    accepting.abort();
    background.iter().for_each(AbortHandle::abort);
    result
}

/// A server's parts, without a listener: what the simulation starts too.
pub struct Parts {
    pub replica: Replica,
    pub hub: Hub,
    pub api: Api,
    trust: CurrentTrust,
    connections: Connections,
    /// The state of the archive, if there is one.
    pub archiving: archive::SharedStatus,
    /// The decisions that the controller loop has set aside.
    pub broken: BrokenDecisions,
    pub leading: JoinHandle<Result<(), LeaderError>>,
    /// Fails if a recovered cluster has replaced this server's.
    pub admission: JoinHandle<Result<(), String>>,
    /// What goes on beside, as long as the server runs.
    background: Vec<AbortHandle>,
}

impl Parts {
    /// `root_ca_pem`: the authority that pods are told to trust; it also names a new cluster to raft. `tamper`: None but in the
    /// simulation.
    pub async fn start(
        config: &Config,
        seams: Seams,
        root_ca_pem: String,
        deaths: DeathRecorder,
        tamper: Option<Tamper>,
    ) -> Result<Self, RunError> {
        let plugins = security::admission_config::plugins(
            &config.security,
            config.default_not_ready_toleration_s,
        )
        .map_err(RunError::Configuration)?;
        let cluster = authority::digest(&root_ca_pem);
        let store = eventstore_disk::StoreConfig {
            max_supported_version: config.max_supported_version,
            max_outcomes: config.max_outcomes,
            ..eventstore_disk::StoreConfig::default()
        };
        begin(&seams.directory, &cluster, &config.peers(), &*seams.entropy)?;
        let known = DiskIdentity::read(&*seams.directory)?;
        let (has_run, moved) = (known.is_some(), moves::read(&*seams.directory)?);
        let mut replica = ReplicaConfig {
            name: config.name.clone(),
            raft: config
                .raft(cluster, known)
                .map_err(RunError::Configuration)?,
            store,
            queue: config.queue,
            disk_reserve: config.disk_reserve,
            tamper,
        };
        replica.raft.holds_elections = has_run;
        let replica = Replica::start(replica, seams).await?;
        if archive::lineage::read(&replica.view()).is_drill {
            replica.node().become_drill();
            if config.archive.is_some() || config.virtual_ip.is_some() {
                let why =
                    "this cluster is a recovery drill: start it without --archive and --virtual-ip";
                return Err(RunError::Configuration(why.to_owned()));
            }
        }
        let registry = Registry::new(
            replica.clone(),
            Catalogs::new(replica.store().clone()),
            plugins,
            &config.service_cidr,
        );
        if config.archive.is_some() && !registry.may_call_out() {
            let why =
                "this cluster is a fork, which makes no outbound calls: start it without --archive";
            return Err(RunError::Configuration(why.to_owned()));
        }
        if config.mirror.is_some() {
            registry.become_mirror();
        } else if Origin::of(&replica.view()).is_some() {
            let why = "the data directory holds a mirror: continue it with 'reckon mirror', or take its source over with 'reckon import'";
            return Err(RunError::Configuration(why.to_owned()));
        }
        let hub = Hub::start(registry.clone(), Duration::from_secs(config.node_grace_s));
        let archiving = archive::initial_status(config.archive.as_deref());
        history::retention::configure(&replica, config.retention, archiving.clone());
        Peers::listen(&replica, &hub, archiving.clone());
        // A server that is asked to remove itself learns from the list of members that it is done.
        replica
            .node()
            .open_to_non_members(METHOD_REPLICATION_STATUS);
        let broken = BrokenDecisions::default();
        let settings = Settings {
            advertise: config.advertise.clone(),
        };
        let trust = CurrentTrust::new(Arc::new(Trust {
            authority: authority_of(config, &root_ca_pem)?.map(Arc::new),
            ca_pem: root_ca_pem.clone(),
            own: None,
        }));
        peer_certificates::listen(&replica, trust.clone());
        let connections = Connections::default();
        let members = MemberRoutes(members::Settings {
            trust: trust.clone(),
            connections: connections.clone(),
            flags: config.flags(),
            virtual_address: config.virtual_address(),
            secrets_key_file: config.security.encryption.key_file.clone(),
        });
        let mut background = Vec::new();
        let recovery = recovery::start(config, &replica, &trust, &archiving, &mut background);
        let (worlds, borrowers) = history::Worlds::channel();
        let history = HistoryRoutes {
            worlds: worlds.clone(),
            recovery: recovery.clone(),
            archiving: archiving.clone(),
        };
        let collector = ServerCollector::of(
            replica.clone(),
            registry.catalogs().clone(),
            archiving.clone(),
            recovery.clone(),
            broken.clone(),
        );
        let encryption = encryption::start(&config.security.encryption, &registry, &mut background);
        let encryption = encryption.await.map_err(RunError::Configuration)?;
        let security = match &config.mirror {
            Some(mirror) => security::delegated::security(mirror.reviewers()),
            None => security::start(
                &config.security,
                &config.data_dir,
                &registry,
                &mut background,
            )
            .map_err(RunError::Configuration)?,
        };
        let accounts = security.service_accounts.clone();
        let loop_metrics = LoopMetrics::default();
        let mut extensions = Extensions {
            security,
            node_streams: Arc::new(hub.clone()),
            routes: vec![
                Box::new(members),
                Box::new(history),
                Box::new(crate::plan::PlanRoutes::new(worlds)),
                encryption,
                Box::new(CheckpointRoutes(config.identity_files())),
            ],
            readiness: vec![bootstrap::readiness()],
            collectors: vec![Box::new(collector), Box::new(loop_metrics.clone())],
        };
        if let Some(mirror) = &config.mirror {
            extensions.routes.extend(mirror.attach(&registry));
            extensions.readiness.clear();
        }
        if let Some(endpoint) = &config.security.encryption.kms_endpoint {
            let client =
                KmsClient::new(endpoint, KmsClient::TIMEOUT).map_err(RunError::Configuration)?;
            let health = KmsHealth::start(client, &mut background);
            extensions.readiness.push(health.readiness());
        }
        if let Some(accounts) = accounts {
            hub.set_service_accounts(accounts.clone());
            extensions.routes.push(Box::new(DiscoveryRoutes(accounts)));
            extensions.routes.push(Box::new(KeyRoutes));
        }
        let manifests = crate::manifests::Metrics::default();
        extensions.collectors.push(Box::new(manifests.clone()));
        let api = Api::new(registry.clone(), settings, extensions);
        if let Some(root) = config.manifests_dir.clone() {
            let task = crate::manifests::run(api.clone(), root, config.data_dir.clone(), manifests);
            background.push(tasks::spawn("manifests", task));
        }
        let reconcilers = controller_loop::reconciler_config(config, root_ca_pem);
        let succession = Succession::new(&replica, config);
        let admission = tokio::spawn(succession.clone().admit(has_run));
        if config.no_controllers {
            replica.controllers().set(Some(Fault {
                kind: FaultKind::Disabled,
                object: None,
            }));
        }
        background.extend([
            admission.abort_handle(),
            tasks::spawn("succession", succession.run()),
            tasks::spawn("controller-handover", controllers::run(replica.clone())),
            tokio::spawn(tasks::finite(
                "address-changes",
                moves::run(replica.clone(), moved),
            ))
            .abort_handle(),
            tasks::spawn(
                "bootstrap",
                bootstrap::run(registry.clone(), config.clone()),
            ),
            tasks::spawn("membership", reconcile::run(replica.clone())),
            tasks::spawn("clock", replica::clock::run(replica.clone())),
            tasks::spawn("reachability", reachability::run(replica.clone())),
            tasks::spawn(
                "log-level",
                log_version::run(replica.clone(), config.manual_upgrade),
            ),
            tasks::spawn("retention", compaction::run(replica.clone())),
            tasks::spawn("namespace-budgets", budget::run(replica.clone())),
            tasks::spawn("pruning", compaction::prune(replica.clone())),
            tasks::spawn("packing", replica::packing::run(replica.clone())),
            tasks::spawn("digest-check", hash_check::run(replica.clone())),
            tasks::spawn(
                "scrub",
                replica::scrub::run(replica.clone(), config.scrub_rate),
            ),
            tasks::spawn("damage-handover", handover::run(replica.clone())),
            tasks::spawn("rebuild", rebuild::run(replica.clone())),
            tasks::spawn("disk-check", disk_check::run(replica.clone())),
            tasks::spawn("catalog", registry.catalogs().clone().follow()),
        ]);
        if let Some(url) = config.archive.clone() {
            let keeper = recovery.map(|it| it.keeper.clone());
            let keeping = archive::run(
                replica.clone(),
                (url, config.archive_store.clone()),
                config.archive_retention_s,
                archiving.clone(),
                keeper,
            );
            background.push(tasks::spawn("archive", keeping));
        }
        let leading = tokio::spawn(controller_loop::run(
            hub.clone(),
            api.clone(),
            reconcilers,
            broken.clone(),
            deaths,
            trust.subscribe(),
            (loop_metrics, borrowers),
        ));
        Ok(Self {
            replica,
            hub,
            api,
            trust,
            connections,
            archiving,
            broken,
            leading,
            admission,
            background,
        })
    }

    /// Drops its tasks where they stand, as a crash does. Must be called within a tokio runtime.
    pub fn abort(self) {
        self.leading.abort();
        self.background.iter().for_each(AbortHandle::abort);
        self.hub.abort();
        // Proposals under way hold the core until raft gives them up.
        self.replica.node().kill();
    }
}

/// `reckon status` says it as well, but not everybody asks.
async fn warn_of_certificate_expiry(replica: Replica) {
    loop {
        if let Some(warning) = replica.certificate_warning() {
            tracing::warn!("{warning}");
        }
        tokio::time::sleep(CERTIFICATE_WARNING_EVERY).await;
    }
}

/// The authority with its key, if this server is to have it.
fn authority_of(config: &Config, ca_pem: &str) -> Result<Option<Authority>, TlsError> {
    let Some(path) = &config.ca_key else {
        return Ok(None);
    };
    let unread = |why: String| TlsError::Read {
        path: path.clone(),
        why,
    };
    let key = std::fs::read_to_string(path).map_err(|error| unread(error.to_string()))?;
    let authority = Authority::new(ca_pem, &key).map_err(unread)?;
    Ok(Some(authority))
}
