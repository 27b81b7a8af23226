//! Runs a range of seeds on several threads, until the range or the time budget ends.

use crate::{Failure, NO_PANICS, Summary, Violation};
use fakes::panics;
use seams::{Entropy, SystemEntropy};
use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::ops::RangeInclusive;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Mutex, PoisonError, mpsc};
use std::thread;
use std::time::{Duration, Instant};

/// New seeds start below this, so that they are short enough to type, and two batches are still unlikely to overlap.
const NEW_SEEDS_END: u64 = 1_000_000_000_000;
/// The usual size of a main thread's stack. Unoptimised futures need more than a new thread's default.
const STACK_BYTES: usize = 8 << 20;

/// The seeds from a random one on, for a batch that a time budget ends.
pub fn new_seeds() -> RangeInclusive<u64> {
    SystemEntropy.next_u64() % NEW_SEEDS_END..=u64::MAX
}

#[derive(Clone, Debug)]
pub struct Batch {
    pub seeds: RangeInclusive<u64>,
    /// After this time no seed but the first is started. Those that are running finish.
    pub budget: Option<Duration>,
    pub threads: NonZeroUsize,
}

impl Batch {
    /// All of these seeds, on all cores.
    pub fn new(seeds: RangeInclusive<u64>) -> Self {
        Self {
            seeds,
            budget: None,
            threads: thread::available_parallelism().unwrap_or(NonZeroUsize::MIN),
        }
    }

    /// Calls `run_seed` for each seed, and `on_result` with the results in the order of the seeds. A panic of `run_seed` is a failure.
    pub fn run<R: Send>(
        &self,
        run_seed: impl Fn(u64) -> Result<R, Failure> + Sync,
        mut on_result: impl FnMut(Result<R, Failure>),
    ) -> Summary {
        let started = Instant::now();
        let first = *self.seeds.start();
        let remaining = Mutex::new(self.seeds.clone());
        let next_seed = || {
            let mut remaining = remaining.lock().unwrap_or_else(PoisonError::into_inner);
            let has_time = self.budget.is_none_or(|budget| started.elapsed() < budget);
            remaining.next().filter(|seed| has_time || *seed == first)
        };
        let mut summary = Summary::default();
        thread::scope(|scope| {
            let (sender, results) = mpsc::sync_channel(self.threads.get());
            for _ in 0..self.threads.get() {
                let sender = sender.clone();
                let next_seed = &next_seed;
                let run_seed = &run_seed;
                let work = move || {
                    while let Some(seed) = next_seed()
                        && sender.send((seed, run_caught(seed, run_seed))).is_ok()
                    {
                    }
                };
                let builder = thread::Builder::new().stack_size(STACK_BYTES);
                let spawned = builder.spawn_scoped(scope, work);
                spawned.expect("the system allows one thread for each core");
            }
            drop(sender);
            let mut finished = BTreeMap::new();
            for (seed, result) in results {
                finished.insert(seed - first, result);
                while let Some(result) = finished.remove(&summary.seeds) {
                    summary.seeds += 1;
                    if let Err(failure) = &result {
                        summary.add_failure(failure);
                    }
                    on_result(result);
                }
            }
        });
        summary.elapsed = started.elapsed();
        summary
    }
}

fn run_caught<R>(seed: u64, run_seed: impl Fn(u64) -> Result<R, Failure>) -> Result<R, Failure> {
    panics::start_recording();
    catch_unwind(AssertUnwindSafe(|| run_seed(seed))).unwrap_or_else(|_| {
        Err(Failure {
            seed,
            step: 0,
            violation: Violation::new(NO_PANICS, panics::first().unwrap_or_default()),
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Barrier;

    fn batch(seeds: RangeInclusive<u64>, budget: Option<Duration>) -> Batch {
        Batch {
            seeds,
            budget,
            threads: NonZeroUsize::new(3).unwrap(),
        }
    }

    fn fails(seed: u64, step: u64, invariant: &'static str) -> Result<u64, Failure> {
        Err(Failure {
            seed,
            step,
            violation: Violation::new(invariant, "evidence"),
        })
    }

    #[test]
    fn continues_after_failures_and_panics_and_groups_them() {
        let run_seed = |seed| match seed {
            1 => fails(seed, 9, "durable"),
            2 => panic!("deliberate panic"),
            4 | 7 => fails(seed, 3, "durable"),
            5 => fails(seed, 20, "available"),
            _ => Ok(seed),
        };
        let mut seen = Vec::new();
        let mut summary = batch(1..=8, None).run(run_seed, |result| {
            seen.push(result.unwrap_or_else(|failure| failure.seed));
        });
        assert_eq!(seen, [1, 2, 3, 4, 5, 6, 7, 8]);
        let panic = &summary.groups[NO_PANICS].shortest.violation.detail;
        assert!(panic.ends_with("deliberate panic"), "{panic}");
        summary.elapsed = Duration::from_secs(2);
        assert_eq!(
            Vec::from_iter(summary.to_string().lines()),
            [
                "5 of 8 seeds failed (62.5 %) in 2 s",
                "     1  available (shortest: seed 5, step 20)",
                "     3  durable (shortest: seed 4, step 3)",
                "     1  no panics (shortest: seed 2, step 0)",
            ]
        );
    }

    #[test]
    fn seeds_run_in_parallel() {
        let all_running = Barrier::new(3);
        let summary = batch(1..=3, None).run(|_| Ok(all_running.wait()), drop);
        assert_eq!(summary.seeds, 3);
        assert_eq!(summary.failed(), 0);
    }

    #[test]
    fn budget_ends_an_endless_range_without_gaps() {
        let budget = Duration::from_millis(50);
        let seeds = new_seeds();
        let mut expected = seeds.clone();
        let summary = batch(seeds, Some(budget)).run(Ok, |seed| {
            assert_eq!(seed.ok(), expected.next());
        });
        assert!(summary.seeds >= 1 && summary.elapsed >= budget, "{summary}");
    }

    #[test]
    fn first_seed_runs_without_any_time() {
        let summary = batch(new_seeds(), Some(Duration::ZERO)).run(Ok, drop);
        assert_eq!(summary.seeds, 1);
    }

    #[test]
    fn new_seeds_differ_between_batches() {
        assert_ne!(new_seeds(), new_seeds());
    }
}
