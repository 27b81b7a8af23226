//! Threads for blocking work, such as syncing a disk, applying entries or folding a round.
//!
//! Such work must not run on an async thread, and the simulation must have only one thread. So it is submitted as jobs, which production
//! runs on a worker thread and the simulation runs inline. A job must therefore never wait for another job or a task, or the simulation
//! deadlocks.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;

use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::oneshot;

/// How many jobs may wait at one worker. Callers bound what they have in flight far below this.
pub const WORKER_JOBS_MAX: usize = 4_096;

/// A piece of blocking work.
pub type Job = Box<dyn FnOnce() + Send>;

/// Where blocking work runs.
pub trait Runtime: Send + Sync + 'static {
    /// A new worker: a thread with this name, or, when simulated, the caller's own.
    fn worker(&self, name: &str) -> Result<Box<dyn Worker>, WorkerError>;
}

/// Runs jobs one at a time, in order. Dropping it waits for the submitted jobs, because the process must not exit while one has a database
/// open. A job that drops its own worker does not wait.
pub trait Worker: Send + Sync + 'static {
    /// Submits a job. In production this never blocks; in the simulation the job has run when it returns.
    fn submit(&self, job: Job) -> Result<(), WorkerError>;

    /// Whether all submitted jobs are done, so that a new one would start at once.
    fn is_idle(&self) -> bool;
}

/// Why a worker could not run a job.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum WorkerError {
    #[error("failed to start thread {name}: {reason}")]
    NotStarted { name: String, reason: String },
    #[error("the worker thread's queue is full ({WORKER_JOBS_MAX} jobs)")]
    Full,
    /// The thread is gone, or the job panicked before it had a result.
    #[error("the worker thread has exited")]
    Ended,
}

/// Runs `work` on `worker` and waits for its result.
pub async fn run<T, F>(worker: &dyn Worker, work: F) -> Result<T, WorkerError>
where
    T: Send + 'static,
    F: FnOnce() -> T + Send + 'static,
{
    let (sender, receiver) = oneshot::channel();
    worker.submit(Box::new(move || {
        // The caller may have been cancelled.
        let _ = sender.send(work());
    }))?;
    receiver.await.map_err(|_| WorkerError::Ended)
}

/// Runs a slow disk read or computation on the calling thread. A multi-threaded runtime first moves its other tasks away, which costs a
/// thread wake-up. On the simulation's single thread they wait.
pub fn blocking<T>(work: impl FnOnce() -> T) -> T {
    match Handle::try_current() {
        Ok(handle) if handle.runtime_flavor() == RuntimeFlavor::MultiThread => {
            tokio::task::block_in_place(work)
        }
        Ok(_) | Err(_) => work(),
    }
}

/// Real threads.
#[derive(Debug, Default, Clone, Copy)]
pub struct ThreadRuntime;

impl Runtime for ThreadRuntime {
    fn worker(&self, name: &str) -> Result<Box<dyn Worker>, WorkerError> {
        let (sender, receiver) = mpsc::sync_channel::<Job>(WORKER_JOBS_MAX);
        let waiting = Arc::<AtomicUsize>::default();
        let done = waiting.clone();
        let thread = thread::Builder::new()
            .name(name.to_owned())
            .spawn(move || {
                while let Ok(job) = receiver.recv() {
                    job();
                    done.fetch_sub(1, Ordering::Release);
                }
            })
            .map_err(|error| WorkerError::NotStarted {
                name: name.to_owned(),
                reason: error.to_string(),
            })?;
        Ok(Box::new(Thread {
            waiting,
            jobs: Some(sender),
            thread: Some(thread),
        }))
    }
}

struct Thread {
    /// The number of unfinished jobs. A job that panics stays counted.
    waiting: Arc<AtomicUsize>,
    /// This and `thread` are `None` only during drop.
    jobs: Option<mpsc::SyncSender<Job>>,
    thread: Option<thread::JoinHandle<()>>,
}

impl Drop for Thread {
    fn drop(&mut self) {
        self.jobs = None;
        let other = self
            .thread
            .take()
            .filter(|thread| thread.thread().id() != thread::current().id());
        if let Some(thread) = other {
            // A panic has already been reported.
            let _ = thread.join();
        }
    }
}

impl Worker for Thread {
    fn submit(&self, job: Job) -> Result<(), WorkerError> {
        let jobs = self.jobs.as_ref().ok_or(WorkerError::Ended)?;
        self.waiting.fetch_add(1, Ordering::Relaxed);
        jobs.try_send(job).map_err(|error| {
            self.waiting.fetch_sub(1, Ordering::Relaxed);
            match error {
                mpsc::TrySendError::Full(_) => WorkerError::Full,
                mpsc::TrySendError::Disconnected(_) => WorkerError::Ended,
            }
        })
    }

    fn is_idle(&self) -> bool {
        self.waiting.load(Ordering::Acquire) == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Mutex;
    use std::time::Duration;

    #[tokio::test]
    async fn jobs_run_in_order_and_hand_back_their_results() {
        let worker = ThreadRuntime.worker("test").unwrap();
        let seen = Arc::new(Mutex::new(Vec::new()));
        for number in 0..100 {
            let seen = seen.clone();
            worker
                .submit(Box::new(move || seen.lock().unwrap().push(number)))
                .unwrap();
        }
        assert_eq!(run(&*worker, || 7).await, Ok(7));
        assert_eq!(*seen.lock().unwrap(), (0..100).collect::<Vec<_>>());
    }

    /// With one worker thread, this would deadlock unless the other task were moved.
    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn other_tasks_run_while_one_blocks() {
        let (other_ran, wait) = mpsc::channel();
        let blocked = tokio::spawn(async move {
            tokio::spawn(async move { other_ran.send(7) });
            blocking(move || wait.recv_timeout(Duration::from_secs(10)))
        });
        assert_eq!(blocked.await.unwrap(), Ok(7));
    }

    #[tokio::test]
    async fn blocking_runs_inline_on_a_single_thread() {
        assert_eq!(blocking(thread::current).id(), thread::current().id());
    }

    #[test]
    fn dropping_a_worker_waits_for_its_jobs() {
        let worker = ThreadRuntime.worker("test").unwrap();
        let done = Arc::new(Mutex::new(false));
        let seen = done.clone();
        let (open, wait) = mpsc::channel::<()>();
        worker
            .submit(Box::new(move || {
                wait.recv().unwrap();
                *seen.lock().unwrap() = true;
            }))
            .unwrap();
        let opens = thread::spawn(move || {
            thread::sleep(std::time::Duration::from_millis(50));
            open.send(()).unwrap();
        });
        drop(worker);
        assert!(*done.lock().unwrap());
        opens.join().unwrap();
    }

    #[test]
    fn a_job_may_drop_its_own_worker() {
        let worker = Arc::new(Mutex::new(None));
        *worker.lock().unwrap() = Some(ThreadRuntime.worker("test").unwrap());
        let (ended, end) = mpsc::channel();
        let own = worker.clone();
        worker
            .lock()
            .unwrap()
            .as_ref()
            .unwrap()
            .submit(Box::new(move || {
                let own = own.lock().unwrap().take();
                drop(own);
                ended.send(()).unwrap();
            }))
            .unwrap();
        end.recv_timeout(std::time::Duration::from_secs(10))
            .unwrap();
    }

    #[tokio::test]
    async fn a_worker_is_idle_once_its_jobs_are_done() {
        let worker = ThreadRuntime.worker("test").unwrap();
        assert!(worker.is_idle());
        let (open, wait) = mpsc::channel::<()>();
        worker
            .submit(Box::new(move || wait.recv().unwrap()))
            .unwrap();
        assert!(!worker.is_idle(), "a job is queued or running");
        open.send(()).unwrap();
        run(&*worker, || ()).await.unwrap();
        while !worker.is_idle() {
            tokio::task::yield_now().await;
        }
    }

    #[tokio::test]
    async fn panicking_job_ends_the_worker_with_an_error() {
        let worker = ThreadRuntime.worker("test").unwrap();
        assert_eq!(
            run(&*worker, || -> u8 { panic!("injected panic") }).await,
            Err(WorkerError::Ended)
        );
        assert_eq!(run(&*worker, || 7).await, Err(WorkerError::Ended));
    }
}
