//! Runs one seed: start the cluster, run clients under faults, end the faults, wait for convergence, and check the whole history.

mod ending;

use crate::agents;
use crate::cluster::SimCluster;
use crate::fakes::SimRng;
use crate::faults::Faults;
use crate::faults::counts::FaultCounts;
use crate::history::Historian;
use crate::injected_bugs::InjectedBug;
use crate::invariants::digests::Digests;
use crate::invariants::freed::Lives;
use crate::invariants::linearizable::AsItGoes;
use crate::invariants::one_leader::OneLeader;
use crate::invariants::{Violation, left_behind, panics, replayed, restored, unfenced};
use crate::members::Operator;
use crate::restore_workload::RestoreWorkload;
use crate::workload::applications::Applications;
use crate::workload::client::Client;
use crate::workload::informer::Informer;
use crate::workload::{Told, prepare};
use ending::{check_history, converge, prune, rest, restore, tell};
use eventstore::{Key, View};
use history::archive::Archive;
use history::replay::Rounds;
use replica::config::Retain;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

/// What a run is made of.
#[derive(Clone, Debug)]
pub struct Options {
    pub seed: u64,
    /// Each is a second of virtual time in which faults may strike.
    pub steps: u64,
    pub servers: usize,
    pub nodes: u32,
    pub clients: u64,
    /// How long a client waits between two requests: between the one and the other, in ms.
    pub pause_ms: (u64, u64),
    pub planted: Option<InjectedBug>,
    /// All servers begin with the release before, and are upgraded one by one.
    pub begins_old: bool,
    /// So many revisions are kept, and all history before is pruned; None, or with a planted bug of another kind: it is kept forever.
    pub keeps: Option<u64>,
    /// Between how many servers an operator lets the cluster grow and shrink; None, or with a planted bug: nobody comes or goes.
    pub sizes: Option<(usize, usize)>,
}

impl Options {
    /// Ten virtual minutes, and so much more that the clients of the run with the most faults get their three hundred writes done too.
    pub const STEPS: u64 = 760;
    /// Some 500 writes in ten minutes: what more of them would find, more seeds find sooner.
    pub const PAUSE_MS: (u64, u64) = (400, 4_500);

    /// Some minutes of a seed's.
    pub const KEEPS: u64 = 500;

    pub fn new(seed: u64) -> Self {
        Self {
            seed,
            steps: Self::STEPS,
            servers: 3,
            nodes: 4,
            clients: 4,
            pause_ms: Self::PAUSE_MS,
            planted: None,
            begins_old: seed.is_multiple_of(3),
            keeps: seed.is_multiple_of(4).then_some(Self::KEEPS),
            sizes: Some((3, 5)),
        }
    }
}

/// What a run came to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    pub seed: u64,
    pub virtual_s: u64,
    pub writes: u64,
    pub refused: u64,
    pub unknown: u64,
    pub terms: usize,
    pub revision: u64,
    pub digest: String,
    pub faults: FaultCounts,
}

/// A run that broke an invariant.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("seed {seed}, step {step}: {violation}")]
pub struct Failure {
    pub seed: u64,
    /// How many steps show it: run again with that many.
    pub step: u64,
    pub violation: Violation,
}

/// How often the servers are looked at within a step.
const LOOKS: u32 = 10;
const STEP: Duration = Duration::from_secs(1);
/// Steps between two looks of whoever archives.
const ARCHIVE_EVERY: u64 = 50;
const NODE_GRACE_S: u64 = 8;
const INFORMERS: u64 = 2;

/// One thread, paused clock, seeded choices.
pub(crate) fn runtime(seed: u64) -> Runtime {
    let mut builder = Builder::new_current_thread();
    #[cfg(tokio_unstable)]
    builder.rng_seed(tokio::runtime::RngSeed::from_bytes(&seed.to_le_bytes()));
    #[cfg(not(tokio_unstable))]
    let _ = seed;
    let runtime = builder.enable_time().start_paused(true).build();
    runtime.expect("a current-thread runtime without I/O needs no resource that can fail")
}

/// Runs one seed on a runtime of its own.
pub fn run(options: &Options) -> Result<Report, Failure> {
    panics::watch();
    let runtime = runtime(options.seed);
    let lives = Lives::default();
    // The run may panic itself, as over a server that starts no more: that is told with its seed too.
    let ran = catch_unwind(AssertUnwindSafe(|| {
        runtime.block_on(whole(options, &lives))
    }));
    let step = match &ran {
        Ok(Err(failure)) => failure.step,
        Ok(Ok(_)) | Err(_) => options.steps,
    };
    // Whatever else went wrong, a panic is why.
    let panicked = panics::check().map_err(fails(options.seed, step));
    // What still runs is dropped with it.
    runtime.shutdown_background();
    panicked?;
    let report = ran.unwrap_or_else(|panic| resume_unwind(panic))?;
    let ended = panics::check().and_then(|()| lives.all_let_go());
    ended.map_err(fails(options.seed, options.steps))?;
    Ok(report)
}

fn fails(seed: u64, step: u64) -> impl Fn(Violation) -> Failure {
    move |violation| Failure {
        seed,
        step,
        violation,
    }
}

/// What is looked at as the cluster goes.
#[derive(Default)]
struct Watcher {
    historian: Historian,
    writes: AsItGoes,
    leaders: OneLeader,
    digests: Digests,
    /// None beside an injected bug that is meant for another invariant, because it may show in replay too.
    rounds: Option<Rounds>,
    /// A planted bug may make servers differ.
    planted: bool,
}

impl Watcher {
    fn look(&mut self, cluster: &SimCluster) -> Result<(), Violation> {
        if let Some(forgot) = &cluster.forgot {
            return Err(forgot.clone());
        }
        for (_, server, parts) in cluster.alive() {
            let status = parts.replica.status();
            if status.leader.as_deref() == Some(server.name.as_str()) && status.role == LEADS {
                self.leaders.leads(&server.name, status.term)?;
                let members = status.members.iter();
                let members = members.map(|member| &*member.name);
                let members = members.map(|name| (name, cluster.knows(name)));
                left_behind::check(parts.replica.view().level, members)?;
            }
            let view = parts.replica.view();
            self.digests
                .stands(&server.name, view.revision, view.digest)?;
            if !self.planted {
                unfenced::check(&parts.replica)?;
            }
        }
        Ok(())
    }

    /// Reads on in the history, where the furthest server has it.
    fn read(&mut self, cluster: &SimCluster, told: &Told) -> Result<(), Violation> {
        let stores = cluster.alive().map(|(_, _, parts)| parts.replica.store());
        let views = stores.map(|store| (store.view(), store));
        match views.max_by_key(|(view, _)| view.revision) {
            Some((view, store)) => {
                let version = |key: &Key, revision| {
                    let object = store.object_at(key, revision).ok().flatten();
                    object.map(|object| object.revision())
                };
                let upto = view.revision;
                self.writes.check(&told.lock().operations, upto, version)?;
                self.historian.read(store, &view, told)?;
                let rounds = self.rounds.as_mut();
                rounds.map_or(Ok(()), |rounds| replayed::check(rounds, store))
            }
            None => Ok(()),
        }
    }
}

/// `Status::role` of a leader.
const LEADS: &str = "leader";

async fn whole(options: &Options, lives: &Lives) -> Result<Report, Failure> {
    let fails = |step| fails(options.seed, step);
    let mut scene = Scene::begin(options, lives).await.map_err(fails(0))?;
    for step in 0..options.steps {
        scene.step(step).await.map_err(fails(step + 1))?;
        lives.let_go().map_err(fails(step + 1))?;
        panics::check().map_err(fails(step + 1))?;
    }
    let view = scene.end(options.seed).await;
    let view = view.map_err(fails(options.steps))?;
    Ok(scene.report(options.seed, &view))
}

/// All that takes part in a run.
struct Scene {
    started: Instant,
    cluster: SimCluster,
    faults: Faults,
    watcher: Watcher,
    operator: Option<Operator>,
    restore_workload: Option<RestoreWorkload>,
    nodes: Vec<JoinHandle<()>>,
    clients: Vec<JoinHandle<()>>,
    informers: Vec<JoinHandle<()>>,
    told: Told,
    /// Written as the run goes, by whichever server.
    archive: Archive,
    archivists: SimRng,
}

impl Scene {
    async fn begin(options: &Options, lives: &Lives) -> Result<Self, Violation> {
        let started = Instant::now();
        let seed = options.seed;
        let mut cluster = SimCluster::new(
            seed,
            options.servers,
            options.planted,
            NODE_GRACE_S,
            lives.clone(),
        );
        if options.begins_old {
            cluster.begin_old();
        }
        let keeps_past = options.planted.is_none_or(InjectedBug::is_of_the_past);
        if let Some(keeps) = options.keeps.filter(|_| keeps_past) {
            cluster.retention.all = Retain::Revisions(keeps);
        }
        let sizes = options.sizes.filter(|_| options.planted.is_none());
        let operator = sizes.map(|sizes| Operator::new(SimRng::new(seed, 3), &cluster, sizes));
        for index in 0..options.servers {
            let begun = cluster.start(index).await;
            begun.map_err(|error| Violation::new("start", error.to_string()))?;
        }
        let (net, fronts) = (cluster.net.clone(), cluster.fronts.clone());
        // Agents are told all that there may be: one that is not there is passed over.
        let most = sizes.map_or(options.servers, |(_, most)| most.max(options.servers));
        let dialled: Vec<_> = (1..=most)
            .map(|number| format!("server-{number}"))
            .collect();
        let node = |index| {
            let (dialled, net, fronts) = (dialled.clone(), net.clone(), fronts.clone());
            agents::start(index, seed, dialled, net, fronts, started)
        };
        let nodes = (1..=options.nodes).map(node).collect();
        prepare(&fronts, &net, &cluster.names()).await;
        let told = Told::default();
        let client = |index| {
            let (net, fronts, told) = (net.clone(), fronts.clone(), told.clone());
            Client::new(index, seed, fronts, net, told, options.planted).run(options.pause_ms)
        };
        let mut clients =
            Vec::from_iter((0..options.clients).map(|index| tokio::spawn(client(index))));
        if options.planted.is_none() {
            let applications = Applications::new(SimRng::new(seed, 10), &cluster);
            clients.push(tokio::spawn(applications.run()));
        }
        let informer = |index| {
            let (net, fronts, told) = (net.clone(), fronts.clone(), told.clone());
            Informer::new(index, seed, fronts, net, told, options.planted).run()
        };
        let informers = (0..INFORMERS).map(|index| tokio::spawn(informer(index)));
        Ok(Self {
            started,
            faults: Faults::new(
                [1, 6, 9].map(|stream| SimRng::new(seed, stream)),
                options.nodes,
            ),
            watcher: Watcher {
                planted: options.planted.is_some(),
                rounds: matches!(options.planted, None | Some(InjectedBug::UnrecordedClock))
                    .then(Rounds::default),
                ..Watcher::default()
            },
            operator,
            restore_workload: keeps_past.then(|| RestoreWorkload::begin(seed, [7, 8], &cluster)),
            nodes,
            clients,
            informers: informers.collect(),
            told,
            cluster,
            archive: Archive::in_memory(),
            archivists: SimRng::new(seed, 5),
        })
    }

    async fn step(&mut self, step: u64) -> Result<(), Violation> {
        self.faults.step(&mut self.cluster).await;
        if let Some(operator) = &mut self.operator {
            operator.step(&mut self.cluster).await?;
        }
        tracing::debug!(step, "stepped");
        for _ in 0..LOOKS {
            sleep(STEP / LOOKS).await;
            self.watcher.look(&self.cluster)?;
        }
        if let Some(wrong) = self.told.lock().wrong.clone() {
            return Err(wrong);
        }
        self.cluster.hush(true);
        self.watcher.read(&self.cluster, &self.told)?;
        if let Some(restore_workload) = &self.restore_workload {
            restore_workload.check(&self.cluster)?;
        }
        if step % ARCHIVE_EVERY == ARCHIVE_EVERY - 1 && !self.watcher.planted {
            let stores = self
                .cluster
                .alive()
                .map(|(_, _, parts)| parts.replica.store());
            let stores: Vec<_> = stores.cloned().collect();
            if let Some(store) = self.archivists.pick(&stores) {
                restored::archive(&self.archive, store).await?;
            }
        }
        self.cluster.hush(false);
        Ok(())
    }

    /// No more is asked and nothing fails any more: it comes to rest, all that was is checked, and brought back in two ways.
    async fn end(&mut self, seed: u64) -> Result<View, Violation> {
        self.clients.iter().for_each(|client| client.abort());
        self.restore_workload.iter().for_each(RestoreWorkload::rest);
        let (cluster, faults) = (&mut self.cluster, &mut self.faults);
        faults.heal(cluster).await;
        if let Some(operator) = &mut self.operator {
            rest(operator, cluster, faults).await?;
        }
        let view = converge(cluster, faults, &mut self.watcher).await?;
        tell(&self.told, &view).await?;
        self.informers.iter().for_each(|informer| informer.abort());
        prune(cluster).await?;
        if let Some(restore_workload) = &self.restore_workload {
            restore_workload.check(cluster)?;
        }
        check_history(cluster, &mut self.watcher, &self.told, &view)?;
        let rng = SimRng::new(seed, 4);
        restore(cluster, faults, &mut self.watcher, &self.archive, &rng).await?;
        if let (Some(rounds), Some((_, _, parts))) =
            (&mut self.watcher.rounds, cluster.alive().next())
        {
            replayed::check(rounds, parts.replica.store())?;
            replayed::check_from_the_middle(parts.replica.store())?;
        }
        self.nodes.iter().for_each(|node| node.abort());
        Ok(view)
    }

    fn report(&self, seed: u64, view: &View) -> Report {
        let changes = self.operator.as_ref().map(|operator| operator.counts);
        let changes = changes.unwrap_or_default();
        let (restores, holds) = self
            .restore_workload
            .as_ref()
            .map_or((0, 0), RestoreWorkload::counts);
        let books = self.told.lock();
        Report {
            seed,
            virtual_s: self.started.elapsed().as_secs(),
            writes: books.writes,
            refused: books.refused,
            unknown: books.unknown,
            terms: self.watcher.leaders.terms(),
            revision: view.revision,
            digest: view.digest.to_string(),
            faults: FaultCounts {
                members_added: changes.added,
                members_removed: changes.removed,
                leader_transfers: changes.leader_transfers,
                restores,
                holds,
                ..self.faults.totals(&self.cluster)
            },
        }
    }
}
