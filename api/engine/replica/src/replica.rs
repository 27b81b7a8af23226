//! `Replica` joins Raft and the event store. The API, the agents' hub, the controller loop and the simulation all propose and read through it.

use crate::config::DiskReserve;
use crate::controllers::Health;
use crate::disk_space::DiskMonitor;
use crate::fence::Fence;
use crate::forward::Forward;
use crate::level_floor::OlderMember;
use crate::majority::{MajorityLost, NEXT_STEP, NO_MAJORITY};
use crate::notices::Notices;
use crate::pins::Pins;
use crate::progress::Tracker;
use crate::queue::{Queue, QueueLimits};
use crate::rebuild_status::Rebuild;
use crate::report::Reports;
use crate::retention_state::RetentionState;
use crate::scrub::Scrub;
use crate::stats::{CompactionStats, HashCheckStats, ProposalStats};
use crate::{IdGenerator, Request, TooLarge, Unavailable, audit_id, machine};

use eventstore::{Actor, Cause, Entry, Position, View};
use eventstore_disk::Store;
use futures::future::BoxFuture;
use raft::Node;
use seams::Seams;
use std::ops::Deref;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};
use uuid::Uuid;

/// How long a read waits for a revision that this server has not applied yet (Kubernetes: 3 s).
const REVISION_WAIT: Duration = Duration::from_secs(3);

/// One server without sockets. Cheap to clone.
// `dyn` keeps the compiler from proving that each field is `Send`, for every future that holds this.
#[derive(Clone)]
pub struct Replica(pub(crate) Arc<dyn Deref<Target = Inner> + Send + Sync>);

/// Does not keep a stopped server's state alive.
pub(crate) struct WeakReplica(Weak<dyn Deref<Target = Inner> + Send + Sync>);

impl WeakReplica {
    pub(crate) fn upgrade(&self) -> Option<Replica> {
        self.0.upgrade().map(Replica)
    }
}

pub(crate) struct Inner {
    name: String,
    pub(crate) started: Instant,
    store: Store,
    node: Node,
    pub seams: Seams,
    queue: Queue,
    forward: Forward,
    ids: IdGenerator,
    max_supported_version: u32,
    /// Whether this server has `--manual-upgrade`. True until its maintenance starts, so that it never allows a raise by mistake.
    pub(crate) manual_upgrade: AtomicBool,
    /// Set if this server must exit, because it cannot raise the level to the floor.
    pub(crate) older_member: watch::Sender<Option<OlderMember>>,
    snapshots_installed: Arc<AtomicU64>,
    outcomes: ProposalStats,
    pub fence: Fence,
    comparisons: HashCheckStats,
    pruning: CompactionStats,
    disk_monitor: DiskMonitor,
    pins: Pins,
    notices: Notices,
    promotion_hold: Arc<crate::promotion::Hold>,
    reports: Arc<Reports>,
    retention: RetentionState,
    pub(crate) majority_lost: MajorityLost,
    pub(crate) staleness: watch::Sender<Option<crate::Staleness>>,
    pub(crate) progress: Tracker,
    pub(crate) scrub: Scrub,
    pub(crate) rebuild: Rebuild,
    /// Unix time. `i64::MAX` without a certificate, as in the simulation.
    pub(crate) certificate_expiry_s: AtomicI64,
}

/// The settings for [`Replica::start`].
pub struct ReplicaConfig {
    pub name: String,
    pub raft: raft::NodeConfig,
    pub store: eventstore_disk::StoreConfig,
    pub queue: QueueLimits,
    pub disk_reserve: DiskReserve,
    /// Set only by the simulation.
    pub tamper: Option<Tamper>,
}

/// Alters an entry before this server applies it, so that the simulation can show that a faulty apply is detected.
pub type Tamper = Arc<dyn Fn(Position, &mut Entry) + Send + Sync>;

impl Replica {
    /// Opens the store, and starts Raft and the proposal queue. Must be called within a tokio runtime.
    pub fn start(
        config: ReplicaConfig,
        seams: Seams,
    ) -> BoxFuture<'static, Result<Self, StartError>> {
        Box::pin(Self::start_unboxed(config, seams))
    }

    async fn start_unboxed(mut config: ReplicaConfig, seams: Seams) -> Result<Self, StartError> {
        let fence = Fence::read(&*seams.directory).map_err(eventstore_disk::StoreError::from)?;
        config.raft.stepped_down = fence.why().is_some();
        let database = machine::current_database(&*seams.directory)?;
        let max_supported_version = config.store.max_supported_version;
        let rebuild = Rebuild::new(config.store.clone());
        let store = Store::open(seams.directory.clone(), &database, config.store)?;
        machine::remove_replaced(&*seams.directory, &database);
        let directory = seams.directory.clone();
        let reports = Reports::new(store.clone(), fence.clone());
        let machine = machine::StoreMachine::new(store.clone(), directory, database, config.tamper);
        let machine = machine.reporting(reports.clone());
        let snapshots_installed = machine.installed();
        let machine = Box::new(machine);
        let disk_monitor =
            DiskMonitor::new(&config.name, config.disk_reserve, seams.directory.clone());
        config.raft.keep_free = disk_monitor.floor();
        let node = Node::start(config.raft, seams.clone(), machine).await;
        // Raft's startup replays the log into the store, so its failure may be due to corrupt state.
        let node = node.map_err(|error| match store.damages().first() {
            Some(damage) => StartError::Damaged { damage, error },
            None => error.into(),
        })?;
        let scrub = Scrub::load(&*seams.directory, &store);
        node.avoid_leadership(store.damages().count() > 0);
        let queue = Queue::start(
            node.clone(),
            config.queue,
            fence.clone(),
            disk_monitor.clone(),
        );
        let forward = Forward::new(node.clone(), config.queue, seams.entropy.next_u64());
        let ids = IdGenerator::new(seams.entropy.clone());
        let replica = Self(Arc::new(Box::new(Inner {
            name: config.name,
            started: Instant::now(),
            store,
            node,
            seams,
            queue,
            forward,
            ids,
            max_supported_version,
            manual_upgrade: AtomicBool::new(true),
            older_member: watch::Sender::new(None),
            snapshots_installed,
            outcomes: ProposalStats::default(),
            fence,
            comparisons: HashCheckStats::default(),
            pruning: CompactionStats::default(),
            disk_monitor,
            pins: Pins::default(),
            notices: Notices::default(),
            promotion_hold: Arc::default(),
            reports,
            retention: RetentionState::default(),
            majority_lost: MajorityLost::default(),
            staleness: watch::Sender::new(None),
            progress: Tracker::default(),
            scrub,
            rebuild,
            certificate_expiry_s: AtomicI64::new(i64::MAX),
        })));

        let weak = WeakReplica(Arc::downgrade(&replica.0));
        replica.reports().replica.get_or_init(|| weak);
        Ok(replica)
    }

    pub fn name(&self) -> &str {
        &self.0.name
    }

    /// The highest level of the log that this server reads.
    pub fn max_supported_version(&self) -> u32 {
        self.0.max_supported_version
    }

    /// How often this server's state was replaced by a snapshot that it received, since its start.
    pub fn snapshots_installed(&self) -> u64 {
        self.0.snapshots_installed.load(Ordering::Relaxed)
    }

    /// The number of events that this server has pruned since it started.
    pub fn pruned_events(&self) -> u64 {
        self.0.pruning.read().events
    }

    /// The event store, for watches and reads of history.
    pub fn store(&self) -> &Store {
        &self.0.store
    }

    pub fn node(&self) -> &Node {
        &self.0.node
    }

    pub fn seams(&self) -> &Seams {
        &self.0.seams
    }

    pub fn queue(&self) -> &Queue {
        &self.0.queue
    }

    pub(crate) fn forward(&self) -> &Forward {
        &self.0.forward
    }

    /// Counts of this server's proposals, by result.
    pub fn outcomes(&self) -> &ProposalStats {
        &self.0.outcomes
    }

    /// The results of comparing digests with the other servers.
    pub fn comparisons(&self) -> &HashCheckStats {
        &self.0.comparisons
    }

    /// The progress and failures of pruning on this server.
    pub fn pruning(&self) -> &CompactionStats {
        &self.0.pruning
    }

    pub fn disk_monitor(&self) -> &DiskMonitor {
        &self.0.disk_monitor
    }

    /// The revisions that backups have pinned on this server while it led.
    pub fn pins(&self) -> &Pins {
        &self.0.pins
    }

    pub fn notices(&self) -> &Notices {
        &self.0.notices
    }

    pub fn promotion_hold(&self) -> &Arc<crate::promotion::Hold> {
        &self.0.promotion_hold
    }

    pub fn controllers(&self) -> &Arc<Health> {
        &self.0.reports.controllers
    }

    pub(crate) fn reports(&self) -> &Reports {
        &self.0.reports
    }

    pub fn retention(&self) -> &RetentionState {
        &self.0.retention
    }

    /// The source of ids, salts and the suffixes of generated names.
    pub fn ids(&self) -> &IdGenerator {
        &self.0.ids
    }

    /// This server's applied state, which may lag behind the leader's.
    pub fn view(&self) -> View {
        self.0.store.view()
    }

    /// The view for a read with `resourceVersion=0`. Just after a restart, the state may be older than what this server served
    /// before. So this waits for recovery, but only briefly, because recovery needs a leader to report the commit index.
    pub async fn local(&self, deadline: Instant) -> View {
        let until = deadline.min(self.0.started + REVISION_WAIT);
        let _ = timeout_at(until, self.0.node.recovered()).await;
        self.0.store.view()
    }

    /// A view that holds everything acknowledged anywhere before this call (read index; one round serves all who wait, and this
    /// server has applied up to it).
    pub fn linearizable(&self, deadline: Instant) -> BoxFuture<'_, Result<View, Unavailable>> {
        Box::pin(async move {
            if let Some(why) = self.refusal() {
                return Err(Unavailable(why.to_string()));
            }
            if !self.wait_for_majority(deadline).await {
                return Err(Unavailable(format!("{NO_MAJORITY}; {NEXT_STEP}")));
            }
            let confirmed = async {
                self.0
                    .node
                    .read_index()
                    .await
                    .map_err(|error| match error {
                        raft::ReadError::NoLeader(_) => {
                            Unavailable(format!("{error}; {NEXT_STEP}"))
                        }
                        error => Unavailable(error.to_string()),
                    })?;
                Ok(self.0.store.view())
            };
            timeout_at(deadline, confirmed).await.unwrap_or_else(|_| {
                Err(Unavailable(
                    "timed out confirming the read with a majority of the servers; try again"
                        .to_owned(),
                ))
            })
        })
    }

    /// A view that holds `revision`: waits 3 s for it, or until the deadline.
    pub async fn not_older_than(&self, revision: u64, deadline: Instant) -> Result<View, TooLarge> {
        let deadline = deadline.min(Instant::now() + REVISION_WAIT);
        match timeout_at(deadline, self.0.store.wait_revision(revision)).await {
            Ok(Ok(view)) => Ok(view),
            // Too many waiters is reported like a timeout.
            Ok(Err(_)) | Err(_) => Err(TooLarge {
                asked: revision,
                current: self.0.store.view().revision,
            }),
        }
    }

    /// Starts a request with a new id, at the current applied index.
    pub fn request(&self, actor: Actor, cause: Cause) -> Request {
        let id = self.0.ids.uuid_at(self.0.node.clock_estimate_ms());
        self.open(id, actor, cause)
    }

    /// Starts a client's request. `name` is the audit id that the client chose, or empty.
    pub fn request_with_audit_id(&self, name: &str, actor: Actor) -> Request {
        match name {
            "" => self.request(actor, Cause::default()),
            name => self.open(
                audit_id::proposal_uuid(name, &self.0.ids),
                actor,
                Cause::default(),
            ),
        }
    }

    fn open(&self, audit_id: Uuid, actor: Actor, cause: Cause) -> Request {
        Request {
            audit_id,
            actor,
            cause,
            attempt: 0,
            is_new: true,
            first_sent: self.0.store.position().index,
        }
    }

    /// Stops gracefully: transfers leadership, flushes the state and writes the shutdown snapshot.
    pub async fn stop(&self) -> std::io::Result<()> {
        self.mark_damage();
        self.0.node.stop().await?;
        if let Err(error) = seams::blocking(|| self.0.store.write_shutdown_snapshot()) {
            tracing::warn!(%error, "failed to write the shutdown snapshot; the next start will be slower");
        }
        Ok(())
    }

    /// Resolves when this server can't go on, with the reason: its disk failed, it could not apply an entry, or a member is too old.
    pub async fn failed(&self) -> String {
        let mut status = self.0.node.watch();
        let mut older_member = self.0.older_member.subscribe();
        tokio::select! {
            biased;
            Ok(older) = older_member.wait_for(Option::is_some) => {
                older.as_ref().map(ToString::to_string).unwrap_or_default()
            }
            status = status.wait_for(|status| status.failed.is_some()) => match status {
                Ok(status) => status.failed.clone().unwrap_or_default(),
                Err(_) => "Raft has stopped".to_owned(),
            },
        }
    }
}

#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error(transparent)]
    Store(#[from] eventstore_disk::StoreError),
    #[error(transparent)]
    Raft(#[from] raft::StartError),
    #[error("{error}; {damage}")]
    Damaged {
        damage: String,
        error: raft::StartError,
    },
}
