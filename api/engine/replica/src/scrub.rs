//! The background check of stored data: reads the whole database in passes, at a bounded rate, so that damage is found while the other
//! servers still have a good copy. Its position is in a file of its own, so a pass continues after a restart.

use crate::Replica;
use crate::damage::Marker;
use eventstore_disk::{Scrubbed, Store, StoreError};
use seams::{DamageTracker, Directory, DiskError, Worker};
use serde::{Deserialize, Serialize};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The default rate in bytes a second. A pass over 100 GiB takes about 4 hours.
pub const DEFAULT_RATE: u64 = 8 << 20;

const FILE: &str = "scrub";
/// A starting server has other reads to do.
const START_DELAY: Duration = Duration::from_secs(3);
/// The most work that a crash repeats.
const SAVE_INTERVAL: Duration = Duration::from_secs(5);
const STEPS_PER_S: u64 = 8;
const STEP_BYTES_MAX: u64 = 1 << 20;
/// The pause after a step is at least this multiple of its duration, which leaves a slow disk or a busy CPU to other work.
const STEP_PAUSE_FACTOR: u32 = 3;
/// The pause between passes is this multiple of a pass's duration at the full rate, within these bounds.
const PASS_PAUSE_FACTOR: u32 = 100;
const PASS_PAUSE_MIN: Duration = Duration::from_secs(10);
const PASS_PAUSE_MAX: Duration = Duration::from_hours(24);
const RETRY: Duration = Duration::from_secs(2);
/// So many I/O errors in a row count as damage, because that is how a bad sector appears.
const IO_ERRORS_MAX: u32 = 5;

/// The stored progress. A new field needs a default.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Progress {
    /// The next key of the pass in progress.
    next: Option<Vec<u8>>,
    /// The bytes of records that the pass in progress has checked.
    pub checked_bytes: u64,
    /// The end of the last complete pass, in Unix milliseconds by this server's wall clock.
    pub last_pass_ms: Option<u64>,
    pub last_pass_bytes: u64,
}

impl Progress {
    pub fn is_running(&self) -> bool {
        self.next.is_some()
    }

    fn advance(&mut self, step: Scrubbed, now_ms: u64) {
        self.checked_bytes += step.bytes;
        self.next = step.next;
        if self.next.is_none() {
            self.last_pass_bytes = std::mem::take(&mut self.checked_bytes);
            self.last_pass_ms = Some(now_ms);
        }
    }

    /// The time until the next step is due. A clock that was set back delays a pass by one pause at most.
    fn due_in(&self, rate: u64, now_ms: u64) -> Duration {
        let Some(last_ms) = self.last_pass_ms.filter(|_| !self.is_running()) else {
            return Duration::ZERO;
        };
        let pause = time_for(self.last_pass_bytes, rate).saturating_mul(PASS_PAUSE_FACTOR);
        let elapsed = Duration::from_millis(now_ms.saturating_sub(last_ms));
        let pause = pause.clamp(PASS_PAUSE_MIN, PASS_PAUSE_MAX);
        pause.saturating_sub(elapsed)
    }
}

/// The scrub's state, which status and metrics read.
pub(crate) struct Scrub {
    progress: Mutex<Progress>,
    /// The tracker that was given the damage found before the last restart.
    remembered: Option<Arc<DamageTracker>>,
}

impl Scrub {
    /// Loads the progress, and the damage known from before the restart. With such damage the pass starts over, so that it can show
    /// that the damage is gone, as after a cable was replaced.
    pub fn load(directory: &dyn Directory, store: &Store) -> Self {
        let stored = directory.read_file(FILE).ok().flatten();
        let stored = stored.and_then(|json| serde_json::from_slice(&json).ok());
        let mut progress: Progress = stored.unwrap_or_default();
        let marker = Marker::read(directory).filter(|it| it.database == *store.database());
        let remembered = marker.map(|marker| {
            (progress.next, progress.checked_bytes) = (Some(Vec::new()), 0);
            store.damages().record(marker.damage);
            store.damages()
        });
        Self {
            progress: Mutex::new(progress),
            remembered,
        }
    }

    fn lock(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Replica {
    /// The progress of the background check.
    pub fn scrub_progress(&self) -> Progress {
        self.0.scrub.lock().clone()
    }
}

/// Checks at most `rate` bytes a second; 0 turns the check off. Never returns.
pub async fn run(replica: Replica, rate: u64) {
    if rate == 0 {
        return std::future::pending().await;
    }
    let now_ms = || replica.seams().clock.wall_ms();
    let mut remembered = replica.0.scrub.remembered.clone();
    let (mut worker, mut io_errors, mut saved) = (None, 0, Instant::now());
    sleep(START_DELAY.max(replica.scrub_progress().due_in(rate, now_ms()))).await;
    loop {
        let damages = replica.store().damages();
        remembered = remembered.filter(|it| Arc::ptr_eq(it, &damages) && it.count() == 1);
        if damages.count() > 0 && remembered.is_none() {
            // A pass cannot get past a damaged block. It continues in the rebuilt database.
            sleep(RETRY).await;
            continue;
        }
        let began = Instant::now();
        let step = match step(&replica, &mut worker, rate).await {
            Ok(step) => step,
            Err(Failure { error, is_io }) => {
                tracing::warn!(%error, "failed to check stored data");
                io_errors = if is_io { io_errors + 1 } else { 0 };
                if io_errors >= IO_ERRORS_MAX {
                    damages.record(error);
                    io_errors = 0;
                }
                sleep(RETRY).await;
                continue;
            }
        };
        io_errors = 0;
        let pause = time_for(step.bytes, rate).max(began.elapsed() * STEP_PAUSE_FACTOR);
        replica.0.scrub.lock().advance(step, now_ms());
        let progress = replica.scrub_progress();
        if !progress.is_running() && remembered.take().is_some_and(|it| it.count() == 1) {
            tracing::info!("a complete check found none of the damage from before the restart");
            damages.reset();
        }
        if !progress.is_running() || saved.elapsed() >= SAVE_INTERVAL {
            save(&replica, &progress);
            saved = Instant::now();
        }
        sleep(pause.max(progress.due_in(rate, now_ms()))).await;
    }
}

struct Failure {
    error: String,
    is_io: bool,
}

/// Runs one step on the worker thread. If the thread has died, the next call starts a new one.
async fn step(
    replica: &Replica,
    worker: &mut Option<Box<dyn Worker>>,
    rate: u64,
) -> Result<Scrubbed, Failure> {
    let no_thread = |error: seams::WorkerError| Failure {
        error: error.to_string(),
        is_io: false,
    };
    let thread = match worker.take() {
        Some(thread) => thread,
        None => replica.seams().runtime.worker("scrub").map_err(no_thread)?,
    };
    let store = replica.store().clone();
    let from = replica.scrub_progress().next.unwrap_or_default();
    let bytes = (rate / STEPS_PER_S).min(STEP_BYTES_MAX);
    let scrubbed = seams::run(&*thread, move || store.scrub(&from, bytes)).await;
    let scrubbed = scrubbed.map_err(no_thread)?;
    *worker = Some(thread);
    scrubbed.map_err(|error| Failure {
        is_io: matches!(error, StoreError::Disk(DiskError::Io { .. })),
        error: error.to_string(),
    })
}

fn save(replica: &Replica, progress: &Progress) {
    let json = serde_json::to_vec(progress).expect("numbers and bytes can be serialized");
    let directory = &replica.seams().directory;
    if let Err(error) = seams::blocking(|| directory.write_file(FILE, &json)) {
        tracing::warn!(%error, "failed to save the progress of the data check; a restart repeats some of it");
    }
}

fn time_for(bytes: u64, rate: u64) -> Duration {
    Duration::from_millis(bytes.saturating_mul(1_000).div_ceil(rate))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pause_between_passes_grows_with_the_database() {
        const ENDED_S: u64 = 1_000_000;
        // (MiB of the last pass, the time now, whether a pass is running, seconds until the next step)
        for (mib, now_s, running, expected) in [
            (0, ENDED_S, false, 10),
            (80, ENDED_S, false, 1_000),
            (80, ENDED_S + 400, false, 600),
            (80, ENDED_S + 4_000, false, 0),
            (80, 0, false, 1_000),
            (80, ENDED_S, true, 0),
            (100 << 10, ENDED_S, false, 86_400),
        ] {
            let progress = Progress {
                next: running.then(Vec::new),
                checked_bytes: 0,
                last_pass_ms: Some(ENDED_S * 1_000),
                last_pass_bytes: mib << 20,
            };
            let due_in = progress.due_in(DEFAULT_RATE, now_s * 1_000);
            assert_eq!(due_in.as_secs(), expected, "{mib} MiB at {now_s}");
        }
        assert_eq!(Progress::default().due_in(1, 0), Duration::ZERO);
    }
}
