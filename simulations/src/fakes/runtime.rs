//! Blocking work without threads: a job runs at once, or later and in order if the disk is slow.

use super::SimDisks;
use seams::{Job, Runtime, Worker, WorkerError};
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::sleep;

/// The worker whose jobs write the log.
const OF_THE_LOG: &str = "log-write";
/// The workers whose jobs write to the disk.
const OF_THE_DISK: [&str; 2] = [OF_THE_LOG, "apply"];

/// Of one server. Cheap to clone; all clones are as slow.
#[derive(Clone, Default)]
pub struct SimRuntime {
    takes: Arc<Mutex<Duration>>,
    /// The jobs of the log, in the server's present life.
    log: Arc<Mutex<Waiting>>,
    /// A planted bug: what is written to the log is told to be on this disk before it is.
    told_early: Option<SimDisks>,
}

impl SimRuntime {
    /// With a planted bug: see there.
    pub fn telling_early(disks: SimDisks) -> Self {
        Self {
            told_early: Some(disks),
            ..Self::default()
        }
    }

    /// From now on each job of the disk takes so long.
    pub fn set_disk_takes(&self, takes: Duration) {
        *lock(&self.takes) = takes;
    }

    pub fn disk_takes(&self) -> Duration {
        *lock(&self.takes)
    }

    /// Whether something is on its way to the log's disk. Never on a quick one.
    pub fn writes_log(&self) -> bool {
        let log = lock(&self.log).clone();
        !lock(&log).is_empty()
    }
}

impl Runtime for SimRuntime {
    fn worker(&self, name: &str) -> Result<Box<dyn Worker>, WorkerError> {
        let takes = if OF_THE_DISK.contains(&name) {
            self.takes.clone()
        } else {
            Arc::default()
        };
        let waiting = Waiting::default();
        if name == OF_THE_LOG {
            *lock(&self.log) = waiting.clone();
        }
        Ok(Box::new(SimWorker {
            takes,
            waiting,
            told_early: self.told_early.clone().filter(|_| name == OF_THE_LOG),
        }))
    }
}

/// Jobs that wait for a slow disk; none while it is quick.
type Waiting = Arc<Mutex<VecDeque<Job>>>;

struct SimWorker {
    takes: Arc<Mutex<Duration>>,
    waiting: Waiting,
    told_early: Option<SimDisks>,
}

impl Worker for SimWorker {
    fn submit(&self, job: Job) -> Result<(), WorkerError> {
        let job = match &self.told_early {
            Some(disks) => disks.sync_log_later(job),
            None => job,
        };
        let takes = *lock(&self.takes);
        let mut waiting = lock(&self.waiting);
        match waiting.is_empty() {
            true if takes.is_zero() => {
                drop(waiting);
                job();
            }
            true => {
                waiting.push_back(job);
                tokio::spawn(run(self.takes.clone(), self.waiting.clone()));
            }
            false => waiting.push_back(job),
        }
        Ok(())
    }

    fn is_idle(&self) -> bool {
        lock(&self.takes).is_zero() && lock(&self.waiting).is_empty()
    }
}

/// A server that crashed does nothing more.
impl Drop for SimWorker {
    fn drop(&mut self) {
        lock(&self.waiting).clear();
    }
}

/// Runs jobs until none is left. One stays in the queue while it is under way, so that no other overtakes it.
async fn run(takes: Arc<Mutex<Duration>>, waiting: Waiting) {
    loop {
        let takes = *lock(&takes);
        sleep(takes).await;
        let Some(job) = lock(&waiting).front_mut().map(take) else {
            return;
        };
        job();
        let mut waiting = lock(&waiting);
        waiting.pop_front();
        if waiting.is_empty() {
            return;
        }
    }
}

/// The job, and in its place one that does nothing.
fn take(job: &mut Job) -> Job {
    std::mem::replace(job, Box::new(|| {}))
}

fn lock<T>(of: &Mutex<T>) -> MutexGuard<'_, T> {
    of.lock().unwrap_or_else(PoisonError::into_inner)
}
