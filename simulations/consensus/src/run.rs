//! Runs one seed: form the cluster, run the steps, restore service, and test the status amid lasting faults.

use crate::clients::new_request;
use crate::injected_bugs::InjectedBug;
use crate::invariants::remedies::Remedy;
use crate::invariants::{availability, keeps_running};
use crate::options::{Options, stream};
use crate::world::World;
use crate::{ending, faults, verdicts};
use eventstore::Digest;
use fakes::{SimRng, panics, seeded_runtime};
use futures::FutureExt;
use replica::log_version;
use seed_runner::{Failure, Violation};
use std::fmt;
use std::panic::AssertUnwindSafe;
use std::time::Duration;
use tokio::time::Instant;

const CLIENTS: u64 = 2;
const BOOTSTRAP_TIMEOUT: Duration = Duration::from_secs(30);

/// The result of a run that violated no invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    pub seed: u64,
    pub virtual_s: u64,
    /// Acknowledged writes.
    pub writes: u64,
    /// Servers that were removed and joined again as a remedy.
    pub rebuilds: usize,
    /// Recoveries from one disk.
    pub recoveries: usize,
    /// The voters that were left after the remedies.
    pub voters: usize,
    /// Whether a server that the status called dispensable was stopped.
    pub has_lost_server: bool,
    /// The last digest of each running server.
    pub digests: Vec<Digest>,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "seed {}: {} virtual seconds, {} writes, {} rebuilds, {} recoveries, {} of {} voters stopped, digest {}",
            self.seed,
            self.virtual_s,
            self.writes,
            self.rebuilds,
            self.recoveries,
            u8::from(self.has_lost_server),
            self.voters,
            self.digests.first().copied().unwrap_or_default()
        )
    }
}

/// Runs one seed on a runtime of its own. After its first line, a failure's detail has the trace of the run.
pub fn run(seed: u64) -> Result<Report, Failure> {
    run_options(Options::draw(seed))
}

pub fn run_with_bug(seed: u64, bug: InjectedBug) -> Result<Report, Failure> {
    run_options(Options {
        bug: Some(bug),
        ..Options::draw(seed)
    })
}

fn run_options(options: Options) -> Result<Report, Failure> {
    panics::start_recording();
    let runtime = seeded_runtime(options.seed);
    let result = runtime.block_on(async {
        let mut world = World::new(options);
        let result = AssertUnwindSafe(simulate(&mut world)).catch_unwind().await;
        // A panic takes precedence, because it is the likely cause of any other violation.
        let result = keeps_running::check_panics()
            .and_then(|()| result.expect("the panic hook records every panic"));
        result.map_err(|violation| failure(world, violation))
    });
    runtime.shutdown_background();
    result
}

fn failure(mut world: World, mut violation: Violation) -> Failure {
    world.trace.note("failed");
    world.note_states();
    violation.detail += &format!("\n{:?}\n{}", world.options, world.trace);
    Failure {
        seed: world.options.seed,
        step: world.step,
        violation,
    }
}

async fn simulate(world: &mut World) -> Result<Report, Violation> {
    let started = Instant::now();
    let seed = world.options.seed;
    bootstrap(world).await?;
    for client in 0..CLIENTS {
        let rng = SimRng::new(seed, stream::CLIENTS + client);
        tokio::spawn(world.clients.clone().run(rng));
    }
    let rng = SimRng::new(seed, stream::FAULTS);
    world.wait_ms(rng.between(500, 3_000)).await?;
    while world.step < world.options.steps {
        world.step += 1;
        faults::step(world, &rng).await?;
    }
    let remedies = ending::run(world, &SimRng::new(seed, stream::OPERATOR)).await?;
    let is_recovery = |remedy: &&Remedy| matches!(remedy, Remedy::Recover { .. });
    let recoveries = remedies.iter().filter(is_recovery).count();

    let voters = world.cluster.leader().map_or(0, |leader| {
        let members = leader.replica.status().members;
        members.iter().filter(|it| it.voter).count()
    });
    let has_lost_server =
        voters >= 3 && verdicts::check(world, &SimRng::new(seed, stream::LASTING)).await?;

    let endpoints = world.cluster.endpoints();
    Ok(Report {
        seed,
        virtual_s: started.elapsed().as_secs(),
        writes: world.clients.writes(),
        rebuilds: remedies.len() - recoveries,
        recoveries,
        voters,
        has_lost_server,
        digests: endpoints
            .iter()
            .map(|it| it.replica.view().digest)
            .collect(),
    })
}

/// Starts the first servers, and has their leader write the first event.
async fn bootstrap(world: &mut World) -> Result<(), Violation> {
    for index in world.cluster.stopped() {
        world.start(index).await?;
    }
    let deadline = Instant::now() + BOOTSTRAP_TIMEOUT;
    while Instant::now() < deadline {
        world.wait_ms(100).await?;
        let Some(leader) = world.cluster.leader() else {
            continue;
        };
        let replica = &leader.replica;
        let first_event = async {
            let draft = log_version::bootstrap(replica);
            replica
                .propose(&mut new_request(replica), draft, deadline)
                .await
        };
        if world.during(first_event).await?.is_ok() {
            return Ok(());
        }
    }
    Err(Violation::new(
        availability::MAJORITY_SERVES,
        "the new cluster did not write its first event",
    ))
}
