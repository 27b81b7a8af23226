//! The driver of the control loops that cannot be reconcilers, because they need a key, a file, the catalog or the network.
//!
//! A loop gets a pass at the start, after a change of one of its triggers, of the leader, the members or the calendar, and when the wait
//! that it asked for is over. A change during a pass brings another pass. A fenced server runs none.

use async_trait::async_trait;
use eventstore::{Key, View};
use replica::Replica;
use std::time::Duration;
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep, sleep_until};

/// The longest wait between two passes. A loop with nothing to do returns it.
pub const RESYNC_INTERVAL: Duration = Duration::from_secs(60);

pub enum Trigger {
    Resource(&'static str),
    Object(Key),
    AnyObject,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum RunsOn {
    Leader,
    EveryServer,
}

pub struct Schedule {
    /// Of the background task.
    pub name: &'static str,
    pub runs_on: RunsOn,
    pub triggers: Vec<Trigger>,
    /// The shortest pause after a pass, or after a change that triggered none. It bounds the cost on a busy cluster.
    pub min_interval: Duration,
}

#[async_trait]
pub trait ControlLoop: Send + 'static {
    fn schedule(&self) -> Schedule;

    /// Returns how long to wait if nothing changes.
    async fn pass(&mut self, view: View, leads: bool) -> Duration;

    /// Called in place of a pass when this server is not to run the loop, so that it can drop its state.
    fn stand_by(&mut self) {}
}

/// Runs until it is aborted. A panic ends the process.
pub fn spawn(replica: &Replica, control_loop: impl ControlLoop) -> AbortHandle {
    let schedule = control_loop.schedule();
    tasks::spawn(
        schedule.name,
        run(replica.clone(), schedule, Box::new(control_loop)),
    )
}

/// What the last pass has seen.
#[derive(PartialEq)]
struct Inputs {
    revisions: Vec<u64>,
    calendar_step: u64,
    term: u64,
    leads: bool,
    members: Vec<String>,
}

impl Inputs {
    fn read(replica: &Replica, view: &View, triggers: &[Trigger]) -> Self {
        let status = replica.node().status();
        let revisions = triggers.iter().map(|trigger| match trigger {
            Trigger::Resource(resource) => view.last_change(resource),
            Trigger::Object(key) => view.get(key).map_or(0, |object| object.revision()),
            Trigger::AnyObject => view.revision,
        });
        Self {
            revisions: revisions.collect(),
            calendar_step: view.settings.calendar.last_step(),
            term: status.term,
            leads: status.leads(),
            members: status.members.into_iter().map(|it| it.peer.name).collect(),
        }
    }
}

async fn run(replica: Replica, schedule: Schedule, mut control_loop: Box<dyn ControlLoop>) {
    let mut status = replica.node().watch();
    let (mut seen, mut due) = (None, Instant::now());
    loop {
        // Subscribed before reading, so that no change falls in between.
        let mut applied = replica.store().changed();
        status.mark_unchanged();
        {
            // A view keeps replaced objects in memory, so none is held while waiting.
            let view = replica.view();
            let inputs = Inputs::read(&replica, &view, &schedule.triggers);
            if seen.as_ref() != Some(&inputs) || due <= Instant::now() {
                let runs_here = inputs.leads || schedule.runs_on == RunsOn::EveryServer;
                let wait = if runs_here && replica.fenced().is_none() {
                    control_loop.pass(view, inputs.leads).await
                } else {
                    control_loop.stand_by();
                    RESYNC_INTERVAL
                };
                (seen, due) = (Some(inputs), Instant::now() + wait.min(RESYNC_INTERVAL));
            }
        }
        sleep(schedule.min_interval).await;
        tokio::select! {
            biased;
            _ = applied.changed() => {}
            Ok(()) = status.changed() => {}
            () = sleep_until(due) => {}
        }
    }
}
