//! The controller loop: fold new events ▸ decide the queued keys ▸ admit ▸ propose ▸ wait until applied ▸ repeat.
//!
//! Every server folds the world, so a new leader only has to start deciding. It does so once an entry of its term is applied and the
//! log holds its configuration. The loop decides nothing itself: `reconcilers` does, and `term` carries the decisions to the log.

mod adapter_metrics;
pub(crate) mod admission;
mod broken;
mod deaths;
pub(crate) mod decision;
mod fence;
mod metrics;
mod propose;
mod readings;
mod supervisor;
mod term;
mod thread;

pub use broken::BrokenDecisions;
pub use deaths::DeathRecorder;
pub use metrics::LoopMetrics;

use apiserver::Api;
use eventstore::Event;
use eventstore_disk::Events;
use nodes::Hub;
use propose::Proposer;
use reconcilers::{Config, Reconcilers, ServedKind, World};
use security::authority::Trust;
use settings::Settings;
use settings::table::{NO_LOAD_BALANCER, NODE_GRACE};
use std::sync::Arc;
use std::time::Duration;
use term::{Shared, Term};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

/// Events folded at once.
const EVENTS_MAX: usize = 1_024;
/// The shortest interval between two checks of leadership that no event causes.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A follower that has caught up waits this long before it folds again, because a batch costs much less than its events one by one.
const FOLLOWER_PAUSE: Duration = Duration::from_millis(20);

/// Why the loop cannot continue on this server.
#[derive(Debug, thiserror::Error)]
pub enum LeaderError {
    #[error("the controllers' thread failed: {0}")]
    Worker(#[from] seams::WorkerError),
    #[error("failed to follow the event log: {0}")]
    Events(#[from] eventstore_disk::ReadError),
    #[error("a controller hangs")]
    Hung(thread::Hang),
}

/// The requests of `why::Worlds`.
type Borrowers = tokio::sync::mpsc::Receiver<tokio::sync::oneshot::Sender<World>>;

struct ControllerLoop {
    collector: readings::Collector,
    deaths: DeathRecorder,
    sources: Sources,
    /// Those whose threads still hang.
    hangs: Vec<thread::Hang>,
    borrowers: Borrowers,
    wakeups: replica::Wakeups,
    shared: Shared,
    /// From this server's settings and catalog. Rounds never read it, only what is stored.
    wanted: Config,
    world: World,
    /// The end of a `FOLLOWER_PAUSE`.
    paused_until: Option<Instant>,
    /// Set while this server leads.
    term: Option<Term>,
    /// The last term in which this server stored its configuration.
    configured_term: Option<u64>,
}

/// What the reconcilers' configuration follows.
pub struct Sources {
    pub trust: watch::Receiver<Arc<Trust>>,
    pub settings: watch::Receiver<Arc<Settings>>,
    /// The port that the server listens on.
    pub port: u16,
}

impl Sources {
    fn has_changed(&self) -> bool {
        self.trust.has_changed().unwrap_or(false) || self.settings.has_changed().unwrap_or(false)
    }

    fn config(&mut self, kinds: Vec<ServedKind>) -> Config {
        let settings = self.settings.borrow_and_update().clone();
        let mut config = Config {
            node_grace_ms: settings.duration(&NODE_GRACE).as_millis() as i64,
            root_ca_pem: self.trust.borrow_and_update().ca_pem.clone(),
            load_balancer: !settings.is_on(&NO_LOAD_BALANCER),
            server_port: Some(self.port),
            kinds,
            ..Config::default()
        };
        config.set_ranges(&settings.cluster_cidr(), &settings.service_cidr());
        config
    }
}

/// Runs until the task is aborted.
pub async fn run(
    hub: Hub,
    api: Api,
    mut sources: Sources,
    broken: BrokenDecisions,
    deaths: DeathRecorder,
    (metrics, borrowers): (LoopMetrics, Borrowers),
) -> Result<(), LeaderError> {
    let registry = hub.registry().clone();
    let collector = readings::Collector::new(hub, api);
    // The reconcilers read the custom kinds from their definitions.
    let catalog = registry.catalogs().base();
    let kinds = Vec::from_iter(catalog.served().iter().map(|kind| ServedKind {
        api_version: kind.api_version(),
        kind: kind.kind.clone(),
        namespaced: kind.namespaced,
        resource: kind.resource(),
    }));
    let replica = registry.replica().clone();
    let this = ControllerLoop {
        world: supervisor::world_of(eventstore::State::default().view()),
        wanted: sources.config(kinds),
        borrowers,
        wakeups: replica.wakeups(POLL_INTERVAL),
        term: None,
        paused_until: None,
        configured_term: None,
        shared: Shared {
            thread: thread::Thread {
                worker: replica.seams().runtime.worker("rounds")?,
                marks: deaths.marks.clone(),
            },
            registry,
            reconcilers: Arc::new(Reconcilers::new(Vec::new())),
            broken,
            metrics,
        },
        collector,
        deaths,
        sources,
        hangs: Vec::new(),
    };
    this.supervise().await
}

impl ControllerLoop {
    /// Builds the world, and runs until something fails.
    async fn run(&mut self) -> Result<(), LeaderError> {
        let replica = self.shared.registry.replica().clone();
        let mut events = self.rebuild()?;
        loop {
            self.wait(&mut events).await?;
            self.follow_sources();
            if !self.deaths.record(&replica).await {
                continue;
            }
            self.follow_leadership().await;
            if let Some(term) = &mut self.term {
                self.collector.poll(&self.world, &self.wanted.kinds);
                term.step(&self.shared, &self.world).await?;
            }
            self.publish_health();
        }
    }

    /// Returns the events after the new world.
    fn rebuild(&mut self) -> Result<Events, LeaderError> {
        let replica = self.shared.registry.replica();
        let view = replica.view();
        let events = replica.store().all_events(view.revision)?;
        self.world = supervisor::world_of(&view);
        self.end_term();
        Ok(events)
    }

    fn end_term(&mut self) {
        self.term = None;
        self.shared.broken.clear();
        self.shared.metrics.end_term();
    }

    /// Waits until events arrive, which it folds, or a timer fires, or a webhook answers.
    async fn wait(&mut self, events: &mut Events) -> Result<(), LeaderError> {
        let replica = self.shared.registry.replica().clone();
        let paused_until = self.paused_until.filter(|_| self.term.is_none());
        let (term, revision) = (&mut self.term, self.world.revision);
        let now = term::now_in(&self.world, &replica);
        let has_work = async {
            match term {
                Some(term) => term.wait_for_work(revision, now).await,
                None => std::future::pending().await,
            }
        };
        let next_batch = async {
            if let Some(until) = paused_until {
                sleep_until(until).await;
            }
            events.next_batch(EVENTS_MAX).await
        };
        let batch = tokio::select! {
            biased;
            Some(borrower) = self.borrowers.recv() => {
                drop(borrower.send(self.world.clone()));
                return Ok(());
            }
            batch = next_batch => batch,
            () = has_work => return Ok(()),
            () = self.wakeups.next() => return Ok(()),
        };
        match batch {
            Ok(batch) => {
                let newest = replica.view().revision;
                batch.iter().for_each(|event| self.fold(event));
                self.paused_until =
                    (self.world.revision >= newest).then(|| Instant::now() + FOLLOWER_PAUSE);
            }
            Err(error) => {
                // A snapshot has replaced the history that was being read.
                tracing::warn!(%error, "failed to follow the event log; rebuilding the controllers' cache");
                *events = self.rebuild()?;
            }
        }
        Ok(())
    }

    fn fold(&mut self, event: &Event) {
        tasks::inject::panic_in(event.envelope.happened.changes().iter().map(|it| &it.key));
        match &mut self.term {
            Some(term) => {
                let changes = term
                    .queue
                    .fold(&self.shared.reconcilers, &mut self.world, event);
                self.shared.metrics.folded(event, &changes, &self.world);
            }
            None => drop(self.world.fold(event)),
        }
    }

    /// A leader then stores its configuration and starts its controllers again, as at the start of its term.
    fn follow_sources(&mut self) {
        if !self.sources.has_changed() {
            return;
        }
        let wanted = self.sources.config(self.wanted.kinds.clone());
        if wanted != self.wanted {
            self.wanted = wanted;
            self.term = None;
        }
    }

    /// A server decides while it leads, has applied an entry of its term, and can write.
    async fn follow_leadership(&mut self) {
        let replica = self.shared.registry.replica().clone();
        let (status, view) = (replica.node().status(), replica.view());
        let mut leads = status.leads() && status.failed.is_none() && replica.fenced().is_none();
        if replica.disk_monitor().is_at_floor() {
            // Nodes cannot renew their Leases meanwhile, so they get a new grace period afterwards.
            (leads, self.configured_term) = (false, None);
        }
        let number = (leads && view.position.term == status.term && replica.has_reached_floor())
            .then_some(status.term);
        if number == self.term.as_ref().map(|term| term.number) {
            return;
        }
        self.end_term();
        let Some(number) = number else { return };
        // Raft learns of the applied entry after the store does. Until then, the time would be estimated from this server's wall clock.
        if replica.node().stamp_ms().await.is_none() {
            return;
        }
        // Only a leader writes the configuration, and apply fences earlier ones, so it stays as it is until `follow_sources`.
        let stored = view.get(&World::config_key());
        let differs = stored.and_then(|stored| Config::read(stored)).as_ref() != Some(&self.wanted);
        // The heartbeat monitor gives nodes a fresh grace period from the configuration's revision on.
        let restarts_grace =
            self.configured_term != Some(number) && reconcilers::monitors_heartbeats(&self.world);
        if differs || restarts_grace {
            let proposer = Proposer {
                replica: &replica,
                term: number,
            };
            // The next call sees whether it was applied.
            let proposal = proposer.configuration(&self.wanted);
            let revisions = proposer.append(vec![proposal]).await;
            if revisions.is_some_and(|revisions| revisions.iter().all(Option::is_some)) {
                self.configured_term = Some(number);
            }
            return;
        }
        // A mirror needs the configuration only for plans and forks.
        if self.shared.registry.is_mirror() {
            return;
        }
        let folded = self.world.config().filter(|folded| Some(*folded) == stored);
        if let Some(config) = folded.and_then(|folded| Config::read(folded)) {
            tracing::info!(term = raft::term_number(number), "starting the controllers");
            self.shared.reconcilers = Arc::new(reconcilers::all(&config));
            let mut term = Term::new(number, view.revision);
            term.queue.resync(&self.shared.reconcilers);
            self.term = Some(term);
        }
    }
}
