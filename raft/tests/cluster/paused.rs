//! Servers for `#[tokio::test(start_paused = true)]`, in which a timer fires as soon as every task waits.

use seams::{Clock, Job, Runtime, SystemClock, ThreadRuntime, Worker, WorkerError};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The clock and the workers that suit the running test.
pub(super) fn seams() -> (Arc<dyn Clock>, Arc<dyn Runtime>) {
    let start = Instant::now();
    // tokio has no other way to ask whether its clock is paused.
    std::thread::sleep(Duration::from_millis(1));
    if !start.elapsed().is_zero() {
        return (Arc::new(SystemClock), Arc::new(ThreadRuntime));
    }
    let clock = CLOCK.with(|clock| clock.clone());
    (clock, Arc::new(Inline))
}

thread_local! {
    /// A paused test has one thread, so its servers share this.
    static CLOCK: Arc<TokioClock> = Arc::new(TokioClock { start_ms: SystemClock.wall_ms(), start: Instant::now() });
}

/// A wall clock that advances with tokio's.
struct TokioClock {
    start_ms: u64,
    start: Instant,
}

impl Clock for TokioClock {
    fn wall_ms(&self) -> u64 {
        self.start_ms + self.start.elapsed().as_millis() as u64
    }
}

/// Runs each job at once, because a paused clock does not wait for other threads.
struct Inline;

impl Runtime for Inline {
    fn worker(&self, _: &str) -> Result<Box<dyn Worker>, WorkerError> {
        Ok(Box::new(Inline))
    }
}

impl Worker for Inline {
    fn submit(&self, job: Job) -> Result<(), WorkerError> {
        job();
        Ok(())
    }

    fn is_idle(&self) -> bool {
        true
    }
}
