//! The thread that decides, with a time limit for each decision. A thread cannot be killed, so one that hangs is abandoned.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use eventstore::{Key, Time};
use reconcilers::World;
use tasks::{CrashMarks, Mark};

use super::{LeaderError, deaths};

/// Time is counted in ticks, so that a pause of the whole process is no hang.
const TICK: Duration = Duration::from_secs(1);
const HANG_TICKS: u32 = 30;

#[derive(Debug, Default)]
pub struct Progress {
    /// The reconciler and the key.
    decision: Option<(&'static str, Key)>,
    ticks: u32,
    /// Writing a crash mark is the thread's only use of the disk.
    waits_for_disk: bool,
}

#[derive(Debug)]
pub struct Hang {
    /// None: the thread stands between two decisions.
    pub decision: Option<(&'static str, Key)>,
    /// Gone once the job has ended after all.
    pub job: Weak<Mutex<Progress>>,
}

pub(super) struct Thread {
    pub worker: Box<dyn seams::Worker>,
    pub marks: CrashMarks,
}

/// With it, a job says which decision it is in.
pub(super) struct Tracker<'a> {
    progress: &'a Mutex<Progress>,
    marks: &'a CrashMarks,
    mark: Option<Mark<'a>>,
}

fn lock(progress: &Mutex<Progress>) -> MutexGuard<'_, Progress> {
    progress.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Tracker<'_> {
    pub fn begin(&mut self, world: &World, reconciler: &'static str, key: &Key, now: Time) {
        self.end();
        self.mark = deaths::mark(self.marks, world, reconciler, key, now);
        *lock(self.progress) = Progress {
            decision: Some((reconciler, key.clone())),
            ..Progress::default()
        };
        if self.mark.is_some() {
            tasks::inject::hang_in(format_args!("{reconciler} {key}"));
        }
    }

    fn end(&mut self) {
        lock(self.progress).waits_for_disk = true;
        self.mark = None;
    }
}

impl Thread {
    pub async fn run<T: Send + 'static>(
        &self,
        job: impl FnOnce(&mut Tracker) -> T + Send + 'static,
    ) -> Result<T, LeaderError> {
        let progress = Arc::new(Mutex::default());
        let (reported, marks) = (progress.clone(), self.marks.clone());
        let mut running = std::pin::pin!(seams::run(&*self.worker, move || {
            let mut tracker = Tracker {
                progress: &reported,
                marks: &marks,
                mark: None,
            };
            let result = job(&mut tracker);
            tracker.end();
            result
        }));
        loop {
            if let Ok(result) = tokio::time::timeout(TICK, &mut running).await {
                return Ok(result?);
            }
            let mut state = lock(&progress);
            state.ticks += u32::from(!state.waits_for_disk);
            if state.ticks >= HANG_TICKS {
                return Err(LeaderError::Hung(Hang {
                    decision: state.decision.take(),
                    job: Arc::downgrade(&progress),
                }));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use seams::{Runtime, ThreadRuntime};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_wait_for_the_disk_is_no_hang() {
        for waits_for_disk in [false, true] {
            let thread = Thread {
                worker: ThreadRuntime.worker("rounds").unwrap(),
                marks: CrashMarks::default(),
            };
            let barrier = Arc::new(std::sync::Barrier::new(2));
            let inside = barrier.clone();
            let mut running = Box::pin(thread.run(move |tracker| {
                lock(tracker.progress).waits_for_disk = waits_for_disk;
                inside.wait();
                inside.wait();
            }));
            assert!(futures::poll!(&mut running).is_pending());
            barrier.wait();
            let result = tokio::time::timeout(TICK * 10 * HANG_TICKS, running).await;
            barrier.wait();
            assert_eq!(
                matches!(result, Ok(Err(LeaderError::Hung(_)))),
                !waits_for_disk
            );
        }
    }
}
