//! How a node is started: what it must be told, what it finds on its disk, and what runs from then on.

use std::collections::BTreeMap;
use std::io;
use std::ops::RangeInclusive;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use openraft::errors::{InitializeError, RaftError};
use openraft::{Config, SnapshotPolicy};
use seams::{DiskError, DiskOptions, Peer, Seams, Worker};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::{Inner, LOG, Node, removal};
use crate::clock::timekeeper::Timekeeper;
use crate::election::cluster_id_mismatch::Doubt;
use crate::election::step_down::Aside;
use crate::election::{TieBreak, stand_at_start};
use crate::log_store::log_retention::Held;
use crate::log_store::{Keep, LogStore, stored};
use crate::membership::callers::Callers;
use crate::membership::identity::{Acquaintances, Identity, NODE_FILE, refused};
use crate::membership::rebuild::how_to_rebuild;
use crate::min_free_space::Floor;
use crate::node::append::Limits;
use crate::node::check_quorum;
use crate::node::publisher::Publisher;
use crate::node::rpc_handler::{Door, Handlers, Incoming, Raft};
use crate::node::slow_disk;
use crate::read_index::ReadIndex;
use crate::state_machine::{self, Applier, Machine};
use crate::status::Status;
use crate::transport::{Links, Wires};
use crate::types::{Address, NodeId, Seeded};

#[cfg(test)]
mod tests;

/// Entries in one message to a follower; bytes bound it too, in the log store.
const REPLICATION_ENTRIES_MAX: u64 = 1_000;
/// The first of the first members forms the cluster; each after it does so this much later, if nobody has by then.
const FORM_DELAY: Duration = Duration::from_secs(2);
/// Of the bytes that are kept behind a snapshot, a clean stop leaves this part: a start reads them all.
const KEPT_STOPPED: u64 = 8;
/// openraft's own wait between tries to reach a server that does not answer.
const BACKOFF: &str = "20ms 50ms 100ms ...500ms";

/// How a node is started.
#[derive(Debug, Clone)]
pub struct NodeConfig {
    pub id: NodeId,
    /// The cluster's id, the same on all its servers and never on another's. A disk that was recovered has it with an end of its
    /// own ([`Node::cluster`]).
    pub cluster: String,
    /// The first members, this server among them, where a cluster is to be formed; all of them may be given the same, at
    /// every start: it counts only on disks that are new. None for a server that is added to a running cluster.
    pub bootstrap: Option<Vec<Peer>>,
    pub timings: Timings,
    /// A snapshot is taken when so many bytes of log have come since the last.
    pub snapshot_log_bytes: u64,
    /// What is kept behind a snapshot, for followers that are a little late: so many entries, and of them the newest of so many bytes.
    pub keep_entries: u64,
    pub keep_bytes: u64,
    /// What a leader keeps besides for one that lags by more, or is away: so many bytes of log behind what that has. One that is further
    /// behind needs a snapshot. The start after a kill reads all that was kept.
    pub keep_away_bytes: u64,
    /// As after [`Node::stand_aside`], from the start: the first election is over before anyone could call that.
    pub aside: bool,
    /// Bytes that are to stay free of its disk: with less, it takes no more of the log, and lags. Whoever starts it may change them later,
    /// as when the disk has grown. Zero for none.
    pub keep_free: Arc<AtomicU64>,
}

impl NodeConfig {
    pub fn new(id: NodeId, cluster: impl Into<String>) -> Self {
        Self {
            id,
            cluster: cluster.into(),
            bootstrap: None,
            timings: Timings::default(),
            snapshot_log_bytes: 64 << 20,
            keep_entries: 5_000,
            keep_bytes: 32 << 20,
            keep_away_bytes: 512 << 20,
            aside: false,
            keep_free: Arc::default(),
        }
    }
}

/// When a leader counts as lost. A follower waits `election_max_ms` (as long as it owes the leader loyalty) and then a
/// random time between `election_min_ms` and `election_max_ms` without a message, before it stands for election.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timings {
    pub heartbeat_ms: u64,
    pub election_min_ms: u64,
    pub election_max_ms: u64,
}

impl Default for Timings {
    /// A leader that is killed is replaced after 0.55 to 0.7 s, and one that is only slow has to miss seven heartbeats.
    fn default() -> Self {
        Self {
            heartbeat_ms: 75,
            election_min_ms: 200,
            election_max_ms: 350,
        }
    }
}

impl Timings {
    /// From the default to where an election still ends within the deadlines of reads and of a hand-over.
    pub const ELECTION_TIMEOUTS_MS: RangeInclusive<u64> = 550..=1_500;

    /// The default ones, all stretched alike, so that a follower bears this long a silence. Round trips may take a third of it.
    pub fn with_election_timeout(timeout_ms: u64) -> Self {
        let usual = Self::default();
        let stretched = |ms| ms * timeout_ms / usual.election_timeout_ms();
        let election_min_ms = stretched(usual.election_min_ms);
        Self {
            heartbeat_ms: stretched(usual.heartbeat_ms),
            election_min_ms,
            election_max_ms: timeout_ms - election_min_ms,
        }
    }

    /// The shortest silence of its leader after which a follower stands for election.
    pub fn election_timeout_ms(&self) -> u64 {
        self.election_max_ms + self.election_min_ms
    }
}

/// Why a node did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("the Raft log: {0}")]
    Disk(#[from] DiskError),
    /// What is on the disk is damaged, or another server's.
    #[error("the Raft log: {0}")]
    Log(#[from] io::Error),
    #[error("the configuration: {0}")]
    Config(String),
    #[error("starting: {0}")]
    Raft(String),
    /// The same, for what was read on the way is not what was written.
    #[error("starting: {0}")]
    Damaged(String),
}

impl StartError {
    /// What is on the disk is not what was written there.
    pub fn is_corrupt(&self) -> bool {
        match self {
            Self::Disk(error) => error.is_corrupt(),
            Self::Log(error) => DiskError::makes_corrupt(error),
            Self::Damaged(_) => true,
            Self::Config(_) | Self::Raft(_) => false,
        }
    }
}

impl Node {
    /// Starts a server's node: reads its log, applies again what is known to be committed, and takes its place.
    pub async fn start(
        config: NodeConfig,
        seams: Seams,
        machine: Box<dyn Machine>,
    ) -> Result<Self, StartError> {
        let (log, identity) = open_log(&config, &seams)?;
        let raft_config = Arc::new(raft_config(&config, &identity.cluster)?);
        let applier = Applier::new(
            machine,
            seams.directory.clone(),
            &*seams.runtime,
            log.clone(),
        )?;
        let machine = applier.shared();
        let wires = wires(&config, &seams, identity, &log, &machine)?;
        let links = Links {
            wires: wires.clone(),
            heartbeat_deadline: Duration::from_millis(config.timings.election_min_ms),
        };
        let seed = seams.entropy.next_u64();
        let starting = Raft::new(config.id, raft_config, links, log.clone(), applier);
        let started = seams.strand.enter(Seeded::scope(seed, starting)).await;
        let raft = started.map_err(|error| {
            let found = log.damages().found() + machine.snapshots().damages().found();
            match found {
                0 => StartError::Raft(error.to_string()),
                _ => StartError::Damaged(error.to_string()),
            }
        })?;
        wires.time.follow(raft.metrics());

        let applied = machine.applied();
        let reads = ReadIndex::new(config.id, raft.clone(), log.clone(), wires.clone(), applied);
        let handlers = Handlers::default();
        let callers = Arc::new(Callers::new(raft.clone()));
        let door = Door::to(Incoming {
            callers: callers.clone(),
            raft: raft.clone(),
            wires: wires.clone(),
            reads: reads.clone(),
            handlers: handlers.clone(),
            files: thread(&seams, "snapshot-receive")?,
        });
        seams.network.serve(door.clone());
        let (publish, status) = watch::channel(Status::of(config.id));
        let inner = Arc::new(Inner {
            id: config.id,
            keep_stopped: Keep {
                entries: config.keep_entries,
                bytes: config.keep_bytes / KEPT_STOPPED,
            },
            raft,
            log,
            machine,
            wires,
            reads,
            handlers,
            callers,
            network: seams.network,
            strand: seams.strand,
            door,
            status,
            appends: Limits::default(),
            tasks: Mutex::default(),
        });
        let tasks = inner.follow(config, publish);
        inner.tasks().extend(tasks);
        Ok(Self { inner })
    }
}

impl Inner {
    /// What goes on for as long as the node runs, and what it does first of all.
    fn follow(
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
            unwritten: self.log.failed(),
            refused: self.wires.refused.subscribe(),
            log: self.log.clone(),
            wires: self.wires.clone(),
            publish: publish.clone(),
            snapshot_log_bytes: config.snapshot_log_bytes,
            keep: Keep {
                entries: config.keep_entries,
                bytes: config.keep_bytes,
            },
            asked: None,
            cut: None,
        };
        let wires = self.wires.clone();
        let may_stand = move || !wires.aside.stands();
        let until = Duration::from_millis(config.timings.election_min_ms);
        let mut tasks = vec![
            tokio::spawn(publisher.run()),
            tokio::spawn(recovery(raft.clone(), publish)),
            tokio::spawn(stand_at_start(id, raft.clone(), may_stand, until)),
            tokio::spawn(removal::notice(id, raft.clone(), self.wires.clone())),
        ];
        let forming = config.bootstrap.map(|first| form(raft.clone(), id, first));
        tasks.extend(forming.map(tokio::spawn));
        tasks.push(tokio::spawn(slow_disk::watch(Arc::downgrade(self))));
        tasks.push(tokio::spawn(check_quorum::watch(Arc::downgrade(self))));
        tasks
    }
}

fn thread(seams: &Seams, name: &str) -> Result<Box<dyn Worker>, StartError> {
    let worker = seams.runtime.worker(name);
    worker.map_err(|error| StartError::Raft(error.to_string()))
}

fn wires(
    config: &NodeConfig,
    seams: &Seams,
    identity: Identity,
    log: &LogStore,
    machine: &Arc<state_machine::Shared>,
) -> Result<Arc<Wires>, StartError> {
    Ok(Arc::new(Wires {
        network: seams.network.clone(),
        entropy: seams.entropy.clone(),
        acquaintances: Acquaintances::new(identity, log.clone())?,
        time: Timekeeper::new(seams.clock.clone(), machine.clone()),
        voting: log.voting().clone(),
        tie_break: TieBreak::default(),
        snapshots: machine.snapshots().clone(),
        files: thread(seams, "snapshot-send")?,
        awaited: Mutex::default(),
        refused: watch::Sender::new(None),
        doubt: Doubt::default(),
        aside: Aside::new(config.aside),
        held: Held::new(config.keep_away_bytes),
        floor: Floor::new(seams.directory.clone(), config.keep_free.clone()),
    }))
}

/// Opens the log of a disk that is this server's, or is new.
fn open_log(config: &NodeConfig, seams: &Seams) -> Result<(LogStore, Identity), StartError> {
    let is_among = |members: &Vec<Peer>| members.iter().any(|peer| peer.id == config.id);
    if !config.bootstrap.as_ref().is_none_or(is_among) {
        let why = "the first members don't include this server";
        return Err(StartError::Config(why.to_owned()));
    }
    let directory = &*seams.directory;
    let identity = Identity::read(directory)?;
    if let Some(identity) = &identity {
        identity.must_be(&config.cluster, config.id)?;
        if !directory.exists(LOG)? {
            return Err(log_is_gone(identity.id));
        }
    }
    let disk = directory.open(LOG, &DiskOptions::with_wal())?;
    let has_begun = stored::has_begun(&*disk)?;
    let log = LogStore::open(disk.clone(), &*seams.runtime)?;
    let identity = match identity {
        // Its files were deleted, or it is on a disk of its own that is not there.
        Some(identity) if !has_begun => return Err(log_is_gone(identity.id)),
        Some(identity) => identity,
        None if log.is_used() => {
            return Err(refused(&format!(
                "there is a log here, and the file '{NODE_FILE}', which says whose it is, is gone: {}",
                how_to_rebuild("NAME")
            ))
            .into());
        }
        None => {
            stored::begin(&*disk)?;
            Identity::settle(directory, &*seams.entropy, &config.cluster, config.id)?
        }
    };
    Ok((log, identity))
}

/// It may have voted and acknowledged entries, and knows nothing of it. Its state can't tell: that reaches the disk later than the log.
fn log_is_gone(id: NodeId) -> StartError {
    let how = how_to_rebuild(id);
    refused(&format!(
        "this server has been here before, but its log is gone: {how}"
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
        // By bytes, which openraft can't count; see Publisher.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        backoff: BACKOFF.to_owned(),
        enable_elect: !config.aside,
        enable_pre_vote: Some(true),
        // A leader that comes back is elected anew: what it had committed last may not be on its disk.
        enable_leader_restore: Some(false),
        ..Config::default()
    };
    raft.validate()
        .map_err(|error| StartError::Config(error.to_string()))
}

/// Forms the cluster, on a disk that is new. Any first member may, for all are given the same; but if all did at once they
/// would all stand for election at once.
async fn form(raft: Raft, id: NodeId, members: Vec<Peer>) {
    let rank = members.iter().filter(|peer| peer.id < id).count() as u32;
    tokio::time::sleep(FORM_DELAY * rank).await;
    let nodes: BTreeMap<NodeId, Address> = members
        .iter()
        .map(|peer| (peer.id, Address::from(peer)))
        .collect();
    match raft.initialize(nodes).await {
        // Another has, or it was long ago.
        Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => {}
        Err(error) => tracing::error!(%error, "the cluster can't be formed"),
    }
}

async fn recovery(raft: Raft, publish: watch::Sender<Status>) {
    if raft.wait_for_recovery(None).await.is_ok() {
        publish.send_modify(|status| status.recovered = true);
    }
}
