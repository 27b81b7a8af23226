//! The agents' sessions: assignments go down, reports come up, streams ride along.
//!
//! Opening a session is an event whose revision is the epoch; a higher one fences a lower. Heartbeats are the session and no events:
//! `session_liveness` tells the leader which sessions live. `route` follows the fold and sends each node what is its own; `report` makes
//! proposals of what agents say; `streams` carries logs and tunnels. The gRPC shell is `service`; the simulation calls `Hub::serve` without it.

mod access;
mod cluster_watch;
mod handover;
mod identity;
mod kubelets;
mod opening;
mod outbound;
mod own_node;
mod pods;
mod report;
mod resource_claims;
mod route;
mod service;
mod session;
mod session_liveness;
mod snapshot_slots;
mod static_pod;
mod storage;
mod streams;
mod tags;
mod tokens;
mod trust_bundles;
mod unreadable_secrets;
mod usage;
mod volumes;
mod write_slots;

pub use agent_protocol::proto::AddressRanges;
pub use identity::AgentIdentity;
pub use kubelets::Kubelets;
pub use outbound::outbound;
pub use session::SessionEnd;
pub use static_pod::validate_static_pod;

pub use session_liveness::METHOD_SESSION_LIVENESS;
pub use streams::METHOD_LOGS;
pub use streams::tunnel::METHOD_TUNNEL;
pub use usage::METHOD_USAGE;

use agent_protocol::proto::ServerMessage;
use agent_protocol::stream_pools::StreamPools;
use apiserver::registry::Registry;
use apiserver::service_accounts::ServiceAccounts;
use replica::Replica;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::task::AbortHandle;
use tokio::time::Instant;

/// All sessions of this server. Cheap to clone.
#[derive(Clone)]
pub struct Hub(Arc<Inner>);

/// The way to a hub as long as somebody else holds it.
pub struct WeakHub(Weak<Inner>);

impl WeakHub {
    pub fn upgrade(&self) -> Option<Hub> {
        self.0.upgrade().map(Hub)
    }
}

struct Inner {
    registry: Registry,
    service_accounts: OnceLock<Arc<ServiceAccounts>>,
    reviewer: OnceLock<access::Reviewer>,
    /// The simulation has none.
    kubelets: watch::Sender<Option<Arc<Kubelets>>>,
    grace_ms: AtomicU64,
    ranges: AddressRanges,
    usage_period_ms: AtomicU32,
    sessions: Mutex<BTreeMap<String, Session>>,
    router: mpsc::Sender<route::Follow>,
    liveness: Mutex<session_liveness::Liveness>,
    /// Those that have ended are removed with each report to the leader.
    pending_hellos: Mutex<Vec<Weak<opening::PendingHello>>>,
    next_stream: AtomicU64,
    has_old_agent: AtomicBool,
    /// A permit for each tunnel of this server's own clients.
    stream_pools: StreamPools,
    write_slots: write_slots::WriteSlots,
    snapshot_slots: snapshot_slots::SnapshotSlots,
    tasks: Mutex<Vec<AbortHandle>>,
}

/// One session that this server holds.
struct Session {
    epoch: u64,
    sender: mpsc::Sender<ServerMessage>,
    heard: Instant,
    streams: BTreeMap<u64, streams::Open>,
    usage: Option<usage::Report>,
    /// Set to true to end the session: superseded, or this server is stale or hears no leader.
    end: watch::Sender<bool>,
}

impl Hub {
    /// `grace`: how long a session may go unreported before it is lost.
    pub fn start(registry: Registry, grace: Duration, ranges: AddressRanges) -> Self {
        let replica = registry.replica().clone();
        let secrets = (registry.secrets().clone(), registry.access_log().clone());
        let (router, follows) = mpsc::channel(route::FOLLOWS_MAX);
        let hub = Self(Arc::new(Inner {
            registry,
            service_accounts: OnceLock::new(),
            reviewer: OnceLock::new(),
            kubelets: watch::Sender::new(None),
            grace_ms: AtomicU64::new(grace.as_millis() as u64),
            ranges,
            usage_period_ms: AtomicU32::new(usage::DEFAULT_PERIOD_MS),
            sessions: Mutex::default(),
            router,
            liveness: Mutex::default(),
            pending_hellos: Mutex::default(),
            next_stream: AtomicU64::new(1),
            has_old_agent: AtomicBool::new(false),
            stream_pools: StreamPools::of_server(),
            write_slots: Default::default(),
            snapshot_slots: Default::default(),
            tasks: Mutex::default(),
        }));
        let tasks = vec![
            tokio::spawn(tasks::finite(
                "pod-router",
                route::run(replica, secrets, follows),
            ))
            .abort_handle(),
            tasks::spawn("session-liveness", session_liveness::run(hub.clone())),
            apiserver::control_loop::spawn(hub.replica(), handover::Upkeep(hub.clone())),
        ];
        *hub.0.tasks.lock().unwrap_or_else(PoisonError::into_inner) = tasks;
        hub
    }

    /// Drops its tasks where they stand.
    pub fn abort(&self) {
        self.0
            .tasks
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .drain(..)
            .for_each(|task| task.abort());
    }

    /// Only the first call has an effect.
    pub fn set_service_accounts(&self, accounts: Arc<ServiceAccounts>) {
        self.0.service_accounts.get_or_init(|| accounts);
    }

    /// None: no kubelet is called.
    pub fn set_kubelets(&self, kubelets: Option<Kubelets>) {
        self.0.kubelets.send_replace(kubelets.map(Arc::new));
    }

    fn kubelets(&self) -> Option<Arc<Kubelets>> {
        self.0.kubelets.borrow().clone()
    }

    pub fn set_grace(&self, grace: Duration) {
        self.0
            .grace_ms
            .store(grace.as_millis() as u64, Ordering::Relaxed);
    }

    fn grace(&self) -> Duration {
        Duration::from_millis(self.0.grace_ms.load(Ordering::Relaxed))
    }

    /// None for a node that has an agent.
    fn kubelet(&self, node: &str) -> Option<kubelets::Kubelet> {
        self.kubelets()?.find(&self.replica().view(), node)
    }

    pub fn downgrade(&self) -> WeakHub {
        WeakHub(Arc::downgrade(&self.0))
    }

    pub fn replica(&self) -> &Replica {
        self.0.registry.replica()
    }

    pub fn registry(&self) -> &Registry {
        &self.0.registry
    }

    fn sessions(&self) -> MutexGuard<'_, BTreeMap<String, Session>> {
        // A panic while it was held left a map of handles: as good as before.
        self.0
            .sessions
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    fn stream_id(&self) -> u64 {
        self.0.next_stream.fetch_add(1, Ordering::Relaxed)
    }

    /// How many sessions this server holds.
    pub fn len(&self) -> usize {
        self.sessions().len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}
