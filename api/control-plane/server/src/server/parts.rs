//! Starts a server's parts in order: the replica ▸ the API ▸ the background tasks ▸ the controller loop.

use super::RunError;
use crate::certificates::Certificates;
use crate::cluster_settings::exchange::Exchange;
use crate::cluster_settings::{Applier, InForce, OverrideMetrics, archiving};
use crate::controller_loop::{self, BrokenDecisions, DeathRecorder, LeaderError, LoopMetrics};
use crate::members::{self, MemberRoutes};
use crate::metrics::ServerCollector;
use crate::peers::Peers;
use crate::server_events::ServerEvents;
use crate::succession::Succession;
use crate::{Config, bootstrap, recoverability};
use apiserver::catalogs::Catalogs;
use apiserver::registry::Registry;
use apiserver::registry::mirror::Origin;
use apiserver::{Api, Extensions, ReadinessCheck, Security, Settings, control_loop};
use futures::future::BoxFuture;
use history::HistoryRoutes;
use nodes::Hub;
use raft::DiskIdentity;
use recovery::new_cluster::begin;
use replica::controllers::{Fault, FaultKind};
use replica::membership::moves;
use replica::{METHOD_REPLICATION_STATUS, Replica, ReplicaConfig, Tamper, maintenance};
use seams::Seams;
use security::authority::{self, Authority, CurrentTrust, Trust};
use security::checkpoint::CheckpointRoutes;
use security::encryption;
use security::kms::{KmsClient, KmsHealth};
use security::peer_certificates;
use security::revocation::Connections;
use security::service_accounts::{DiscoveryRoutes, KeyRoutes};
use security::tls::TlsError;
use settings::table::{ARCHIVE, NODE_GRACE, NOT_READY_TOLERATION};
use std::sync::Arc;
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinHandle};

/// A server's parts, without a listener: what the simulation starts too.
pub struct Parts {
    pub replica: Replica,
    pub hub: Hub,
    pub api: Api,
    pub(super) trust: CurrentTrust,
    pub(super) connections: Connections,
    pub(super) in_force: InForce,
    pub(super) frontend: watch::Receiver<Arc<security::Frontend>>,
    /// The state of the archive, if there is one.
    pub archiving: archive::SharedStatus,
    /// The decisions that the controller loop has set aside.
    pub broken: BrokenDecisions,
    pub leading: JoinHandle<Result<(), LeaderError>>,
    /// Fails if a recovered cluster has replaced this server's.
    pub admission: JoinHandle<Result<(), String>>,
    /// The tasks that run as long as the server does.
    background: Vec<AbortHandle>,
}

impl Parts {
    /// `root_ca_pem`: the authority that pods are told to trust; it also names a new cluster to raft. `tamper`: None but in the
    /// simulation.
    pub fn start(
        config: &Config,
        seams: Seams,
        root_ca_pem: String,
        deaths: DeathRecorder,
        tamper: Option<Tamper>,
    ) -> BoxFuture<'_, Result<Self, RunError>> {
        Box::pin(Self::start_unboxed(
            config,
            seams,
            root_ca_pem,
            deaths,
            tamper,
        ))
    }

    async fn start_unboxed(
        config: &Config,
        seams: Seams,
        root_ca_pem: String,
        deaths: DeathRecorder,
        tamper: Option<Tamper>,
    ) -> Result<Self, RunError> {
        let mut background = Vec::new();
        let core = Core::start(config, seams, &root_ca_pem, tamper, &mut background).await?;

        let applier = Applier::start(
            config,
            &core.in_force,
            &core.hub,
            &root_ca_pem,
            &mut background,
        )
        .map_err(RunError::Configuration)?;
        let (security, frontend) = (applier.security.subscribe(), applier.frontend.subscribe());
        background.extend([
            control_loop::spawn(&core.replica, applier),
            control_loop::spawn(&core.replica, Exchange::new(&core.in_force, &core.registry)),
        ]);

        let (worlds, borrowers) = why::Worlds::channel(crate::plan::trial::sandbox);
        let loop_metrics = LoopMetrics::default();
        let extensions = extensions(
            config,
            &core,
            security,
            worlds,
            &loop_metrics,
            &mut background,
        )
        .await?;
        let api = start_api(config, &core, extensions, &mut background);

        let admission = start_succession(config, &core, &mut background);
        start_maintenance(config, &core, &mut background);
        let leading = tokio::spawn(controller_loop::run(
            core.hub.clone(),
            api.clone(),
            controller_loop::Sources {
                trust: core.trust.subscribe(),
                settings: core.in_force.subscribe(),
                port: config.listen.port(),
            },
            core.broken.clone(),
            deaths,
            (loop_metrics, borrowers),
        ));

        Ok(Self {
            replica: core.replica,
            hub: core.hub,
            api,
            trust: core.trust,
            connections: core.connections,
            in_force: core.in_force,
            frontend,
            archiving: core.archiving,
            broken: core.broken,
            leading,
            admission,
            background,
        })
    }

    /// The settings that are in force on this server.
    pub fn settings(&self) -> Arc<settings::Settings> {
        self.in_force.values()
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

/// The parts that the API and the background tasks share.
struct Core {
    replica: Replica,
    /// The data directory has been used before.
    has_run: bool,
    /// The changes of address that the cluster has yet to record.
    moved: Vec<moves::Move>,
    in_force: InForce,
    registry: Registry,
    hub: Hub,
    trust: CurrentTrust,
    connections: Connections,
    archiving: archive::SharedStatus,
    recovery: Option<Arc<archive::Recoverability>>,
    broken: BrokenDecisions,
}

impl Core {
    /// Starts the replica, and answers its peers.
    async fn start(
        config: &Config,
        seams: Seams,
        root_ca_pem: &str,
        tamper: Option<Tamper>,
        background: &mut Vec<AbortHandle>,
    ) -> Result<Self, RunError> {
        let before_start = config.settings.before_start()?;
        let moved = moves::read(&*seams.directory)?;
        let (replica, has_run) =
            start_replica(config, &before_start, seams, root_ca_pem, tamper).await?;
        let in_force = InForce::at_start(config, &replica.view(), &before_start)?;
        let values = in_force.values();
        let ranges = nodes::AddressRanges {
            pods: values.cluster_cidr(),
            services: values.service_cidr(),
        };

        // The applier replaces them before the server takes a request.
        let plugins = admission::plugins::Chain::builtin(
            values.duration(&NOT_READY_TOLERATION).as_secs() as i64,
        );
        let catalogs = Catalogs::new(replica.store().clone());
        let registry = Registry::new(replica.clone(), catalogs, plugins, &ranges.services);
        check_mode(config, &values, &registry, &replica)?;

        let hub = Hub::start(registry.clone(), values.duration(&NODE_GRACE), ranges);
        let archiving = archive::initial_status(values.text(&ARCHIVE).as_deref());
        history::retention::configure(&replica, config.retention, archiving.clone());
        Peers::listen(&replica, &hub, archiving.clone());
        // A server that is asked to remove itself learns from the list of members that it is done.
        replica
            .node()
            .open_to_non_members(METHOD_REPLICATION_STATUS);

        let trust = CurrentTrust::new(Arc::new(Trust {
            authority: authority_of(config, root_ca_pem)?.map(Arc::new),
            ca_pem: root_ca_pem.to_owned(),
            own: None,
            chain_pem: Vec::new(),
        }));
        peer_certificates::listen(&replica, trust.clone());
        let recovery =
            recoverability::start(config, &in_force, &replica, &trust, &archiving, background);

        Ok(Self {
            replica,
            has_run,
            moved,
            in_force,
            registry,
            hub,
            trust,
            connections: Connections::default(),
            archiving,
            recovery,
            broken: BrokenDecisions::default(),
        })
    }
}

/// What this package adds to the Kubernetes API: its security, and its own routes, readiness checks and metrics.
async fn extensions(
    config: &Config,
    core: &Core,
    security: watch::Receiver<Arc<Security>>,
    worlds: why::Worlds,
    loop_metrics: &LoopMetrics,
    background: &mut Vec<AbortHandle>,
) -> Result<Extensions, RunError> {
    let registry = &core.registry;
    let certificates = Certificates {
        trust: core.trust.clone(),
        connections: core.connections.clone(),
    };
    let history = history_routes(core, worlds.clone(), certificates.clone());
    let collector = ServerCollector::of(
        core.replica.clone(),
        registry.catalogs().clone(),
        core.archiving.clone(),
        core.recovery.clone(),
        core.broken.clone(),
    );

    let encryption = encryption::start(&config.encryption, registry, background);
    let encryption = encryption.await.map_err(RunError::Configuration)?;
    let in_force = core.in_force.clone();
    let has_settings = ReadinessCheck {
        name: "settings",
        fault: Arc::new(move |_| in_force.lacks()),
    };

    let mut extensions = Extensions {
        security,
        node_streams: Arc::new(core.hub.clone()),
        routes: vec![
            Box::new(member_routes(config, core)),
            Box::new(history),
            Box::new(crate::plan::PlanRoutes::new(worlds)),
            encryption,
            Box::new(CheckpointRoutes(config.identity_files())),
        ],
        readiness: vec![bootstrap::readiness(), has_settings],
        collectors: vec![
            Box::new(collector),
            Box::new(certificates),
            Box::new(loop_metrics.clone()),
            Box::new(OverrideMetrics(core.in_force.clone())),
        ],
    };
    add_optional_extensions(config, core, &mut extensions, background)?;
    Ok(extensions)
}

fn member_routes(config: &Config, core: &Core) -> MemberRoutes {
    MemberRoutes(members::Settings {
        keeper: core.recovery.as_ref().map(|it| it.keeper.clone()),
        trust: core.trust.clone(),
        connections: core.connections.clone(),
        in_force: core.in_force.clone(),
        port: config.listen.port(),
        secrets_key_file: config.encryption.key_file.clone(),
    })
}

fn history_routes(core: &Core, worlds: why::Worlds, certificates: Certificates) -> HistoryRoutes {
    let in_force = core.in_force.clone();
    HistoryRoutes {
        settings: Box::new(move || in_force.status()),
        certificates: Box::new(move || certificates.list()),
        worlds,
        recovery: core.recovery.clone(),
        archiving: core.archiving.clone(),
    }
}

/// Those of a mirror, of a KMS plugin and of service accounts.
fn add_optional_extensions(
    config: &Config,
    core: &Core,
    extensions: &mut Extensions,
    background: &mut Vec<AbortHandle>,
) -> Result<(), RunError> {
    if let Some(mirror) = &config.mirror {
        extensions.routes.extend(mirror.attach(&core.registry));
        extensions.readiness.clear();
    }

    if let Some(endpoint) = &config.encryption.kms_endpoint {
        let client =
            KmsClient::new(endpoint, KmsClient::TIMEOUT).map_err(RunError::Configuration)?;
        let health = KmsHealth::start(client, background);
        extensions.readiness.push(health.readiness());
    }

    let accounts = extensions.security.borrow().service_accounts.clone();
    if let Some(accounts) = accounts {
        core.hub.set_service_accounts(accounts.clone());
        extensions.routes.push(Box::new(DiscoveryRoutes(accounts)));
        extensions.routes.push(Box::new(KeyRoutes));
    }
    Ok(())
}

/// Also starts to apply the manifests directory, which writes through the API.
fn start_api(
    config: &Config,
    core: &Core,
    mut extensions: Extensions,
    background: &mut Vec<AbortHandle>,
) -> Api {
    let manifests = crate::manifests::Metrics::default();
    extensions.collectors.push(Box::new(manifests.clone()));
    let settings = Settings {
        advertise: config.advertise.clone(),
        max_walk: config.max_walk,
    };
    let api = Api::new(core.registry.clone(), settings, extensions);

    if let Some(root) = config.manifests_dir.clone() {
        let task = crate::manifests::run(api.clone(), root, config.data_dir.clone(), manifests);
        background.push(tasks::spawn("manifests", task));
    }
    api
}

/// Returns the task that fails if a recovered cluster has replaced this server's.
fn start_succession(
    config: &Config,
    core: &Core,
    background: &mut Vec<AbortHandle>,
) -> JoinHandle<Result<(), String>> {
    let succession = Succession::new(&core.hub, config, core.in_force.subscribe());
    let admission = tokio::spawn(succession.clone().admit(core.has_run));
    background.push(admission.abort_handle());
    background.push(tasks::spawn("succession", succession.run()));
    admission
}

/// The tasks that run whether or not this server leads.
fn start_maintenance(config: &Config, core: &Core, background: &mut Vec<AbortHandle>) {
    let (replica, registry) = (&core.replica, &core.registry);
    if config.no_controllers {
        replica.controllers().set(Some(Fault {
            kind: FaultKind::Disabled,
            object: None,
        }));
    }

    let moves = moves::run(replica.clone(), core.moved.clone());
    background.push(tokio::spawn(tasks::finite("address-changes", moves)).abort_handle());
    let bootstrap = bootstrap::run(registry.clone(), config.clone(), core.in_force.clone());
    background.push(tasks::spawn("bootstrap", bootstrap));
    background.push(tasks::spawn(
        "majority",
        replica::majority::run(replica.clone()),
    ));
    background.push(control_loop::spawn(replica, ServerEvents::new(registry)));
    background.extend(maintenance::spawn(
        replica,
        maintenance::Settings {
            manual_upgrade: config.manual_upgrade,
            scrub_rate: config.scrub_rate,
            packs_history: config.packs_history,
        },
    ));
    background.push(tasks::spawn(
        "catalog",
        registry.catalogs().clone().follow(),
    ));

    let archiving = archiving::run(
        core.in_force.clone(),
        replica.clone(),
        config.clone(),
        core.archiving.clone(),
        core.recovery.as_ref().map(|it| it.keeper.clone()),
    );
    background.push(tasks::spawn("archive", archiving));
}

/// Also returns whether the data directory has been used before.
async fn start_replica(
    config: &Config,
    settings: &settings::Settings,
    seams: Seams,
    root_ca_pem: &str,
    tamper: Option<Tamper>,
) -> Result<(Replica, bool), RunError> {
    let cluster = authority::digest(root_ca_pem);
    let store = eventstore_disk::StoreConfig {
        max_supported_version: config.max_supported_version,
        max_outcomes: config.max_outcomes,
        ..eventstore_disk::StoreConfig::default()
    };
    begin(&seams.directory, &cluster, &config.peers(), &*seams.entropy)?;
    let known = DiskIdentity::read(&*seams.directory)?;
    let has_run = known.is_some();
    let mut replica = ReplicaConfig {
        name: config.name.clone(),
        raft: config
            .raft(cluster, known, settings)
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
    }
    Ok((replica, has_run))
}

/// A drill, a fork and a mirror accept only some flags.
fn check_mode(
    config: &Config,
    values: &settings::Settings,
    registry: &Registry,
    replica: &Replica,
) -> Result<(), RunError> {
    let is_drill = archive::lineage::read(&replica.view()).is_drill;
    if is_drill && (values.has(&ARCHIVE) || values.virtual_ip().is_some()) {
        let why = "this cluster is a recovery drill: start it without --archive and --virtual-ip";
        return Err(RunError::Configuration(why.to_owned()));
    }
    if values.has(&ARCHIVE) && !registry.may_call_out() {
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
    Ok(())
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
    let key = text_file::read_to_string(path).map_err(|error| unread(error.to_string()))?;
    let authority = Authority::new(ca_pem, &key).map_err(unread)?;
    Ok(Some(authority))
}
