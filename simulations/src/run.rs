//! Runs one seed: start the cluster, run clients under faults, end the faults, wait for convergence, and check the whole history.

use crate::agents;
use crate::cluster::SimCluster;
use crate::fakes::SimRng;
use crate::faults::Faults;
use crate::faults::counts::FaultCounts;
use crate::history::Historian;
use crate::injected_bugs::InjectedBug;
use crate::invariants::digests::Digests;
use crate::invariants::freed::Lives;
use crate::invariants::linearizable::{AsItGoes, Pasts};
use crate::invariants::one_leader::OneLeader;
use crate::invariants::{
    Violation, converged, left_behind, linearizable, panics, pruned, replayed, restored, unfenced,
    watched,
};
use crate::members::Operator;
use crate::objects::MAPS;
use crate::restore_workload::RestoreWorkload;
use crate::workload::client::Client;
use crate::workload::informer::Informer;
use crate::workload::{Answer, Told, ask, prepare};
use eventstore::{Key, View};
use history::archive::Archive;
use history::replay::Rounds;
use http::Method;
use replica::config::Retain;
use serde_json::{Value, json};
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
/// How long a healed cluster may take to converge.
const CONVERGE_S: u64 = 180;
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
        let clients = (0..options.clients).map(|index| tokio::spawn(client(index)));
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
            clients: clients.collect(),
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

/// Lets the operator end what is under way; then the servers that run are the members, as each of them knows.
async fn rest(
    operator: &mut Operator,
    cluster: &mut SimCluster,
    faults: &mut Faults,
) -> Result<(), Violation> {
    let mut why = "a membership change is still in progress".to_owned();
    for _ in 0..CONVERGE_S {
        sleep(STEP).await;
        faults.heal(cluster).await;
        if operator.rest(cluster).await? {
            match amiss(cluster) {
                Some(amiss) => why = amiss,
                None => return Ok(()),
            }
        }
    }
    Err(Violation::new("membership matches running servers", why))
}

fn amiss(cluster: &SimCluster) -> Option<String> {
    let mut there = cluster.names();
    there.sort();
    cluster.alive().find_map(|(_, server, parts)| {
        let members = parts.replica.status().members;
        let voters = members.iter().filter(|member| member.voter);
        let mut voters: Vec<_> = voters.map(|member| member.name.clone()).collect();
        voters.sort();
        let what = format!(
            "the servers are {there:?}, but {} lists the members {members:?}",
            server.name
        );
        (voters != there || members.len() != there.len()).then_some(what)
    })
}

/// Waits until all servers stand at one revision with everything done, twice in a row.
async fn converge(
    cluster: &mut SimCluster,
    faults: &mut Faults,
    watcher: &mut Watcher,
) -> Result<View, Violation> {
    let mut why = String::new();
    let mut quiet = 0;
    for _ in 0..CONVERGE_S {
        sleep(STEP).await;
        watcher.look(cluster)?;
        faults.heal(cluster).await;
        let views: Vec<_> = cluster
            .alive()
            .map(|(_, server, parts)| (server.name.clone(), parts.replica.view()))
            .collect();
        match converged::missing(&views, cluster.members().count()) {
            Some(missing) => (why, quiet) = (missing, 0),
            None => quiet += 1,
        }
        if quiet >= 3
            && let Some((_, view)) = views.into_iter().next()
        {
            return Ok(view);
        }
    }
    let standing = cluster.alive().map(|(_, server, parts)| {
        let status = parts.replica.status();
        format!(
            "{} {} in term {}, leader {:?}, revision {}, fault {:?}",
            server.name, status.role, status.term, status.leader, status.revision, status.fault
        )
    });
    let standing: Vec<_> = standing.collect();
    Err(converged::violation(format!(
        "not reached within {CONVERGE_S} s after the faults ended: {why}; {}",
        standing.join("; ")
    )))
}

/// What was is made again: by a new cluster's state of the archive, as of some moment and of the end; and by a restore that anybody may ask
/// for, to some moment and back.
async fn restore(
    cluster: &mut SimCluster,
    faults: &mut Faults,
    watcher: &mut Watcher,
    archive: &Archive,
    rng: &SimRng,
) -> Result<(), Violation> {
    let Some((_, server, parts)) = cluster.alive().next() else {
        return Err(converged::violation("no server is running".to_owned()));
    };
    let (name, store) = (server.name.clone(), parts.replica.store().clone());
    let failed = |what: String| Violation::new("restore matches history", what);
    let end = store.view().revision;
    // Where history is pruned, far enough from the horizon that it stays behind.
    let moment = || {
        let first = match store.horizon() {
            0 => 1,
            horizon => horizon.midpoint(end),
        };
        let at = store.event_end(rng.between(first, end));
        at.map_err(|error| failed(error.to_string()))
    };
    restored::archive(archive, &store).await?;
    for at in [moment()?, end] {
        restored::through_the_archive(archive, &store, at, rng.clone()).await?;
    }
    // Each restore makes as much history as it finds changed, and the second undoes the first.
    let at = moment()?;
    let hold = json!({"name": "undo", "at": at.to_string()});
    operate(cluster, &name, "/reckon/v1/holds", &hold).await?;
    for at in [at, end] {
        let then = restored::desired_at(&store, at)?;
        let asked = json!({"at": at.to_string()});
        operate(cluster, &name, "/reckon/v1/restore", &asked).await?;
        let view = converge(cluster, faults, watcher).await?;
        restored::same(&then, &restored::desired_at(&store, view.revision)?)?;
    }
    Ok(())
}

/// Asks a server for something that it has no reason to refuse.
async fn operate(
    cluster: &SimCluster,
    server: &str,
    path: &str,
    body: &Value,
) -> Result<(), Violation> {
    let (fronts, net) = (&cluster.fronts, &cluster.net);
    let body = Some(body);
    match ask(fronts, net, "operator", server, Method::POST, path, body).await {
        Answer::Done(_) => Ok(()),
        answer => Err(Violation::new(
            "restore matches history",
            format!("{path}: {answer}"),
        )),
    }
}

/// Waits until all who watch were told of the last change.
async fn tell(told: &Told, view: &View) -> Result<(), Violation> {
    let last = view.last_change(MAPS);
    for _ in 0..CONVERGE_S {
        if told.lock().all_know(last) {
            return Ok(());
        }
        sleep(STEP).await;
    }
    let what = format!("not all informers received revision {last} within {CONVERGE_S} s");
    Err(Violation::new(watched::INVARIANT, what))
}

/// Waits until every server has removed what is before the horizon.
async fn prune(cluster: &SimCluster) -> Result<(), Violation> {
    let mut why = String::new();
    for _ in 0..CONVERGE_S {
        let mut all = true;
        for (_, server, parts) in cluster.alive() {
            if let Some(left) = pruned::left(parts.replica.store())? {
                (all, why) = (false, format!("{}: {left}", server.name));
            }
        }
        if all {
            return Ok(());
        }
        sleep(STEP).await;
    }
    Err(Violation::new("compaction completes", why))
}

fn check_history(
    cluster: &SimCluster,
    watcher: &mut Watcher,
    told: &Told,
    view: &View,
) -> Result<(), Violation> {
    for (_, server, parts) in cluster.alive() {
        let store = parts.replica.store();
        let verified = store.verify(1..=view.revision, |_| ());
        verified.map_err(|error| {
            Violation::new("digest chain verifies", format!("{}: {error}", server.name))
        })?;
        pruned::check(store)?;
    }
    let Some((_, _, parts)) = cluster.alive().next() else {
        return Err(converged::violation("no server is running".to_owned()));
    };
    let store = parts.replica.store();
    watcher.historian.check(store, view, told)?;
    let told = told.lock();
    let mut keys = told.named();
    keys.extend(view.list(MAPS, None).map(|object| &object.key));
    let mut pasts = Pasts::new();
    for key in keys {
        pasts.insert(key.clone(), watcher.historian.past(store, key)?);
    }
    linearizable::check(&told.operations, &pasts)?;
    let watches = told.watched.values().flatten();
    watched::check(watches, &told.reads, &pasts, store.horizon())
}
