//! Starts a node: checks the data directory's identity, opens the log, starts openraft and spawns the background tasks.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::BoxFuture;
use openraft::errors::{InitializeError, RaftError};
use openraft::{Config, SnapshotPolicy};
use seams::{DiskError, DiskOptions, Peer, Seams, Worker};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::append::Limits;
use super::config::{NodeConfig, Timings};
use super::donor::Donor;
use super::handler_slot::HandlerSlot;
use super::peers::Rounds;
use super::publisher::Publisher;
use super::rpc_handler::{Handlers, RpcHandler};
use super::{Inner, Node, check_quorum, removal, slow_disk};
use crate::clock::Timekeeper;
use crate::election::{ClusterIdMismatch, RollbackGuard, StepDown, TieBreak, campaign_at_start};
use crate::log_store::{LOG, LogRetention, LogSize, LogStore, stored};
use crate::membership::{
    CallerAuthorizer, Identity, KnownPeers, NODE_FILE, how_to_rebuild, invalid_data,
};
use crate::min_free_space::MinFreeSpace;
use crate::read_index::ReadIndex;
use crate::state_machine::{Applier, Machine, MachineHandle, Raft, Reporter};
use crate::status::Status;
use crate::term::TermSource;
use crate::transport::{ClientFactory, PeerTable, Redirecting, TransportShared};
use crate::types::{Address, NodeId, Seeded};

/// The most entries in one AppendEntries request. The log store also limits their bytes.
const REPLICATION_ENTRIES_MAX: u64 = 1_000;
/// The initial member with the lowest id bootstraps the cluster. Each next one tries this much later, in case none has yet.
const BOOTSTRAP_STAGGER: Duration = Duration::from_secs(2);
/// A clean stop keeps `keep_bytes` divided by this, because a start reads the whole log.
const KEEP_ON_STOP_DIVISOR: u64 = 8;
/// openraft's backoff between attempts to reach an unresponsive server.
const BACKOFF: &str = "20ms 50ms 100ms ...500ms";

/// Why a node did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("failed to open the Raft log: {0}")]
    Disk(#[from] DiskError),
    /// The data directory is corrupt, or belongs to another server.
    #[error("failed to open the Raft log: {0}")]
    Log(#[from] io::Error),
    #[error("invalid Raft configuration: {0}")]
    Config(String),
    #[error("failed to start Raft: {0}")]
    Raft(String),
    /// Raft failed to start because it read corrupt data.
    #[error("failed to start Raft: {0}")]
    Damaged(String),
}

impl StartError {
    /// Whether the cause is corrupt data on disk.
    pub fn is_corrupt(&self) -> bool {
        match self {
            Self::Disk(error) => error.is_corrupt(),
            Self::Log(error) => DiskError::wraps_corruption(error),
            Self::Damaged(_) => true,
            Self::Config(_) | Self::Raft(_) => false,
        }
    }
}

impl Node {
    /// Starts a node: reads its log, reapplies the entries known to be committed, and begins to take part in the cluster.
    pub fn start(
        config: NodeConfig,
        seams: Seams,
        machine: Box<dyn Machine>,
    ) -> BoxFuture<'static, Result<Self, StartError>> {
        Box::pin(Self::start_unboxed(config, seams, machine))
    }

    async fn start_unboxed(
        mut config: NodeConfig,
        seams: Seams,
        machine: Box<dyn Machine>,
    ) -> Result<Self, StartError> {
        if let Ok(disk) = seams.directory.capacity() {
            config.fit_to_disk(disk.total);
        }
        let (log, identity) = open_log(&config, &seams)?;
        let raft_config = Arc::new(raft_config(&config, &identity.cluster)?);
        log.set_terms_kept(config.keep_terms);
        let terms = TermSource {
            is_allowed: machine.allows_term_ids(),
            entropy: seams.entropy.clone(),
        };
        let reporter = machine.reporter();
        let applier = Applier::new(
            machine,
            seams.directory.clone(),
            &*seams.runtime,
            log.clone(),
        )?;
        let machine = applier.shared();
        let transport = transport(&config, &seams, identity, &log, &machine, reporter)?;
        transport.step_down.set_held(config.holds_elections);
        let clients = ClientFactory {
            transport: transport.clone(),
            heartbeat_deadline: Duration::from_millis(config.timings.election_min_ms),
        };
        let seed = seams.entropy.next_u64();
        let starting = Raft::new(config.id, raft_config, clients, log.clone(), applier);
        let started = terms.scope(Seeded::scope(seed, starting)).await;
        let raft = started.map_err(|error| {
            let found = log.damages().count() + machine.snapshots().damages().count();
            match found {
                0 => StartError::Raft(error.to_string()),
                _ => StartError::Damaged(error.to_string()),
            }
        })?;
        transport.time.set_metrics(raft.metrics());

        let applied = machine.applied();
        log.raise_committed(*applied.borrow());
        let reads = ReadIndex::new(
            config.id,
            raft.clone(),
            log.clone(),
            transport.clone(),
            applied,
        );
        let handlers = Handlers::default();
        let callers = Arc::new(CallerAuthorizer::new(raft.clone()));
        let rounds = Rounds::new(raft.clone(), transport.clone());
        let handler_slot = HandlerSlot::new(RpcHandler {
            rounds: rounds.clone(),
            callers: callers.clone(),
            log: log.clone(),
            raft: raft.clone(),
            transport: transport.clone(),
            reads: reads.clone(),
            handlers: handlers.clone(),
            files: thread(&seams, "snapshot-receive")?,
            donor: Donor::new(machine.clone(), transport.clone()),
        });
        seams.network.serve(handler_slot.clone());
        let (publish, status) = watch::channel(Status::new(config.id));
        let inner = Arc::new(Inner {
            id: config.id,
            keep_on_stop: LogSize {
                entries: config.keep_entries,
                bytes: config.keep_bytes / KEEP_ON_STOP_DIVISOR,
            },
            network: transport.network.clone(),
            elections_allowed: Arc::default(),
            raft,
            log,
            machine,
            transport,
            reads,
            rounds: rounds.clone(),
            handlers,
            callers,
            handler_slot,
            status,
            appends: Limits::default(),
            tasks: Mutex::default(),
        });
        let mut tasks = inner.spawn_tasks(config, publish);
        tasks.push(tokio::spawn(tasks::finite("raft-exchange", rounds.run())));
        inner.tasks().extend(tasks);
        Ok(Self { inner })
    }
}

impl Inner {
    /// Spawns the node's start-up and background tasks.
    fn spawn_tasks(
        self: &Arc<Self>,
        config: NodeConfig,
        publish: watch::Sender<Status>,
    ) -> Vec<JoinHandle<()>> {
        let (id, raft) = (self.id, &self.raft);
        let publisher = Publisher {
            raft: raft.clone(),
            membership: None,
            metrics: raft.metrics(),
            failed: self.machine.failed(),
            log_failed: self.log.failed(),
            refused: self.transport.refused.subscribe(),
            log: self.log.clone(),
            transport: self.transport.clone(),
            publish: publish.clone(),
            snapshot_log_bytes: config.snapshot_log_bytes,
            keep: LogSize {
                entries: config.keep_entries,
                bytes: config.keep_bytes,
            },
            snapshot_request: None,
            purge_request: None,
        };
        let transport = self.transport.clone();
        // After the first election, such a campaign could win against the target of a leadership transfer.
        let may_campaign =
            move || !transport.step_down.is_active() && !transport.id_mismatch.has_seen_leader();
        let until = Duration::from_millis(config.timings.election_min_ms);
        let campaign = campaign_at_start(id, raft.clone(), may_campaign, until);
        let (transport, allowed) = (self.transport.clone(), self.elections_allowed.clone());
        let first_election = async move {
            if transport.step_down.is_held() {
                allowed.notified().await;
            }
            if transport.rollback.peers_asked().await.is_ok() {
                campaign.await;
            }
        };
        let mut tasks = vec![
            tokio::spawn(tasks::finite("raft-status", publisher.run())),
            tokio::spawn(tasks::finite(
                "raft-recovery",
                recovery(raft.clone(), publish),
            )),
            tokio::spawn(tasks::finite("raft-first-election", first_election)),
            tokio::spawn(tasks::finite(
                "raft-removal",
                removal::watch(id, raft.clone(), self.transport.clone()),
            )),
        ];
        let bootstrapping = config
            .bootstrap
            .map(|members| bootstrap(raft.clone(), id, members));
        tasks.extend(bootstrapping.map(|task| tokio::spawn(tasks::finite("raft-bootstrap", task))));
        tasks.push(tokio::spawn(tasks::finite(
            "raft-slow-disk",
            slow_disk::watch(Arc::downgrade(self), self.status.clone()),
        )));
        tasks.push(tokio::spawn(tasks::finite(
            "raft-check-quorum",
            check_quorum::watch(Arc::downgrade(self)),
        )));
        tasks
    }
}

fn thread(seams: &Seams, name: &str) -> Result<Box<dyn Worker>, StartError> {
    let worker = seams.runtime.worker(name);
    worker.map_err(|error| StartError::Raft(error.to_string()))
}

fn transport(
    config: &NodeConfig,
    seams: &Seams,
    identity: Identity,
    log: &LogStore,
    machine: &Arc<MachineHandle>,
    reporter: Option<Arc<dyn Reporter>>,
) -> Result<Arc<TransportShared>, StartError> {
    Ok(Arc::new(TransportShared {
        network: Redirecting::new(seams.network.clone()),
        log: log.clone(),
        peers: PeerTable::default(),
        is_initial_member: config.bootstrap.is_some(),
        reporter,
        rollback: RollbackGuard::new(
            config.id,
            config.holds_elections,
            log.clone(),
            machine.applied(),
        ),
        is_drill: Default::default(),
        entropy: seams.entropy.clone(),
        known_peers: KnownPeers::new(identity, log.clone())?,
        time: Timekeeper::new(seams.clock.clone(), machine.clone()),
        vote_grace: log.vote_grace().clone(),
        tie_break: TieBreak::default(),
        snapshots: machine.snapshots().clone(),
        files: thread(seams, "snapshot-send")?,
        refused: watch::Sender::new(None),
        id_mismatch: ClusterIdMismatch::default(),
        step_down: StepDown::new(config.stepped_down),
        retention: LogRetention::new(config.keep_lagging_bytes),
        min_free_space: MinFreeSpace::new(seams.directory.clone(), config.keep_free.clone()),
    }))
}

/// Opens the log, if the data directory is new or belongs to this server.
fn open_log(config: &NodeConfig, seams: &Seams) -> Result<(LogStore, Identity), StartError> {
    let includes_self = |members: &Vec<Peer>| members.iter().any(|peer| peer.id == config.id);
    if !config.bootstrap.as_ref().is_none_or(includes_self) {
        let why = "the initial members do not include this server";
        return Err(StartError::Config(why.to_owned()));
    }
    let directory = &*seams.directory;
    let identity = Identity::read(directory)?;
    if let Some(identity) = &identity {
        identity.check_matches(&config.cluster, config.id)?;
        if !directory.exists(LOG)? {
            return Err(missing_log_error(identity.id));
        }
    }
    let disk = directory.open(LOG, &DiskOptions::with_wal())?;
    let is_initialized = stored::is_initialized(&*disk)?;
    let log = LogStore::open(disk.clone(), &*seams.runtime)?;
    let identity = match identity {
        // The log's files were deleted, or its volume is not mounted.
        Some(identity) if !is_initialized => return Err(missing_log_error(identity.id)),
        Some(identity) => identity,
        None if log.is_used() => {
            return Err(invalid_data(&format!(
                "the data directory has a Raft log, but its identity file '{NODE_FILE}' is missing: {}",
                how_to_rebuild("NAME")
            ))
            .into());
        }
        None => {
            stored::initialize(&*disk)?;
            Identity::create(directory, &*seams.entropy, &config.cluster, config.id)?
        }
    };
    Ok((log, identity))
}

/// Without its log the server may have forgotten votes and acknowledged entries. The state machine cannot rule that out, because it is
/// flushed later than the log.
fn missing_log_error(id: NodeId) -> StartError {
    let how = how_to_rebuild(id);
    invalid_data(&format!(
        "this server has used the data directory before, but its Raft log is missing: {how}"
    ))
    .into()
}

fn raft_config(config: &NodeConfig, cluster: &str) -> Result<Config, StartError> {
    let Timings {
        heartbeat_ms,
        election_min_ms,
        election_max_ms,
    } = config.timings;
    let raft = Config {
        cluster_name: cluster.to_owned(),
        heartbeat_interval: heartbeat_ms,
        election_timeout_min: election_min_ms,
        election_timeout_max: election_max_ms,
        max_payload_entries: REPLICATION_ENTRIES_MAX,
        // `Publisher` triggers snapshots and purges by bytes, which openraft cannot count.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        backoff: Some(BACKOFF.to_owned()),
        enable_elect: !config.stepped_down && !config.holds_elections,
        // A follower that was rolled back gets its entries again.
        allow_log_reversion: Some(true),
        enable_pre_vote: Some(true),
        // Otherwise a restarted leader campaigns at once, without a pre-vote and even if it must not lead.
        enable_leader_restore: Some(false),
        ..Config::default()
    };
    raft.validate()
        .map_err(|error| StartError::Config(error.to_string()))
}

/// Bootstraps the cluster if the log is new. Any initial member can, because all have the same list. They are staggered so that they do not
/// all campaign at once.
async fn bootstrap(raft: Raft, id: NodeId, members: Vec<Peer>) {
    let rank = members.iter().filter(|peer| peer.id < id).count() as u32;
    tokio::time::sleep(BOOTSTRAP_STAGGER * rank).await;
    let nodes: BTreeMap<NodeId, Address> = members
        .iter()
        .map(|peer| (peer.id, Address::from(peer)))
        .collect();
    match raft.initialize(nodes).await {
        // `NotAllowed` means that the cluster is already initialised.
        Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => {}
        Err(error) => tracing::error!(%error, "failed to bootstrap the cluster"),
    }
}

async fn recovery(raft: Raft, publish: watch::Sender<Status>) {
    if raft.wait_for_recovery(None).await.is_ok() {
        publish.send_modify(|status| status.recovered = true);
    }
}
