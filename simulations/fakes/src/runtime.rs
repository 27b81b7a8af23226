//! Blocking work without threads: a job runs at once, or later and in order if the disk is slow.

use super::SimDisks;
use seams::{Job, Runtime, Worker, WorkerError};
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::sleep;

/// The worker whose jobs write the log.
const LOG_WORKER: &str = "log-write";
const APPLY_WORKER: &str = "apply";
const ROUNDS_WORKER: &str = "rounds";

/// How long one job takes, as the sum of these delays.
#[derive(Clone, Default)]
struct Latency(Vec<Arc<Mutex<Duration>>>);

impl Latency {
    fn get(&self) -> Duration {
        self.0.iter().map(|delay| *lock(delay)).sum()
    }
}

/// One server's workers. Clones share the disk latency.
#[derive(Clone, Default)]
pub struct SimRuntime {
    latency: Arc<Mutex<Duration>>,
    apply_delay: Arc<Mutex<Duration>>,
    round_delay: Arc<Mutex<Duration>>,
    /// The pending log writes of the current incarnation.
    log: Arc<Mutex<JobQueue>>,
    /// Injected bug: log writes to this disk are acknowledged before they are synced.
    early_ack: Option<SimDisks>,
}

impl SimRuntime {
    /// A runtime that acknowledges log writes before they are synced, as an injected bug.
    pub fn with_early_ack(disks: SimDisks) -> Self {
        Self {
            early_ack: Some(disks),
            ..Self::default()
        }
    }

    /// Sets how long each job that writes to the disk takes.
    pub fn set_disk_latency(&self, latency: Duration) {
        *lock(&self.latency) = latency;
    }

    /// Slows only the state machine, so that the server lags although it acknowledges entries.
    pub fn set_apply_delay(&self, delay: Duration) {
        *lock(&self.apply_delay) = delay;
    }

    /// Delays each round of the reconcilers between taking its world and proposing its decisions.
    pub fn set_round_delay(&self, delay: Duration) {
        *lock(&self.round_delay) = delay;
    }

    pub fn disk_latency(&self) -> Duration {
        *lock(&self.latency)
    }

    /// Whether a log write is in flight. Without disk latency, writes complete at once.
    pub fn is_writing_log(&self) -> bool {
        let log = lock(&self.log).clone();
        !lock(&log).is_empty()
    }
}

impl Runtime for SimRuntime {
    fn worker(&self, name: &str) -> Result<Box<dyn Worker>, WorkerError> {
        let latency = Latency(match name {
            LOG_WORKER => vec![self.latency.clone()],
            APPLY_WORKER => vec![self.latency.clone(), self.apply_delay.clone()],
            ROUNDS_WORKER => vec![self.round_delay.clone()],
            _ => Vec::new(),
        });
        let queue = JobQueue::default();
        if name == LOG_WORKER {
            *lock(&self.log) = queue.clone();
        }
        Ok(Box::new(SimWorker {
            latency,
            queue,
            early_ack: self.early_ack.clone().filter(|_| name == LOG_WORKER),
        }))
    }
}

/// Jobs that wait for a slow disk.
type JobQueue = Arc<Mutex<VecDeque<Job>>>;

struct SimWorker {
    latency: Latency,
    queue: JobQueue,
    early_ack: Option<SimDisks>,
}

impl Worker for SimWorker {
    fn submit(&self, job: Job) -> Result<(), WorkerError> {
        let job = match &self.early_ack {
            Some(disks) => disks.sync_log_later(job),
            None => job,
        };
        let latency = self.latency.get();
        let mut queue = lock(&self.queue);
        if !queue.is_empty() {
            queue.push_back(job)
        } else if latency.is_zero() {
            drop(queue);
            job();
        } else {
            queue.push_back(job);
            tokio::spawn(run(self.latency.clone(), self.queue.clone()));
        }
        Ok(())
    }

    fn is_idle(&self) -> bool {
        self.latency.get().is_zero() && lock(&self.queue).is_empty()
    }
}

/// A crash discards the pending jobs.
impl Drop for SimWorker {
    fn drop(&mut self) {
        lock(&self.queue).clear();
    }
}

/// Runs jobs until the queue is empty. A running job keeps its slot in the queue, so that no new job overtakes it.
async fn run(latency: Latency, queue: JobQueue) {
    loop {
        sleep(latency.get()).await;
        let Some(job) = lock(&queue).front_mut().map(take) else {
            return;
        };
        job();
        let mut queue = lock(&queue);
        queue.pop_front();
        if queue.is_empty() {
            return;
        }
    }
}

/// Takes the job and leaves a no-op in its place.
fn take(job: &mut Job) -> Job {
    std::mem::replace(job, Box::new(|| {}))
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
