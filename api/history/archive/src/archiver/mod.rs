//! The continuous archive (`--archive URL`): asks the planner for actions, and runs each in a task of its own.
//!
//! An action works on copies, and returns an outcome. Only this loop changes the state from which the next plan is made.

mod audit;
mod context;
mod job;
pub mod owner;
mod peers;
mod prover;
mod reader;
mod repair;
mod writer;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use archive_planner::{Action, Inputs, Lane, Policy, Schedule, Task, plan};
use futures::FutureExt;
use replica::Replica;
use tokio::sync::oneshot;
use tokio::time::{Instant, MissedTickBehavior, interval_at};
use tokio_util::task::AbortOnDropHandle;

use crate::identity::Identity;
use crate::opener::Opener;
use crate::recovery_key::Keeper;
use crate::status::{SharedStatus, update};
use crate::{Archive, ArchiveError};
pub use context::Context;
use reader::Reader;
use writer::Writer;

/// A server that has just started lets its cluster settle first.
const START_TICKS: u32 = 5;

/// Runs as long as the server. `store` replaces the store that the URL names, for the simulation.
pub async fn run(
    replica: Replica,
    url: String,
    store: Option<Archive>,
    policy: Policy,
    shared: SharedStatus,
    keeper: Option<Arc<Keeper>>,
) {
    let opener = store.map_or_else(|| opener(&replica, &url), Opener::fixed);
    let context = Context {
        replica,
        url,
        opener,
        policy,
        tick: Duration::from_secs(1),
        shared,
        keeper,
    };
    run_in(context).await;
}

/// Only the leader creates a directory, and only for a URL that the log does not know.
fn opener(replica: &Replica, url: &str) -> Opener {
    let archived = {
        let (replica, url) = (replica.clone(), url.to_owned());
        move || {
            let view = replica.view();
            Identity::of(&view)
                .filter(|it| it.url == url)
                .map(|_| view.cluster)
        }
    };
    let is_new = {
        let (replica, archived) = (replica.clone(), archived.clone());
        move || peers::is_archiver(&replica) && archived().is_none()
    };
    Opener::creating_if(url, is_new).expecting(archived)
}

/// Never returns.
pub async fn run_in(context: Context) {
    let replica = &context.replica;
    update(&context.shared, |it| {
        it.url.clone_from(&context.url);
        if it.process.is_nil() {
            it.process = replica.ids().uuid_at(replica.node().clock_estimate_ms());
        }
    });
    let executor = Executor {
        context: context.clone(),
        started: Instant::now(),
        schedule: Schedule::default(),
        writer: Writer::default(),
        reader: Reader::default(),
        running: BTreeMap::new(),
    };
    tokio::join!(biased; executor.run(), peers::assign(&context), peers::follow(&context));
}

enum Outcome {
    Writer(Result<job::Outcome, ArchiveError>),
    Reader(Result<reader::Outcome, ArchiveError>),
}

struct Running {
    task: Task,
    outcome: oneshot::Receiver<Outcome>,
    _handle: AbortOnDropHandle<()>,
}

struct Executor {
    context: Context,
    started: Instant,
    schedule: Schedule,
    writer: Writer,
    reader: Reader,
    running: BTreeMap<Lane, Running>,
}

impl Executor {
    async fn run(mut self) {
        let tick = self.context.tick;
        let mut ticks = interval_at(self.started + tick * START_TICKS, tick);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        loop {
            tokio::select! {
                biased;
                (task, outcome) = next_outcome(&mut self.running) => self.finish(task, outcome),
                _ = ticks.tick() => {}
            }
            let by_writer = self.writer.observe(&self.context, &mut self.schedule);
            let by_reader = self.reader.observe(&self.context, &mut self.schedule);
            self.abandon(by_writer);
            self.abandon(by_reader);
            for action in self.plan() {
                self.start(action);
            }
        }
    }

    fn now_s(&self) -> u64 {
        (self.started.elapsed().as_nanos() / self.context.tick.as_nanos()) as u64
    }

    fn plan(&self) -> Vec<Action> {
        let view = self.context.replica.view();
        plan(&Inputs {
            now_s: self.now_s(),
            policy: self.context.policy,
            schedule: &self.schedule,
            writer: self.writer.inputs(&self.context, &view),
            reader: self.reader.inputs(),
        })
    }

    fn start(&mut self, action: Action) {
        let task = action.task();
        let work = match task.lane() {
            Lane::Proof | Lane::Audit => {
                let work = self.reader.start(&self.context, &action);
                work.map(Outcome::Reader).boxed()
            }
            Lane::Ownership | Lane::Keys | Lane::Events | Lane::Maintenance => {
                let work = self.writer.start(&self.context, action);
                work.map(Outcome::Writer).boxed()
            }
        };
        let (sender, outcome) = oneshot::channel();
        let work = work.map(|outcome| drop(sender.send(outcome)));
        let handle = tokio::spawn(tasks::finite("archive action", work));
        let running = Running {
            task,
            outcome,
            _handle: AbortOnDropHandle::new(handle),
        };
        self.schedule.start(task, self.now_s());
        self.running.insert(task.lane(), running);
    }

    fn finish(&mut self, task: Task, outcome: Outcome) {
        self.running.remove(&task.lane());
        let now_s = self.now_s();
        let context = &self.context;
        let schedule = &mut self.schedule;
        let has_succeeded = match outcome {
            Outcome::Writer(outcome) => self.writer.finish(context, schedule, task, now_s, outcome),
            Outcome::Reader(outcome) => self.reader.finish(context, schedule, task, now_s, outcome),
        };
        schedule.finish(task, now_s, has_succeeded);
    }

    /// Every action is safe to interrupt.
    fn abandon(&mut self, lanes: &[Lane]) {
        for lane in lanes {
            self.running.remove(lane);
            self.schedule.clear(*lane);
        }
    }
}

/// An action that has panicked gives no outcome, because that ends the process.
async fn next_outcome(running: &mut BTreeMap<Lane, Running>) -> (Task, Outcome) {
    std::future::poll_fn(|waker| {
        for action in running
            .values_mut()
            .filter(|it| !it.outcome.is_terminated())
        {
            if let Poll::Ready(Ok(outcome)) = action.outcome.poll_unpin(waker) {
                return Poll::Ready((action.task, outcome));
            }
        }
        Poll::Pending
    })
    .await
}
