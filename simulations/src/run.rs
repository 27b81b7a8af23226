//! Runs one seed: start the cluster, run clients under faults, end the faults, wait for convergence, and check the whole history.

mod ending;
mod progress;
mod verdicts;

use crate::agents::Agents;
use crate::cluster::SimCluster;
use crate::fakes::SimRng;
use crate::faults::Faults;
use crate::faults::agents::AgentFaults;
use crate::faults::counts::FaultCounts;
use crate::history::HistoryChecker;
use crate::injected_bugs::InjectedBug;
use crate::invariants::digests::Digests;
use crate::invariants::leaks::Incarnations;
use crate::invariants::linearizable::LostUpdateChecker;
use crate::invariants::one_leader::OneLeader;
use crate::invariants::{Violation, no_divergence, panics, replayed, restored, version_supported};
use crate::members::Operator;
use crate::mistakes::Mistakes;
use crate::options::Options;
use crate::restore_workload::RestoreWorkload;
use crate::workload::applications::Applications;
use crate::workload::client::Client;
use crate::workload::custom_resources::CustomResources;
use crate::workload::informer::Informer;
use crate::workload::leases::Candidate;
use crate::workload::policies::Policies;
use crate::workload::{ClientLog, prepare};
use archive::Archive;
use ending::{
    check_history, check_restores, converge, finish_membership_change, wait_for_informers,
    wait_for_pruning,
};
use eventstore::{Key, View};
use replay::Rounds;
use replica::config::Retain;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

pub(crate) use fakes::seeded_runtime as runtime;
pub use seed_runner::Failure;

/// The result of a run that violated no invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    pub seed: u64,
    pub virtual_s: u64,
    /// Client writes that were acknowledged.
    pub writes: u64,
    /// Client writes that were rejected.
    pub refused: u64,
    /// Client writes with an unknown outcome.
    pub unknown: u64,
    /// Raft terms in which a leader was observed.
    pub terms: usize,
    pub revision: u64,
    pub digest: String,
    pub faults: FaultCounts,
}

/// How often the servers are checked within a step.
const CHECKS_PER_STEP: u32 = 10;
const STEP: Duration = Duration::from_secs(1);
/// The number of steps between two updates of the archive.
const ARCHIVE_EVERY: u64 = 50;
/// Every so many steps, so many revisions on one server are compared with their first reading.
const COMPARE_EVERY: u64 = 10;
const COMPARED_REVISIONS: u64 = 100;
const NODE_GRACE_S: u64 = 8;
const INFORMERS: u64 = 2;
const CANDIDATES: u64 = 2;

/// Runs one seed on a runtime of its own.
pub fn run(options: &Options) -> Result<Report, Failure> {
    panics::start_recording();
    let runtime = runtime(options.seed);
    let incarnations = Incarnations::default();
    // The harness itself may panic, for example if a server fails to restart. Report that with the seed too.
    let result = catch_unwind(AssertUnwindSafe(|| {
        runtime.block_on(run_steps(options, &incarnations))
    }));
    let step = match &result {
        Ok(Err(failure)) => failure.step,
        Ok(Ok(_)) | Err(_) => options.steps,
    };
    // A panic takes precedence, because it is the likely cause of any other violation.
    let panicked = panics::check().map_err(failure_at(options.seed, step));
    // Drops the remaining tasks.
    runtime.shutdown_background();
    panicked?;
    let report = result.unwrap_or_else(|panic| resume_unwind(panic))?;
    let ended = panics::check().and_then(|()| incarnations.check_all_freed());
    ended.map_err(failure_at(options.seed, options.steps))?;
    Ok(report)
}

fn failure_at(seed: u64, step: u64) -> impl Fn(Violation) -> Failure {
    move |violation| Failure {
        seed,
        step,
        violation,
    }
}

/// The state of the invariants that are checked during the run.
struct Checker {
    history_checker: HistoryChecker,
    writes: LostUpdateChecker,
    leaders: OneLeader,
    digests: Digests,
    /// `None` with an injected bug that is meant for another invariant, because it might fail replay too.
    rounds: Option<Rounds>,
    /// An injected bug may make servers diverge.
    has_bug: bool,
}

impl Checker {
    fn new(cluster: &SimCluster, bug: Option<InjectedBug>) -> Self {
        Self {
            history_checker: HistoryChecker::new(cluster.retention.all),
            writes: LostUpdateChecker::default(),
            leaders: OneLeader::default(),
            digests: Digests::default(),
            rounds: matches!(bug, None | Some(InjectedBug::UnrecordedClock)).then(Rounds::default),
            has_bug: bug.is_some(),
        }
    }

    fn check_servers(&mut self, cluster: &SimCluster) -> Result<(), Violation> {
        if let Some(durability_violation) = &cluster.durability_violation {
            return Err(durability_violation.clone());
        }
        let retained = &mut self.history_checker.retained;
        retained.observe_log(cluster.last_log_index());
        for (_, server, parts) in cluster.alive() {
            let status = parts.replica.status();
            if status.leader.as_deref() == Some(server.name.as_str()) && status.role == LEADER_ROLE
            {
                let term = parts.replica.node().status().term;
                self.leaders.observe(&server.name, term)?;
                let members = status.members.iter();
                let members = members.map(|member| &*member.name);
                let members = members.map(|name| (name, cluster.supported_version(name)));
                version_supported::check(parts.replica.view().level, members)?;
            }
            let view = parts.replica.view();
            self.digests
                .observe(&server.name, view.revision, view.digest)?;
            if !self.has_bug {
                no_divergence::check(&parts.replica)?;
            }
        }
        Ok(())
    }

    /// Checks the new history on the server that is furthest ahead.
    fn check_new_history(
        &mut self,
        cluster: &SimCluster,
        client_log: &ClientLog,
    ) -> Result<(), Violation> {
        let stores = cluster.alive().map(|(_, _, parts)| parts.replica.store());
        let views = stores.map(|store| (store.view(), store));
        match views.max_by_key(|(view, _)| view.revision) {
            Some((view, store)) => {
                let version = |key: &Key, revision| {
                    let object = store.object_at(key, revision).ok().flatten();
                    object.map(|object| object.revision())
                };
                let upto = view.revision;
                self.writes
                    .check(&client_log.lock().operations, upto, version)?;
                self.history_checker.read(store, &view, client_log)?;
                let rounds = self.rounds.as_mut();
                rounds.map_or(Ok(()), |rounds| replayed::check(rounds, store))
            }
            None => Ok(()),
        }
    }
}

/// `Status::role` of a leader.
const LEADER_ROLE: &str = "leader";

async fn run_steps(options: &Options, incarnations: &Incarnations) -> Result<Report, Failure> {
    let failure_at = |step| failure_at(options.seed, step);
    let mut simulation = Simulation::begin(options, incarnations)
        .await
        .map_err(failure_at(0))?;
    for step in 0..options.steps {
        simulation.step(step).await.map_err(failure_at(step + 1))?;
        incarnations
            .check_crashed_freed()
            .map_err(failure_at(step + 1))?;
        panics::check().map_err(failure_at(step + 1))?;
    }
    let view = simulation.end(options.seed).await;
    let view = view.map_err(failure_at(options.steps))?;
    Ok(simulation.report(options.seed, &view))
}

/// All components of a run.
struct Simulation {
    started: Instant,
    cluster: SimCluster,
    faults: Faults,
    checker: Checker,
    operator: Option<Operator>,
    mistakes: Option<Mistakes>,
    restore_workload: Option<RestoreWorkload>,
    agents: Agents,
    agent_faults: AgentFaults,
    clients: Vec<JoinHandle<()>>,
    informers: Vec<JoinHandle<()>>,
    client_log: ClientLog,
    /// Written during the run, each time from a random server.
    archive: Archive,
    archive_rng: SimRng,
    /// Draws the server and the revisions to compare.
    compare_rng: SimRng,
    renewals_expired: u64,
}

impl Simulation {
    async fn begin(options: &Options, incarnations: &Incarnations) -> Result<Self, Violation> {
        let started = Instant::now();
        let seed = options.seed;
        let mut cluster = SimCluster::new(
            seed,
            options.servers,
            options.bug,
            NODE_GRACE_S,
            incarnations.clone(),
        );
        if options.starts_on_previous_release {
            cluster.use_previous_release();
        }
        if let Some(retained_revisions) = options.retained_revisions {
            cluster.retention.all = Retain::Revisions(retained_revisions);
        }
        let mistakes = options
            .mistakes
            .then(|| Mistakes::new(SimRng::new(seed, 17), options, &mut cluster));
        let sizes = options.sizes;
        let operator = sizes.map(|sizes| {
            Operator::new(
                SimRng::new(seed, 3),
                &cluster,
                sizes,
                options.replaces_servers,
            )
        });
        for index in 0..options.servers {
            let result = cluster.start(index).await;
            result.map_err(|error| Violation::new("start", error.to_string()))?;
        }
        let (net, frontends) = (cluster.net.clone(), cluster.frontends.clone());
        // Agents get the name of every server that may ever exist, and skip those that are unreachable.
        let max = sizes.map_or(options.servers, |(_, max)| max.max(options.servers));
        let server_names: Vec<_> = (1..=max).map(|number| format!("server-{number}")).collect();
        let agents = Agents::start(options.nodes, seed, server_names, &cluster, started);
        prepare(&frontends, &net, &cluster.names()).await;
        let client_log = ClientLog::default();
        let clients = start_clients(options, &cluster, &client_log);
        let informer = |index| {
            let (net, frontends, client_log) = (net.clone(), frontends.clone(), client_log.clone());
            let selects = options.selects && index == 0;
            Informer::new(
                index,
                seed,
                frontends,
                net,
                client_log,
                options.bug,
                selects,
            )
            .run()
        };
        let informers = (0..INFORMERS).map(|index| tokio::spawn(informer(index)));
        Ok(Self {
            started,
            faults: Faults::new(
                [1, 6, 9, 12].map(|stream| SimRng::new(seed, stream)),
                options.faults,
                options.nodes,
            ),
            checker: Checker::new(&cluster, options.bug),
            mistakes,
            operator,
            restore_workload: options
                .restores
                .then(|| RestoreWorkload::begin(seed, [7, 8], &cluster, options.holds)),
            agents,
            agent_faults: AgentFaults::new(SimRng::new(seed, 31), options.faults.agents_ppm),
            clients,
            informers: informers.collect(),
            client_log,
            cluster,
            archive: Archive::in_memory(),
            archive_rng: SimRng::new(seed, 5),
            compare_rng: SimRng::new(seed, 13),
            renewals_expired: 0,
        })
    }

    async fn step(&mut self, step: u64) -> Result<(), Violation> {
        self.faults.step(&mut self.cluster).await;
        self.agent_faults
            .step(&self.cluster, &mut self.agents, &mut self.faults.counts)
            .await;
        if let Some(operator) = &mut self.operator {
            operator.step(&mut self.cluster).await?;
        }
        if let Some(mistakes) = &mut self.mistakes {
            mistakes
                .step(step, &mut self.cluster, &mut self.faults)
                .await?;
        }
        tracing::debug!(step, "stepped");
        for _ in 0..CHECKS_PER_STEP {
            sleep(STEP / CHECKS_PER_STEP).await;
            self.checker.check_servers(&self.cluster)?;
        }
        self.cluster.suppress_read_faults(true);
        self.check_responses_and_history()?;
        if let Some(mistakes) = &mut self.mistakes {
            let retained = &self.checker.history_checker.retained;
            mistakes.check_expiry(retained).await?;
        }
        if step.is_multiple_of(COMPARE_EVERY) && !self.checker.has_bug {
            self.compare_some_history()?;
        }
        if step % ARCHIVE_EVERY == ARCHIVE_EVERY - 1 && !self.checker.has_bug {
            let stores = self
                .cluster
                .alive()
                .map(|(_, _, parts)| parts.replica.store());
            let stores: Vec<_> = stores.cloned().collect();
            if let Some(store) = self.archive_rng.pick(&stores) {
                restored::archive(&self.archive, store).await?;
            }
        }
        self.cluster.suppress_read_faults(false);
        Ok(())
    }

    fn check_responses_and_history(&mut self) -> Result<(), Violation> {
        if let Some(violation) = self.client_log.lock().violation.clone() {
            return Err(violation);
        }
        self.checker
            .check_new_history(&self.cluster, &self.client_log)?;
        let restores = self.restore_workload.as_ref();
        restores.map_or(Ok(()), |restores| restores.check(&self.cluster))
    }

    /// Checks a random part of a random server's history, which may be in the middle of being pruned or packed.
    fn compare_some_history(&self) -> Result<(), Violation> {
        let stores = Vec::from_iter(
            self.cluster
                .alive()
                .map(|(_, _, parts)| parts.replica.store()),
        );
        let Some(store) = self.compare_rng.pick(&stores) else {
            return Ok(());
        };
        let from = self
            .compare_rng
            .between(store.horizon(), store.view().revision);
        let complete = &self.checker.history_checker.complete;
        complete
            .check(store, from..=from + COMPARED_REVISIONS)
            .map(drop)
    }

    /// Stops the workloads and faults, waits for convergence, checks the whole history, and tests both kinds of restore.
    async fn end(&mut self, seed: u64) -> Result<View, Violation> {
        self.clients.iter().for_each(|client| client.abort());
        self.restore_workload.iter().for_each(RestoreWorkload::stop);
        self.mistakes.iter_mut().for_each(Mistakes::heal);
        self.agent_faults.end(&self.cluster, &mut self.agents);
        self.check_progress(SimRng::new(seed, 16)).await?;
        self.check_verdicts(SimRng::new(seed, 19)).await?;
        let (cluster, faults) = (&mut self.cluster, &mut self.faults);
        faults.heal(cluster).await;
        // These waits can outlast a retention, so history must be read before it is pruned.
        let mut check = |cluster: &SimCluster| {
            self.checker.check_servers(cluster)?;
            self.checker.check_new_history(cluster, &self.client_log)
        };
        if let Some(operator) = &mut self.operator {
            finish_membership_change(operator, cluster, faults, &mut check).await?;
        }
        let view = converge(cluster, faults, &self.agents, check).await?;
        wait_for_informers(&self.client_log, &self.checker, &view).await?;
        self.informers.iter().for_each(|informer| informer.abort());
        wait_for_pruning(cluster).await?;
        if let Some(restore_workload) = &self.restore_workload {
            restore_workload.check(cluster)?;
        }
        self.renewals_expired = check_history(cluster, &mut self.checker, &self.client_log, &view)?;
        let rng = SimRng::new(seed, 4);
        check_restores(
            cluster,
            faults,
            &self.agents,
            &mut self.checker,
            &self.archive,
            &rng,
        )
        .await?;
        let counts = crate::undo_workload::check(cluster, SimRng::new(seed, 18)).await?;
        self.client_log.lock().counts.add(&counts);
        if let (Some(rounds), Some((_, _, parts))) =
            (&mut self.checker.rounds, cluster.alive().next())
        {
            replayed::check(rounds, parts.replica.store())?;
            replayed::check_from_the_middle(parts.replica.store())?;
        }
        self.agents.stop_all();
        if let Some(mistakes) = &mut self.mistakes {
            mistakes.end(cluster, view.revision).await?;
        }
        Ok(view)
    }

    fn report(&self, seed: u64, view: &View) -> Report {
        let changes = self.operator.as_ref().map(|operator| operator.counts);
        let changes = changes.unwrap_or_default();
        let (restores, holds) = self
            .restore_workload
            .as_ref()
            .map_or((0, 0), RestoreWorkload::counts);
        let records = self.client_log.lock();
        let mut faults = FaultCounts {
            prunings_by_size: self.checker.history_checker.retained.prunings_by_size,
            members_added: changes.added,
            members_removed: changes.removed,
            leader_transfers: changes.leader_transfers,
            restores,
            holds,
            renewals_expired: self.renewals_expired,
            ..self.faults.totals(&self.cluster)
        };
        faults.add(&records.counts);
        self.mistakes.iter().for_each(|it| faults.add(&it.counts));
        Report {
            seed,
            virtual_s: self.started.elapsed().as_secs(),
            writes: records.writes,
            refused: records.refused,
            unknown: records.unknown,
            terms: self.checker.leaders.terms(),
            revision: view.revision,
            digest: view.digest.to_string(),
            faults,
        }
    }
}

/// Starts the workloads that write until the end of the last step.
fn start_clients(
    options: &Options,
    cluster: &SimCluster,
    client_log: &ClientLog,
) -> Vec<JoinHandle<()>> {
    let (seed, log) = (options.seed, || client_log.clone());
    let mut tasks = Vec::new();
    for index in 0..options.clients {
        let (frontends, net) = (cluster.frontends.clone(), cluster.net.clone());
        let client = Client::new(index, seed, frontends, net, log(), options.bug);
        tasks.push(tokio::spawn(client.run(options.pause_ms)));
    }
    if options.bug.is_none() {
        let applications = Applications::new(SimRng::new(seed, 10), cluster);
        tasks.push(tokio::spawn(applications.run()));
    }
    if options.changes_policy {
        let policies = Policies::new(SimRng::new(seed, 14), cluster, log());
        tasks.push(tokio::spawn(policies.run()));
    }
    if options.custom_resources {
        let custom_resources = CustomResources::new(SimRng::new(seed, 15), cluster, log());
        tasks.push(tokio::spawn(custom_resources.run()));
    }
    if options.leases {
        let candidate = |index| tokio::spawn(Candidate::new(index, seed, cluster, log()).run());
        tasks.extend((0..CANDIDATES).map(candidate));
    }
    tasks
}
